import { secp256k1 } from "@noble/curves/secp256k1.js";
import { equalBytes } from "@noble/curves/utils.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import { concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { createBase58check } from "@scure/base";
import { Reader, startsWith } from "../codec.js";
import { ensure } from "../errors.js";
import { checkEcdsa, only } from "../signatures.js";
import type { Chain, WalletKey } from "./chain.js";

const MESSAGE = utf8ToBytes("\x19TRON Signed Message:\n");
const ADDRESS_PREFIX = 0x41;
/** The field numbers from `Transaction.raw` to the sender: `contract`, `parameter`, `value`, `owner_address`. */
const OWNER_PATH = [11, 2, 2, 1];
const VARINT = 0;
const LENGTH_DELIMITED = 2;
const NOT_A_TRANSACTION = "expected the protobuf message Transaction.raw";

export const tron: Chain = {
  address: (key) => createBase58check(sha256).encode(account(key)),

  message: (text) => concatBytes(MESSAGE, utf8ToBytes(`${text.length}`), text),

  // There is no nonce: two transactions that differ in any byte can both be confirmed.
  conflictKeys: () => [],

  plan(key, raw) {
    if (startsWith(raw, MESSAGE)) return (signatures) => verified(key, keccak_256(raw), only(signatures));
    ensure(equalBytes(OWNER_PATH.reduce(readField, raw), account(key)), "its owner_address is not the wallet's");
    return (signatures) => concatBytes(field(1, raw), field(2, verified(key, sha256(raw), only(signatures))));
  },
};

function account({ scheme, publicKey }: WalletKey): Uint8Array {
  ensure(scheme === "ecdsa" && publicKey.length === 33, "Tron takes ECDSA keys");
  const coordinates = secp256k1.Point.fromBytes(publicKey).toBytes(false).subarray(1);
  return Uint8Array.of(ADDRESS_PREFIX, ...keccak_256(coordinates).subarray(12));
}

/** Returns r, s, and 27 or 28. */
function verified(key: WalletKey, digest: Uint8Array, signature: Uint8Array): Uint8Array {
  const id = signature[64];
  ensure(signature.length === 65 && (id === 0 || id === 1), "the signature has no recovery id of 0 or 1");
  checkEcdsa(key.publicKey, digest, signature);
  return Uint8Array.of(...signature.subarray(0, 64), 27 + id);
}

/** Returns a length-delimited field that a protobuf message has exactly once. */
function readField(message: Uint8Array, number: number): Uint8Array {
  const reader = new Reader(message);
  const found: Uint8Array[] = [];
  while (reader.offset < message.length) {
    const [tag, value] = [readVarint(reader), readVarint(reader)];
    if (tag % 8 === VARINT) continue;
    ensure(tag % 8 === LENGTH_DELIMITED, NOT_A_TRANSACTION);
    const bytes = reader.take(value);
    if (Math.floor(tag / 8) === number) found.push(bytes);
  }
  ensure(found[0] && found.length === 1, NOT_A_TRANSACTION);
  return found[0];
}

/** Values above 2^53 are rounded, but only tags and lengths are used. */
function readVarint(reader: Reader): number {
  let value = 0;
  for (let shift = 0; ; shift += 7) {
    ensure(shift < 64, NOT_A_TRANSACTION);
    const byte = reader.number(1);
    value += (byte & 0x7f) * 2 ** shift;
    if (byte < 0x80) return value;
  }
}

/** Encodes a length-delimited protobuf field. */
function field(number: number, value: Uint8Array): Uint8Array {
  const head = [number * 8 + LENGTH_DELIMITED];
  let length = value.length;
  for (; length >= 0x80; length >>>= 7) head.push((length & 0x7f) | 0x80);
  return concatBytes(Uint8Array.of(...head, length), value);
}
