// Checks that a transaction replaces an earlier one and that at most one of them can be confirmed.

import { hexToBytes } from "@noble/hashes/utils.js";
import { decoding, FixError, malformed } from "./errors.js";
import type { Intent } from "./intent.js";
import { conflictKeys, type Wallet } from "./wallet.js";

/** The fields of an intent that name the paying account. */
export const ACCOUNT = ["cluster_id", "key_id", "wallet", "chain"] as const;

/** Throws a `conflict` unless the chain confirms at most one of `fresh` and `earlier`, the intent of `request`. */
export function checkReplacement(request: string, earlier: Intent, fresh: Intent, wallet: Wallet): void {
  const refusal = (why: string): FixError => {
    const message = `this does not replace request ${request}: ${why}, so both could be confirmed`;
    return new FixError("conflict", message, { request });
  };
  if (ACCOUNT.some((field) => earlier[field] !== fresh[field])) {
    throw refusal("that request is for another wallet, key or chain");
  }
  const keysOf = (intent: Intent): string[] =>
    decoding(
      () => conflictKeys(wallet, hexToBytes(intent.raw_tx)),
      (why) => malformed("raw_tx", `cannot be compared with request ${request}: ${why}`),
    );
  const [ours, theirs] = [keysOf(fresh), keysOf(earlier)];
  const taken = new Set(theirs);
  if (!ours.some((key) => taken.has(key))) {
    throw refusal(`it uses ${ours[0] ?? "nothing"}, and that one ${theirs[0] ?? "nothing"}`);
  }
}
