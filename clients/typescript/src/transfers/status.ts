// A transfer's status from the coordinator, checked against its ID.

import { hexToBytes } from "@noble/hashes/utils.js";
import { decoding, ensure, wrongAnswer } from "../errors.js";
import { type Intent, Prepared } from "../intent.js";
import { COMMAND } from "../pins.js";
import type { components } from "../schema.js";
import { decodeTransfer, type TransferIntent } from "./payload.js";

export type TransferAnswer = components["schemas"]["TransferStatus"];

/** `void` and `failed` are proven unpaid. */
export type TransferState = components["schemas"]["TransferState"];

/** The states on the way to payment, in order. */
export const PROGRESS = ["waiting", "approved", "signed", "sent", "included", "final"] as const;
const STATES: readonly string[] = [...PROGRESS, "void", "failed", "unknown"] satisfies TransferState[];

/** A transfer. The payment is verified against `id`; the state is a claim of the party in `vouched_by`. */
export interface TransferStatus extends Omit<TransferAnswer, "state"> {
  state: TransferState;
  /** Whether the pinned nodes' commitments prove that nothing pays under the idempotency key. */
  closing_verified?: boolean;
  /** Decoded locally from the bytes that hash to `id`. */
  intent: Intent;
  /** Decoded locally from `intent`. */
  payment: TransferIntent;
}

export function readTransfer(id: string, answer: TransferAnswer): TransferStatus {
  return decoding(() => {
    const { id: digest, intent } = Prepared.fromBytes(hexToBytes(answer.signed_intent));
    ensure(answer.id === id && digest === id, `it is about another transfer than ${id}`);
    const payment = decodeTransfer(hexToBytes(intent.raw_tx));
    ensure(
      (["chain", "initiator", "idempotency_key"] as const).every((field) => answer[field] === intent[field]) &&
        (["asset", "amount", "recipient"] as const).every((field) => answer[field] === `${payment[field]}`) &&
        (answer.memo ?? "") === payment.memo,
      "it contradicts its intent",
    );
    ensure(
      [answer.state, answer.vouched_by, answer.detail, answer.revision].every((text) => typeof text === "string") &&
        Array.isArray(answer.reasons) &&
        Array.isArray(answer.attempts),
      "its state is malformed",
    );
    ensure(
      answer.state !== "void" || answer.attempts.every((attempt) => attempt.state !== "released"),
      "a void transfer has a signed transaction",
    );
    const local = { wallet: intent.wallet, amount_text: payment.statedAmount || answer.amount_text };
    return { ...answer, ...local, state: stateOf(answer), closing_verified: false, intent, payment };
  }, wrongAnswer);
}

/** Makes an unproven `void` or `failed` unknown, and replaces the sentences that advise a new payment. */
export function unverified(status: TransferStatus): TransferStatus {
  return {
    ...status,
    state: "unknown",
    vouched_by: "coordinator",
    unknown_reason: "closing_unverified",
    reasons: status.reasons.map(({ remedy: _remedy, ...reason }) => reason),
    detail: "The coordinator reports that it has ended, but the pinned nodes' commitments do not prove that.",
    next_step:
      "Do not refund it or send it under a new idempotency key. If a node was added or replaced, run " +
      `\`${COMMAND}\` and load the file; otherwise have the operators check the chain and the nodes' audit logs.`,
  };
}

/** A state of a newer coordinator is `unknown`, and so is a failure that nobody has confirmed. */
function stateOf({ state, vouched_by: source }: TransferAnswer): TransferState {
  const isKnown = state === "failed" ? ["observers", "approvers"].includes(source) : STATES.includes(state);
  return isKnown ? (state as TransferState) : "unknown";
}

/** Returns whether a transfer has come as far as `goal`, or cannot get there without someone acting. */
export function hasReached({ state }: TransferStatus, goal: (typeof PROGRESS)[number]): boolean {
  const index = (PROGRESS as readonly string[]).indexOf(state);
  return index < 0 || index >= PROGRESS.indexOf(goal);
}
