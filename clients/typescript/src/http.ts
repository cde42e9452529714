// HTTP transport: calls are authenticated, bounded in time and size, never redirected, and retried unchanged.

import { matches, REQUEST_ID, utf8 } from "./codec.js";
import { AskError, FixError, malformed, QuorateError, RetryError, StopError, words, wrongAnswer } from "./errors.js";
import type { Identity } from "./key.js";
import type { components } from "./schema.js";
import { type Call, signToken } from "./statement.js";

/** Longer than a coordinator may delay its response to a submission. */
const DEFAULT_TIMEOUT_MS = 20_000;
const MAX_TIMEOUT_MS = 3_600_000;
const TOKEN_LIFETIME_MS = 60_000;
const MAX_ANSWER = 32 << 20;
const ATTEMPTS = 4;
const FIRST_PAUSE_MS = 100;
const MAX_PAUSE_MS = 2_000;
/** If the service requests a longer retry delay, the error is returned to the caller. */
const MAX_ASKED_PAUSE_MS = 10_000;
const ACTIONS = new Map(Object.entries({ ask: AskError, fix: FixError, retry: RetryError, stop: StopError }));

/** The subset of `fetch` that the client uses. */
export type Fetch = (
  url: string,
  init: {
    method: string;
    headers: Record<string, string>;
    body: string | null;
    redirect: "manual";
    signal: AbortSignal;
  },
) => Promise<Response>;

export interface Connection extends Identity {
  /** Base URL of the API, without `/v1`. Plain `http` is accepted for loopback only. */
  url: string;
  /** Timeout of one attempt; 20 seconds by default. */
  timeoutMs?: number;
  /** Replaces the global `fetch`. */
  fetch?: Fetch;
  /** `false` if a client certificate is used. Otherwise the key signs a token for each call. */
  token?: boolean;
}

export class Http {
  readonly #connection: Connection;
  readonly #base: string;
  readonly #timeoutMs: number;

  constructor(connection: Connection) {
    this.#connection = connection;
    this.#base = base(connection.url);
    this.#timeoutMs = connection.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    if (!Number.isInteger(this.#timeoutMs) || this.#timeoutMs <= 0 || this.#timeoutMs > MAX_TIMEOUT_MS) {
      throw malformed("timeout", "must be whole milliseconds, from one to an hour");
    }
  }

  /**
   * Makes a call and retries it while there is no response, calling `onRepeat` on each retry. The response is not
   * validated as a `T`.
   */
  async call<T>(call: Call, signal?: AbortSignal, onRepeat?: () => void): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.once(call, 0, signal);
      } catch (error) {
        if (!(error instanceof RetryError) || attempt === ATTEMPTS) throw error;
        const pause = pauseMs(attempt, error);
        if (pause > MAX_ASKED_PAUSE_MS) throw error;
        onRepeat?.();
        await sleep(pause, signal);
      }
    }
  }

  /** Makes one attempt, whose response the service may delay for `heldMs`. */
  async once<T>(call: Call, heldMs: number, signal?: AbortSignal): Promise<T> {
    const { fetch: send = fetch, token = true } = this.#connection;
    const headers: Record<string, string> = call.body ? { "content-type": "application/json" } : {};
    if (token)
      headers.authorization = `Quorate ${await signToken(call, this.#connection, Date.now() + TOKEN_LIFETIME_MS)}`;
    signal?.throwIfAborted();
    const attempt = new AbortController();
    const end = () => attempt.abort(new Error("no answer in time"));
    const timer = setTimeout(end, heldMs + this.#timeoutMs);
    signal?.addEventListener("abort", end);
    try {
      const { method, target, body = null } = call;
      const response = await send(this.#base + target, {
        method,
        headers,
        body,
        redirect: "manual",
        signal: attempt.signal,
      });
      const answer = parse(await read(response));
      if (response.status !== 200) throw refusal(response, answer ?? {});
      if (!answer) throw wrongAnswer("it is no JSON object");
      return answer as T;
    } catch (cause) {
      signal?.throwIfAborted();
      if (cause instanceof QuorateError) throw cause;
      const message = `cannot reach ${this.#base}: ${words(cause)}`;
      if (isAboutCertificate(cause)) throw new FixError("not_authorised", message, { cause });
      throw new RetryError("unreachable", message, { cause });
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
    }
  }
}

export function get(path: string, query: Record<string, string | number | undefined> = {}): Call {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) search.set(name, `${value}`);
  }
  return { method: "GET", target: search.size > 0 ? `${path}?${search}` : path };
}

export function post(target: string, body: object): Call {
  return { method: "POST", target, body: JSON.stringify(body) };
}

/** The backoff after consecutive failures. Jitter keeps a cluster's backends from retrying simultaneously. */
export function pauseMs(failures: number, error?: RetryError): number {
  const longest = Math.min(FIRST_PAUSE_MS * 2 ** (failures - 1), MAX_PAUSE_MS);
  return Math.max(longest * (0.5 + Math.random() / 2), error?.afterMs ?? 0);
}

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  signal?.throwIfAborted();
  await new Promise<void>((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, ms);
    signal?.addEventListener("abort", wake);
  });
  signal?.throwIfAborted();
}

function base(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const isLocal = url?.protocol === "http:" && /^(localhost|127(\.\d+){3}|\[::1\])$/.test(url.hostname);
  if (!url || !(url.protocol === "https:" || isLocal) || url.username || url.password || url.search || url.hash) {
    throw malformed("url", "must be https://HOST[:PORT][/PATH], or the same with http on loopback");
  }
  return url.origin + url.pathname.replace(/\/$/, "");
}

async function read(response: Response): Promise<Uint8Array> {
  let [bytes, length] = [new Uint8Array(), 0];
  const reader = response.body?.getReader();
  for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
    const end = length + part.value.length;
    if (end > MAX_ANSWER) {
      await reader?.cancel();
      throw wrongAnswer(`it has more than ${MAX_ANSWER} bytes`);
    }
    // One buffer, because a list of one-byte chunks would use a hundred times the size limit.
    if (end > bytes.length) {
      const larger = new Uint8Array(Math.min(2 * end, MAX_ANSWER));
      larger.set(bytes);
      bytes = larger;
    }
    bytes.set(part.value, length);
    length = end;
  }
  return bytes.subarray(0, length);
}

function parse(bytes: Uint8Array): object | null {
  try {
    const value: unknown = JSON.parse(utf8(bytes));
    return typeof value === "object" ? value : null;
  } catch {
    return null;
  }
}

/** Builds the error from the service's problem document or, if a proxy responded, from the status. */
function refusal(
  { status, headers }: Response,
  problem: { [K in keyof components["schemas"]["Problem"]]?: unknown },
): QuorateError {
  const text = (value: unknown) => (typeof value === "string" ? value : undefined);
  const after = headers.get("retry-after");
  const afterMs = matches(after, /^\d{1,6}$/) ? Number(after) * 1000 : undefined;
  const Kind = ACTIONS.get(text(problem.action) ?? "");
  if (Kind && matches(problem.code, /^[a-z_]{1,64}$/)) {
    const message = [problem.detail, problem.hint].filter(text).join("; ");
    const request = matches(problem.request, REQUEST_ID) ? problem.request : undefined;
    return new Kind(problem.code, message, { field: text(problem.field), request, afterMs });
  }
  // Browsers give a redirect the status 0.
  if (status === 0 || (status >= 300 && status < 400)) return malformed("url", "redirects; give the API's own address");
  const message = `HTTP status ${status} without a problem document`;
  if (status === 408 || status === 429 || status >= 500) return new RetryError("unavailable", message, { afterMs });
  if (status === 401 || status === 403) return new FixError("not_authorised", message);
  return malformed("url", `answers with ${message}; check it and any proxy before the API`);
}

/** Returns whether one side refused the other's certificate. Node reports this; browsers do not. */
function isAboutCertificate(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  return ("code" in error && matches(error.code, /CERT|UNKNOWN_CA|LEAF_SIGNATURE/)) || isAboutCertificate(error.cause);
}
