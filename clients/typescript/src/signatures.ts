// Signature verification, as strict as on the chains.

import { ed25519 } from "@noble/curves/ed25519.js";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import { concatBytes, equalBytes } from "@noble/curves/utils.js";
import { ensure } from "./errors.js";

export const INVALID = "a signature does not verify";

export function checkEd25519(key: Uint8Array, message: Uint8Array, signature: Uint8Array): void {
  ensure(ed25519.verify(signature, message, key, { zip215: false }), INVALID);
  // The library multiplies by the cofactor and Solana does not. On points of prime order the two agree.
  const points = [key, signature.subarray(0, 32)].map((bytes) => ed25519.Point.fromBytes(bytes));
  ensure(
    points.every((point) => point.isTorsionFree() && !point.is0()),
    INVALID,
  );
}

/** `signature` is r and low s. If a recovery id follows, it must recover the key. */
export function checkEcdsa(key: Uint8Array, digest: Uint8Array, signature: Uint8Array): void {
  const [both, recovery] = [signature.subarray(0, 64), signature.subarray(64)];
  ensure(secp256k1.verify(both, digest, key, { prehash: false, lowS: true }), INVALID);
  if (recovery.length === 0) return;
  const signer = secp256k1.recoverPublicKey(concatBytes(recovery, both), digest, { prehash: false });
  ensure(equalBytes(signer, key), INVALID);
}

export function only<T>(signatures: T[]): T {
  const [signature] = signatures;
  ensure(signature && signatures.length === 1, `expected one signature, got ${signatures.length}`);
  return signature;
}
