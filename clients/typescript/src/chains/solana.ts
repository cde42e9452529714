import { concatBytes, equalBytes, numberToBytesLE } from "@noble/curves/utils.js";
import { utf8ToBytes } from "@noble/hashes/utils.js";
import { base58 } from "@scure/base";
import { Reader, startsWith } from "../codec.js";
import { ensure } from "../errors.js";
import { checkEd25519, only } from "../signatures.js";
import type { Assemble, Chain } from "./chain.js";

const MESSAGE = Uint8Array.of(0xff, ...utf8ToBytes("solana offchain"));
/** The longest text that hardware wallets show; longer texts use another format. */
const SHORT_TEXT = 1_212;
const VERSION_0 = 0x80;

export const solana: Chain = {
  address({ scheme, publicKey }) {
    ensure(scheme === "ed25519" && publicKey.length === 32, "Solana takes Ed25519 keys");
    return base58.encode(publicKey);
  },

  message(text) {
    const shortFormat = text.every((byte) => byte >= 0x20 && byte <= 0x7e) ? 0 : 1;
    const format = text.length > SHORT_TEXT ? 2 : shortFormat;
    return concatBytes(MESSAGE, Uint8Array.of(0, format), numberToBytesLE(text.length, 2), text);
  },

  // Without the chain, a durable nonce cannot be told from a recent blockhash, which any number of messages can use.
  conflictKeys: () => [],

  plan({ publicKey }, raw) {
    if (!startsWith(raw, MESSAGE)) return transaction(publicKey, raw);
    return (signatures) => {
      checkEd25519(publicKey, raw, only(signatures));
      return only(signatures);
    };
  },
};

/** Returns the blockhash that `signedTx` fills in, or `undefined` if `raw` needs none. */
export function lateBlockhash(raw: Uint8Array, signedTx: Uint8Array): string | undefined {
  if (startsWith(raw, MESSAGE)) return undefined;
  const { blockhashAt, hasLateBlockhash } = readMessage(raw);
  const message = signedTx.subarray(-raw.length);
  return hasLateBlockhash ? base58.encode(message.subarray(blockhashAt, blockhashAt + 32)) : undefined;
}

function readMessage(raw: Uint8Array): { signers: Uint8Array[]; blockhashAt: number; hasLateBlockhash: boolean } {
  const reader = new Reader(raw);
  if (raw[0] === VERSION_0) reader.take(1);
  const required = reader.number(1);
  reader.take(2); // Numbers of read-only accounts.
  // A count of 128 or more needs a second byte, but that many accounts do not fit in a packet.
  const count = reader.number(1);
  ensure(required <= count && count < 128, "expected a serialised legacy or version 0 message");
  const signers = Array.from({ length: count }, () => reader.take(32)).slice(0, required);
  const blockhashAt = reader.offset;
  return { signers, blockhashAt, hasLateBlockhash: reader.take(32).every((byte) => byte === 0) };
}

function transaction(key: Uint8Array, raw: Uint8Array): Assemble {
  const { signers, blockhashAt, hasLateBlockhash } = readMessage(raw);
  ensure(
    signers.some((signer) => equalBytes(signer, key)),
    "the wallet is not among its signers",
  );

  return (signatures, claimed) => {
    const signature = only(signatures);
    const places = signers.map((signer) => (equalBytes(signer, key) ? signature : new Uint8Array(64)));
    const head = concatBytes(Uint8Array.of(signers.length), ...places);
    const message = new Uint8Array(raw);
    if (hasLateBlockhash) message.set(claimed.subarray(head.length + blockhashAt).subarray(0, 32), blockhashAt);
    checkEd25519(key, message, signature);
    return concatBytes(head, message);
  };
}
