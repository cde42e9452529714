// Non-hardened derivation of child keys from public values.

import { ed25519 } from "@noble/curves/ed25519.js";
import { schnorr } from "@noble/curves/secp256k1.js";
import { bytesToNumberLE, concatBytes, numberToBytesBE } from "@noble/curves/utils.js";
import { HDKey } from "@scure/bip32";
import type { WalletKey } from "./chains/chain.js";
import { fields } from "./codec.js";
import { ensure } from "./errors.js";

const { taggedHash } = schnorr.utils;
const MAX_DEPTH = 16;

export type ExtendedKey = Pick<WalletKey, "publicKey" | "chainCode">;

/** Derives the key at a path below `parent`. */
export function deriveChild(scheme: string, parent: ExtendedKey, path: readonly number[]): ExtendedKey {
  const isIndex = (index: number) => Number.isInteger(index) && index >= 0 && index < 2 ** 31;
  ensure(path.length <= MAX_DEPTH && path.every(isIndex), "a path has at most 16 steps below 2^31");
  const { publicKey, chainCode } = parent;
  return path.reduce(scheme === "ed25519" ? ed25519Child : bip32Child, { publicKey, chainCode });
}

function bip32Child(parent: ExtendedKey, index: number): ExtendedKey {
  const { publicKey, chainCode } = new HDKey(parent).deriveChild(index);
  ensure(publicKey && chainCode, "the child key cannot be derived");
  return { publicKey, chainCode };
}

/** Quorate's own derivation: see "Derived keys" in the specification. */
function ed25519Child(parent: ExtendedKey, index: number): ExtendedKey {
  const { Point } = ed25519;
  const input = fields(parent.chainCode, parent.publicKey, numberToBytesBE(index, 4));
  const halves = [0, 1].map((half) => taggedHash("TS1/v1/hd/ed25519", fields(Uint8Array.of(half)), input));
  const tweak = Point.BASE.multiplyUnsafe(Point.Fn.create(bytesToNumberLE(concatBytes(...halves))));
  const publicKey = Point.fromBytes(parent.publicKey).add(tweak).toBytes();
  return { publicKey, chainCode: taggedHash("TS1/v1/hd/ed25519/cc", input) };
}
