// Submission, pagination and deadlines, shared by requests and transfers.

import { FixError, keyTaken, malformed, outcomeUnknown, RetryError, wrongAnswer } from "./errors.js";
import { get, type Http, post } from "./http.js";
import type { Prepared } from "./intent.js";
import type { components, paths } from "./schema.js";
import type { Call } from "./statement.js";

const DEFAULT_PATIENCE_MS = 120_000;
/** The service's maximum long-poll duration. */
export const MAX_POLL_MS = 25_000;

export function submission(path: keyof paths, { intent, signature }: Prepared): Call {
  return post(path, { intent, signature } satisfies components["schemas"]["Submission"]);
}

/** Submits an intent. A failure after which the intent may have arrived is reported as an unknown outcome. */
export async function submit<T>(http: Http, path: keyof paths, prepared: Prepared, signal?: AbortSignal): Promise<T> {
  let wasRepeated = false;
  try {
    return await http.call(submission(path, prepared), signal, () => {
      wasRepeated = true;
    });
  } catch (error) {
    if (isConflict(error) && error.request) throw keyTaken(error.request, error);
    throw wasRepeated || error instanceof RetryError ? outcomeUnknown(prepared.id, error) : error;
  }
}

/** Yields the items of a list. Pages are fetched on demand. */
export async function* paginate<T>(
  http: Http,
  path: keyof paths,
  filter: Record<string, string | number | undefined>,
): AsyncGenerator<T> {
  let cursor: string | undefined;
  do {
    const page = await http.call<{ items: T[]; next_cursor?: string }>(get(path, { ...filter, cursor }));
    const next = page.next_cursor;
    const advances = next === undefined || (typeof next === "string" && next !== cursor);
    if (!Array.isArray(page.items) || !advances) throw wrongAnswer("it is not the next page");
    yield* page.items;
    cursor = next;
  } while (cursor);
}

export function isConflict(error: unknown): error is FixError {
  return error instanceof FixError && error.code === "conflict";
}

export function isNotFound(error: unknown): error is FixError {
  return error instanceof FixError && error.code === "unknown";
}

export function deadlineOf({ patienceMs = DEFAULT_PATIENCE_MS }: { patienceMs?: number }): number {
  if (typeof patienceMs !== "number" || !(patienceMs >= 0))
    throw malformed("patience", "must be zero or more milliseconds");
  return performance.now() + patienceMs;
}

export function remainingMs(deadline: number): number {
  return Math.max(0, Math.ceil(deadline - performance.now()));
}
