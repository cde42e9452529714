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
const VERSION_1 = 0x81;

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
  const layout = readMessage(raw);
  return layout.hasLateBlockhash ? base58.encode(blockhashOf(signedTx, layout)) : undefined;
}

interface MessageLayout {
  signers: Uint8Array[];
  /** Version 1 puts the signatures after the message; the others put their count and them before it. */
  signaturesLast: boolean;
  blockhashAt: number;
  hasLateBlockhash: boolean;
}

function blockhashOf(signedTx: Uint8Array, { signers, signaturesLast, blockhashAt }: MessageLayout): Uint8Array {
  const messageAt = signaturesLast ? 0 : 1 + 64 * signers.length;
  return signedTx.subarray(messageAt + blockhashAt).subarray(0, 32);
}

function readMessage(raw: Uint8Array): MessageLayout {
  const reader = new Reader(raw);
  const isVersion1 = raw[0] === VERSION_1;
  if (isVersion1 || raw[0] === VERSION_0) reader.take(1);
  const required = reader.number(1);
  reader.take(2); // Numbers of read-only accounts.
  if (isVersion1) reader.take(4); // The configuration mask.
  const afterHeader = reader.offset;
  if (isVersion1) reader.take(32 + 1); // The blockhash and the number of instructions.
  // No format allows 128 accounts, at which the older ones would need a second byte.
  const count = reader.number(1);
  ensure(required <= count && count < 128, "expected a serialised legacy, version 0 or version 1 message");
  const signers = Array.from({ length: count }, () => reader.take(32)).slice(0, required);
  const blockhashAt = isVersion1 ? afterHeader : reader.offset;
  const hasLateBlockhash = new Reader(raw.subarray(blockhashAt)).take(32).every((byte) => byte === 0);
  return { signers, signaturesLast: isVersion1, blockhashAt, hasLateBlockhash };
}

function transaction(key: Uint8Array, raw: Uint8Array): Assemble {
  const layout = readMessage(raw);
  const { signers, signaturesLast, blockhashAt, hasLateBlockhash } = layout;
  ensure(
    signers.some((signer) => equalBytes(signer, key)),
    "the wallet is not among its signers",
  );

  return (signatures, claimed) => {
    const signature = only(signatures);
    const slots = signers.map((signer) => (equalBytes(signer, key) ? signature : new Uint8Array(64)));
    const message = new Uint8Array(raw);
    if (hasLateBlockhash) message.set(blockhashOf(claimed, layout), blockhashAt);
    checkEd25519(key, message, signature);
    return signaturesLast
      ? concatBytes(message, ...slots)
      : concatBytes(Uint8Array.of(slots.length), ...slots, message);
  };
}
