// The recovery key counts as two guardians, so that it still recovers the wallet alone after people have been added.

import { hex } from "@scure/base";
import { GuardianKey, type Guardians } from "quorate-wallet";
import { concat, sha256 } from "viem";
import { UserError } from "./errors.js";
import { THRESHOLD, unpack } from "./messages.js";
import { field } from "./ui.js";

export interface RecoveryKey {
  /** The set of guardians that has only this key. */
  guardians: Guardians;
  /** Returns the answers of both of its guardians. */
  answer(ask: (key: GuardianKey) => Promise<string>): Promise<string[]>;
}

/** It has no name, so its text is never stored. */
export function recoveryKeyField(): HTMLElement {
  return field("Recovery key", { placeholder: "Paste it from where you saved it" });
}

export async function withSeed<T>(seed: Uint8Array, use: (key: RecoveryKey) => Promise<T>): Promise<T> {
  const seeds = Array.from({ length: THRESHOLD }, (_, index) => sha256(concat([seed, Uint8Array.of(index)]), "bytes"));
  const keys = await Promise.all(seeds.map((it) => GuardianKey.open(it)));
  try {
    const guardians = { threshold: THRESHOLD, members: keys.map((it) => it.guardian) };
    return await use({ guardians, answer: (ask) => Promise.all(keys.map(ask)) });
  } finally {
    await Promise.all(keys.map((it) => it.close()));
  }
}

/** Opens the text that the user saved. With `current`, it refuses a key that is not among those guardians. */
export function withRecoveryKey<T>(
  text: string,
  current: Guardians | undefined,
  use: (key: RecoveryKey, card: string) => Promise<T>,
): Promise<T> {
  const { seed, card } = unpack("recovery-key", text);
  return withSeed(hex.decode(seed), (key) => {
    if (current?.members.every((it) => it.did !== key.guardians.members[0]?.did))
      throw new UserError("This is not this wallet's recovery key. Paste the one that you saved for it.");
    return use(key, card);
  });
}
