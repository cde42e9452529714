// The key in a receipt: the nodes' confirmations of it, and the derivation of the wallet's child key.

import { schnorr } from "@noble/curves/secp256k1.js";
import { utf8ToBytes } from "@noble/hashes/utils.js";
import type { WalletKey } from "../src/chains/chain.js";
import { u64 } from "../src/codec.js";
import { deriveChild } from "../src/derive.js";
import { ensure } from "../src/errors.js";
import { verifyEd25519Strict } from "./ed25519.js";
import { fromHex, hasFields } from "./encoding.js";
import { checkQuorum, identityOf, type Roster } from "./roster.js";

const { taggedHash } = schnorr.utils;

export interface KeyRecord {
  name: string;
  id: string;
  scheme: string;
  public_key: string;
  chain_code: string;
  confirmations: { node: number; signature: string }[];
}

export type ExtendedKey = Omit<WalletKey, "chain">;

/** Returns the root key if a threshold of nodes confirms it. */
export async function verifyKey(roster: Roster, key: KeyRecord): Promise<ExtendedKey> {
  ensure(
    hasFields(key, ["chain_code", "confirmations", "id", "name", "public_key", "scheme"]) &&
      typeof key.name === "string" &&
      ["bip340", "ecdsa", "ed25519"].includes(key.scheme) &&
      key.confirmations.every((confirmation) => hasFields(confirmation, ["node", "signature"])),
    "invalid key description",
  );
  const { scheme, confirmations } = key;
  // The BIP 32 library would also accept an uncompressed point.
  const publicKey = fromHex(key.public_key, scheme === "ed25519" ? 32 : 33);
  const chainCode = fromHex(key.chain_code, 32);
  const signed = [
    utf8ToBytes(roster.id),
    utf8ToBytes(key.name),
    fromHex(key.id, 32),
    utf8ToBytes(scheme),
    publicKey,
    chainCode,
  ];
  const hash = taggedHash("quorate/link/key/v1", ...signed.flatMap((field) => [u64(field.length), field]));
  checkQuorum(
    roster,
    confirmations.map(({ node }) => node),
  );
  for (const { node, signature } of confirmations) {
    await verifyEd25519Strict(identityOf(roster, node), hash, fromHex(signature));
  }
  return { scheme, publicKey, chainCode };
}

/** Derives the child key at a path such as `m/3/1`. */
export function deriveKey(root: ExtendedKey, path: string): ExtendedKey {
  const indices = path.split("/").slice(1).map(Number);
  return { ...root, ...deriveChild(root.scheme, root, indices) };
}
