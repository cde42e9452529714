// Error classes, grouped by the action that the caller should take.

import type { Status } from "./status.js";

const MAX_MESSAGE = 2_000;

/**
 * The warning for every request without a signature. Another version of the payment may be signed, and after a
 * database failover so may an earlier request with the same idempotency key.
 */
export const NOT_PROOF =
  "this is no proof that the payment was never signed; " +
  "check the chain and the nodes' audit logs before you pay it another way";

export interface Details {
  field?: string;
  request?: string;
  status?: Status;
  afterMs?: number;
  cause?: unknown;
}

/** The error of a failed call. The subclass tells a backend how to react. */
export abstract class QuorateError extends Error {
  /** A stable, machine-readable code. */
  readonly code: string;
  /** The invalid field. */
  readonly field: string | undefined;
  /** The affected request; for a `conflict`, the one that holds the idempotency key. */
  readonly request: string | undefined;
  /** The last known status of that request, with its reasons and unmet conditions. */
  readonly status: Status | undefined;
  /** The retry delay that the service requested. */
  readonly afterMs: number | undefined;

  constructor(code: string, message: string, details: Details = {}) {
    // Messages quote the service, and end up in logs and on terminals.
    const line = message.slice(0, MAX_MESSAGE).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, "\ufffd");
    super(line, details.cause === undefined ? {} : { cause: details.cause });
    this.code = code;
    this.field = details.field;
    this.request = details.request ?? details.status?.id;
    this.status = details.status;
    this.afterMs = details.afterMs;
  }
}

/** The request is waiting for approvals or a delay. Notify the approvers, and wait again. */
export class AskError extends QuorateError {
  override readonly name = "AskError";
}

/**
 * The request, identity or options are not acceptable; correct them first. `status` tells how a request ended.
 * No error proves that the payment was never signed.
 */
export class FixError extends QuorateError {
  override readonly name = "FixError";
}

/** The outcome is not known. Make the same call later, never one under a new idempotency key. */
export class RetryError extends QuorateError {
  override readonly name = "RetryError";
}

/** No honest cluster gives this response. Do not retry; keep the logs and investigate. */
export class StopError extends QuorateError {
  override readonly name = "StopError";
}

export function malformed(field: string, rule: string): FixError {
  return new FixError("malformed", `${field} ${rule}`, { field });
}

export function wrongAnswer(what: string): StopError {
  return new StopError("wrong_answer", `the service's answer cannot be right: ${what}`);
}

/** Wraps a failed call about a request that may exist, so that it is not mistaken for a refused payment. */
export function outcomeUnknown(request: string, cause: unknown, status?: Status): unknown {
  if (!(cause instanceof FixError || cause instanceof RetryError) || cause.status) return cause;
  const code = cause instanceof RetryError ? cause.code : "outcome_unknown";
  const { field, afterMs } = cause;
  const message = `request ${request} may have been paid; a call about it failed: ${cause.message}`;
  return new RetryError(code, message, { request, status, field, afterMs, cause });
}

export function keyTaken(request: string, cause: QuorateError): FixError {
  const message = `request ${request} has this idempotency key and may have been paid, whatever its state`;
  return new FixError("conflict", message, { request, cause });
}

/** Formats an error with its cause, because the message of `fetch` says only that it failed. */
export function words(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const cause = error instanceof AggregateError ? error.errors[0] : error.cause;
  return [error.message.trim(), cause && words(cause)].filter(Boolean).join(": ");
}

/** Runs a decoder, and converts anything that it throws into an error that names the source of the bytes. */
export function decoding<T>(decode: () => T, blame: (why: string) => QuorateError): T {
  try {
    return decode();
  } catch (error) {
    throw blame(words(error));
  }
}

/** A check inside `decoding`. */
export function ensure(holds: unknown, otherwise: string): asserts holds {
  if (!holds) throw new Error(otherwise);
}
