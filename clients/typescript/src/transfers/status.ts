// A transfer's status from the coordinator, checked against its ID.

import { hexToBytes } from "@noble/hashes/utils.js";
import { decoding, ensure, wrongAnswer } from "../errors.js";
import { type Intent, Prepared } from "../intent.js";
import type { components } from "../schema.js";
import { decodeTransfer, type TransferIntent } from "./payload.js";

export type TransferAnswer = components["schemas"]["TransferStatus"];

/** Only `void` means that a transfer can never be paid. */
export type TransferState = components["schemas"]["TransferState"];

/** The states on the way to payment, in order. */
export const PROGRESS = ["waiting", "approved", "signed", "sent", "included", "final"] as const;
const STATES: readonly string[] = [...PROGRESS, "void", "failed", "unknown"] satisfies TransferState[];

/** A transfer. The payment is verified against `id`; the state is a claim of the party in `vouched_by`. */
export interface TransferStatus extends Omit<TransferAnswer, "state"> {
  state: TransferState;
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
    // A newer coordinator may have more states.
    const state = STATES.includes(answer.state) ? (answer.state as TransferState) : "unknown";
    return { ...answer, wallet: intent.wallet, state, intent, payment };
  }, wrongAnswer);
}

/** Returns whether a transfer has come as far as `goal`, or cannot get there without someone acting. */
export function hasReached({ state }: TransferStatus, goal: (typeof PROGRESS)[number]): boolean {
  const index = (PROGRESS as readonly string[]).indexOf(state);
  return index < 0 || index >= PROGRESS.indexOf(goal);
}
