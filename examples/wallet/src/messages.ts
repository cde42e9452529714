// The texts that a user saves, or exchanges with the guardians directly, so that the server cannot replace them.

import { base64urlnopad, utf8 } from "@scure/base";
import type { Guardian, Guardians } from "quorate-wallet";
import { UserError } from "./errors.js";
import { copyable } from "./ui.js";

export const THRESHOLD = 2;

/** A guardian's copy of everything that a new device must not take from the server. */
export interface WalletCopy {
  card: string;
  guardians: Guardians;
}

const STEPS = ["rehearse", "approve", "release"] as const;

export interface GuardianTask extends WalletCopy {
  step: (typeof STEPS)[number];
  payload: string;
}

interface Messages {
  contact: Guardian;
  card: WalletCopy & { from: string };
  link: GuardianTask;
  "recovery-key": { seed: string; card: string };
}

/** Anybody can write a message, so its type is only a claim. A check fails or throws if the claim is false. */
const SHAPE_CHECKS: { [K in keyof Messages]: (message: Messages[K]) => boolean } = {
  contact: isGuardian,
  card: (it) => isCopy(it) && areTexts(it.from),
  link: (it) => isCopy(it) && STEPS.includes(it.step) && areTexts(it.payload),
  "recovery-key": (it) => areTexts(it.seed, it.card) && /^[0-9a-f]{64}$/.test(it.seed),
};

function areTexts(...values: unknown[]): boolean {
  return values.every((it) => typeof it === "string");
}

function isGuardian({ did, contact }: Guardian): boolean {
  return areTexts(did, contact);
}

function isCopy({ card, guardians }: WalletCopy): boolean {
  return areTexts(card) && Number.isInteger(guardians.threshold) && guardians.members.every(isGuardian);
}

export function isSameCopy(a: WalletCopy, b: WalletCopy): boolean {
  const [first, second] = [a, b].map(({ card, guardians }) =>
    JSON.stringify([card, guardians.threshold, guardians.members.map((it) => it.did.trim()).sort()]),
  );
  return first === second;
}

/** Whether `part` has the threshold of `whole`, and no other members. */
export function isPartOf(part: Guardians, whole: Guardians): boolean {
  const isKnown = ({ did }: Guardian): boolean => whole.members.some((it) => it.did === did);
  return part.threshold === whole.threshold && part.members.every(isKnown);
}

export function pack<K extends keyof Messages>(kind: K, value: Messages[K]): string {
  return `${kind}.${base64urlnopad.encode(utf8.decode(JSON.stringify(value)))}`;
}

/** The package verifies the content. */
export function unpack<K extends keyof Messages>(kind: K, text: string): Messages[K] {
  try {
    const body = text.replace(/\s/g, "").split(`${kind}.`)[1] ?? "";
    const message: Messages[K] = JSON.parse(utf8.encode(base64urlnopad.decode(body)));
    if (!SHAPE_CHECKS[kind](message)) throw new TypeError("a field is missing");
    return message;
  } catch {
    throw new UserError(`This is not a complete ${kind.replace("-", " ")}. Copy the whole text again.`);
  }
}

/** Browsers do not send a link's fragment to the server. */
export function guardianLink(task?: GuardianTask): HTMLElement {
  return copyable("Link for your guardians", `${location.origin}/#${task ? pack("link", task) : "guardian"}`);
}
