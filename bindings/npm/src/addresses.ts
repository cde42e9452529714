import { secp256k1 } from "@noble/curves/secp256k1.js";
import { ripemd160 } from "@noble/hashes/legacy.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { base58, bech32, bech32m, createBase58check } from "@scure/base";
import { ensure } from "./arguments.js";
import type { KeyOptions, KeyType } from "./types.js";

/** `bitcoin` is P2WPKH for an ECDSA key, and P2TR without scripts for a Taproot key. */
export type AddressFormat = "bitcoin" | "did:key" | "ethereum" | "solana" | "tron";

export interface AddressOptions extends KeyOptions {
  /** For Bitcoin; `mainnet` by default. */
  network?: "mainnet" | "testnet" | "signet" | "regtest";
}

const BITCOIN_PREFIXES = { mainnet: "bc", testnet: "tb", signet: "tb", regtest: "bcrt" };
const ED25519_MULTICODEC = [0xed, 0x01];
const TRON_PREFIX = 0x41;

function accountHash(key: Uint8Array): Uint8Array {
  return keccak_256(secp256k1.Point.fromBytes(key).toBytes(false).subarray(1)).subarray(-20);
}

/** With the checksum of EIP-55. */
function ethereumAddress(key: Uint8Array): string {
  const digits = bytesToHex(accountHash(key));
  const hash = bytesToHex(keccak_256(utf8ToBytes(digits)));
  return `0x${digits.replace(/[a-f]/g, (letter, index: number) => (hash.charAt(index) >= "8" ? letter.toUpperCase() : letter))}`;
}

const ENCODERS: Record<KeyType, { [F in AddressFormat]?: (key: Uint8Array, prefix: string) => string }> = {
  ecdsa: {
    bitcoin: (key, prefix) => bech32.encode(prefix, [0, ...bech32.toWords(ripemd160(sha256(key)))]),
    ethereum: ethereumAddress,
    tron: (key) => createBase58check(sha256).encode(Uint8Array.of(TRON_PREFIX, ...accountHash(key))),
  },
  ed25519: {
    "did:key": (key) => `did:key:z${base58.encode(Uint8Array.of(...ED25519_MULTICODEC, ...key))}`,
    solana: (key) => base58.encode(key),
  },
  taproot: { bitcoin: (key, prefix) => bech32m.encode(prefix, [1, ...bech32m.toWords(key)]) },
};

/** For Taproot, `key` is the output key. */
export function encodeAddress(
  keyType: KeyType,
  key: Uint8Array,
  format: AddressFormat,
  { network = "mainnet" }: AddressOptions,
): string {
  const formats = Object.keys(ENCODERS[keyType]);
  const encode = formats.includes(format) && ENCODERS[keyType][format];
  ensure(encode, `a key of type ${keyType} has no ${format} address; use ${formats.join(" or ")}`);
  ensure(Object.hasOwn(BITCOIN_PREFIXES, network), `unknown network; use ${Object.keys(BITCOIN_PREFIXES).join(", ")}`);
  return encode(key, BITCOIN_PREFIXES[network]);
}
