// A request's status from the coordinator, checked against its ID and without unverified signatures.

import { hexToBytes } from "@noble/hashes/utils.js";
import { matches } from "./codec.js";
import {
  AskError,
  decoding,
  ensure,
  FixError,
  NOT_PROOF,
  type QuorateError,
  RetryError,
  wrongAnswer,
} from "./errors.js";
import { type Intent, Prepared } from "./intent.js";
import type { components } from "./schema.js";

export type Answer = components["schemas"]["Request"];

/** A request as the coordinator sees it. Verified signatures are returned separately, in a `Released`. */
export interface Status extends Omit<Answer, "signatures" | "signed_tx"> {
  /** Decoded locally from the bytes that hash to `id`. */
  intent: Intent;
}

/** Leaves room for the warnings in an error's message. */
const MAX_REASONS = 1_500;

const ENDED: Record<Status["state"], boolean> = {
  announced: false,
  approved: false,
  reserved: false,
  signing: false,
  released: true,
  denied: true,
  expired: true,
  cancelled: true,
  failed: true,
};

export function readStatus(id: string, answer: Answer): Status {
  return decoding(() => {
    const { signatures: _signatures, signed_tx: _signedTx, ...said } = answer;
    const { id: digest, intent } = Prepared.fromBytes(hexToBytes(said.signed_intent));
    ensure(said.id === id && digest === id, `it is about another request than ${id}`);
    ensure(
      said.wallet === intent.wallet.split("/")[0] && said.idempotency_key === intent.idempotency_key,
      "it contradicts its intent",
    );
    ensure(areTexts(said.state, said.revision) && Object.hasOwn(ENDED, said.state), "its state is unknown");
    const reasons = [...said.reasons, ...(said.failure ? [said.failure] : [])];
    ensure(
      Array.isArray(said.reasons) && reasons.every(({ code, message }) => areTexts(code, message)),
      "a reason is no text",
    );
    return { ...said, intent };
  }, wrongAnswer);
}

function areTexts(...values: unknown[]): boolean {
  return values.every((value) => typeof value === "string");
}

export function hasEnded(status: Status): boolean {
  return ENDED[status.state];
}

/** Returns whether the request needs only a recent blockhash. */
export function wantsBlockhash(status: Status): boolean {
  return status.state === "announced" && status.reasons.some(({ code }) => code === "blockhash_missing");
}

/** Returns the error for a request that has not been released. */
export function obstacle(status: Status): QuorateError {
  const failure = [status.failure?.message, status.failure?.reasons, status.failure?.hint].flat();
  const why = [...failure, ...status.reasons.flatMap(({ message, remedy }) => [message, remedy])];
  const parts = [`request ${status.id} is ${status.state}`, ...why.filter((part) => areTexts(part))];
  let message = parts.join("; ").slice(0, MAX_REASONS);
  if (matches(status.replaces, /^[0-9a-f]{64}$/) && !message.includes(status.replaces)) {
    message += `; it replaces request ${status.replaces}, which may be signed and can still be confirmed`;
  }
  if (status.state === "announced") return new AskError("not_yet", message, { status });
  if (!hasEnded(status)) return new RetryError("deadline", message, { status });
  return new FixError(status.state === "denied" ? "denied" : "ended", `${message}; ${NOT_PROOF}`, { status });
}
