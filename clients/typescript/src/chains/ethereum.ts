import { bytesToNumberBE } from "@noble/curves/utils.js";
import { keccak_256 } from "@noble/hashes/sha3.js";
import { bytesToHex, concatBytes, isBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { addr, signTyped, verifyTyped } from "micro-eth-signer";
import { RLP, type RLPInput } from "micro-eth-signer/core/rlp.js";
import { startsWith, utf8 } from "../codec.js";
import { ensure } from "../errors.js";
import { checkEcdsa, INVALID, only } from "../signatures.js";
import type { Assemble, Chain, WalletKey } from "./chain.js";

const MESSAGE = utf8ToBytes("\x19Ethereum Signed Message:\n");
const TYPED_DATA = utf8ToBytes("{");
/** Number of fields in a signing payload, by transaction type: EIP-155 (untyped), EIP-2930 and EIP-1559. */
const FIELDS: Record<string, number> = { "": 9, "01": 8, "02": 9 };
/** Number of EIP-155 fields before the chain id and the two zeros, which the signature replaces. */
const LEGACY_FIELDS = 6;
const RLP_LIST = 0xc0;

export const ethereum: Chain = {
  address({ scheme, publicKey }) {
    ensure(scheme === "ecdsa" && publicKey.length === 33, "Ethereum takes ECDSA keys");
    return addr.fromPublicKey(publicKey);
  },

  message: (text) => concatBytes(MESSAGE, utf8ToBytes(`${text.length}`), text),

  conflictKeys(raw) {
    if (isTypedData(raw) || startsWith(raw, MESSAGE)) return [];
    const { isLegacy, items } = payload(raw);
    const nonce = items[isLegacy ? 0 : 1];
    ensure(isBytes(nonce), "it has no nonce");
    return [`nonce ${bytesToNumberBE(nonce)}`];
  },

  plan(key, raw) {
    return isTypedData(raw) ? typedData(key, raw) : planTransactionOrText(key, raw);
  },
};

export function isTypedData(raw: Uint8Array): boolean {
  return startsWith(raw, TYPED_DATA);
}

export function planTransactionOrText(key: WalletKey, raw: Uint8Array): Assemble {
  if (!startsWith(raw, MESSAGE)) return transaction(key, raw);
  return (signatures) => {
    checkEcdsa(key.publicKey, keccak_256(raw), only(signatures));
    return forContracts(only(signatures));
  };
}

function payload(raw: Uint8Array): { isLegacy: boolean; type: Uint8Array; items: RLPInput[] } {
  const isLegacy = (raw[0] ?? 0) >= RLP_LIST;
  const type = raw.subarray(0, isLegacy ? 0 : 1);
  const count = FIELDS[bytesToHex(type)];
  const items = count && RLP.decode(raw.subarray(type.length));
  ensure(Array.isArray(items) && items.length === count, "expected an EIP-155, EIP-2930 or EIP-1559 payload");
  return { isLegacy, type, items };
}

function transaction(key: WalletKey, raw: Uint8Array): Assemble {
  const { isLegacy, type, items } = payload(raw);
  const named = items[isLegacy ? LEGACY_FIELDS : 0];
  ensure(isBytes(named), "it has no chain id");
  const chainId = bytesToNumberBE(named);
  ensure(key.chain === `ethereum:${chainId}`, `it is for chain id ${chainId}, the wallet is on ${key.chain}`);

  return (signatures) => {
    const signature = only(signatures);
    checkEcdsa(key.publicKey, keccak_256(raw), signature);
    const odd = BigInt(parity(signature));
    const head = isLegacy ? [...items.slice(0, LEGACY_FIELDS), chainId * 2n + 35n + odd] : [...items, odd];
    const both = [signature.subarray(0, 32), signature.subarray(32, 64)].map(bytesToNumberBE);
    return concatBytes(type, RLP.encode([...head, ...both]));
  };
}

function typedData(key: WalletKey, raw: Uint8Array): Assemble {
  const typed = JSON.parse(utf8(raw));
  // The library hashes only when it signs or verifies, and unhashable data must be refused before submission.
  signTyped(typed, addr.random().privateKey);
  return (signatures) => {
    const signature = forContracts(only(signatures));
    ensure(verifyTyped(bytesToHex(signature), typed, ethereum.address(key)), INVALID);
    return signature;
  };
}

function parity(signature: Uint8Array): number {
  const id = signature[64];
  ensure(signature.length === 65 && (id === 0 || id === 1), "the signature has no recovery id of 0 or 1");
  return id;
}

/** Assembles a message signature in the format of `ecrecover`. */
function forContracts(signature: Uint8Array): Uint8Array {
  return Uint8Array.of(...signature.subarray(0, 64), 27 + parity(signature));
}
