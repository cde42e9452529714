// Ed25519 signatures of nodes, initiators and approvers.
//
// The client's `checkEd25519` requires keys of prime order. That holds for wallet keys, but the nodes also accept an
// enrolled key of mixed order. The browser verifies the same cofactorless equation as the nodes.

import { ed25519 } from "@noble/curves/ed25519.js";
import { ensure } from "../src/errors.js";
import { INVALID } from "../src/signatures.js";

function importKey(key: Uint8Array): Promise<CryptoKey> {
  return crypto.subtle.importKey("raw", new Uint8Array(key), "Ed25519", false, ["verify"]);
}

export async function browserSupportsEd25519(): Promise<boolean> {
  try {
    await importKey(ed25519.Point.BASE.toBytes());
    return true;
  } catch {
    return false;
  }
}

function hasSmallOrder(point: Uint8Array): boolean {
  try {
    return ed25519.Point.fromBytes(point, /* zip215 */ true).isSmallOrder();
  } catch {
    throw new Error(INVALID);
  }
}

/** Verifies a signature and rejects a key of small order. */
export async function verifyEd25519(key: Uint8Array, message: Uint8Array, signature: Uint8Array): Promise<void> {
  ensure(!hasSmallOrder(key), INVALID);
  const imported = await importKey(key);
  ensure(await crypto.subtle.verify("Ed25519", imported, new Uint8Array(signature), new Uint8Array(message)), INVALID);
}

/** Also rejects a signature whose R has small order, as `verify_strict` of ed25519-dalek does. */
export async function verifyEd25519Strict(key: Uint8Array, message: Uint8Array, signature: Uint8Array): Promise<void> {
  ensure(!hasSmallOrder(signature.subarray(0, 32)), INVALID);
  await verifyEd25519(key, message, signature);
}
