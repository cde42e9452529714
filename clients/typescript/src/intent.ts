// Signed intents. A payment request is signed once, and every retry sends the same bytes.

import { bytesToHex, concatBytes, hexToBytes, isBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { splitAdvice } from "./chains/bitcoin.js";
import { fields, matches, Reader, taggedHash, u64, utf8 } from "./codec.js";
import { decoding, ensure, malformed } from "./errors.js";
import { type Identity, signWith } from "./key.js";
import type { components } from "./schema.js";
import { parseSelector } from "./selector.js";
import { plan, type Wallet } from "./wallet.js";

const VERSION = 1;
const MAX_RAW_TX = 1 << 20;
const MAX_NOTE = 256;
export const HOUR_MS = 3_600_000;
export const MAX_LIFETIME_MS = 30 * 24 * HOUR_MS;

export type Intent = Readonly<components["schemas"]["Intent"]>;

/** A payment request. */
export interface Order {
  /** The wallet's id in the policy. `ID/7` sends from its deposit address 7; `ID/to/7` funds that address. */
  wallet: string;
  /** Solana: the serialised message. Ethereum: the signing payload, or typed data as JSON. Bitcoin: a PSBT. */
  rawTx: Uint8Array;
  /** The caller's unique identifier for the payment. */
  idempotencyKey: string;
  /** One line for the approvers. */
  note?: string;
  /** The time until it expires, including any delay. By default an hour plus the policy's delay. */
  lifetimeMs?: number;
}

/** A signed intent, ready to be sent any number of times. Store its `bytes` durably before sending it. */
export class Prepared {
  /** The request ID, computed locally. */
  readonly id: string;
  readonly intent: Intent;
  /** The initiator's signature, in hexadecimal. */
  readonly signature: string;
  readonly bytes: Uint8Array;

  private constructor(bytes: Uint8Array) {
    const reader = new Reader(bytes);
    ensure(reader.number(1) === VERSION, "its version is unknown");
    this.intent = Object.freeze({
      cluster_id: utf8(reader.field()),
      key_id: bytesToHex(reader.take(32)),
      wallet: utf8(reader.field()),
      chain: utf8(reader.field()),
      raw_tx: bytesToHex(reader.field()),
      initiator: utf8(reader.field()),
      idempotency_key: utf8(reader.field()),
      created_ms: reader.number(8),
      expires_ms: reader.number(8),
      note: utf8(reader.field()),
    });
    this.id = bytesToHex(taggedHash("intent", bytes.subarray(0, reader.offset)));
    this.signature = bytesToHex(reader.take(64));
    reader.finish();
    this.bytes = new Uint8Array(bytes);
  }

  /** Restores a signed intent from its stored `bytes`. */
  static fromBytes(bytes: Uint8Array): Prepared {
    return decoding(
      () => new Prepared(bytes),
      (why) => malformed("signed_intent", `does not decode: ${why}`),
    );
  }
}

/** Signs a payment request dated `nowMs`, and refuses one whose result could not be verified locally. */
export async function signOrder(order: Order, wallet: Wallet, who: Identity, nowMs: number): Promise<Prepared> {
  const { rawTx } = order;
  if (!isBytes(rawTx) || rawTx.length === 0 || rawTx.length > MAX_RAW_TX) {
    throw malformed("raw_tx", `must be a Uint8Array of 1 byte to 1 MiB${splitAdvice(rawTx, MAX_RAW_TX)}`);
  }
  decoding(
    () => plan(wallet, rawTx),
    (why) => malformed("raw_tx", `is not for wallet ${wallet.id}: ${why}`),
  );
  return signIntent(order, wallet, who, nowMs);
}

/** Signs an intent dated `nowMs`, without interpreting its `rawTx`. */
export async function signIntent(
  order: Order,
  wallet: Pick<Wallet, "chain" | "keyId">,
  who: Identity,
  nowMs: number,
): Promise<Prepared> {
  const { rawTx, idempotencyKey, note = "", lifetimeMs = HOUR_MS } = order;
  parseSelector(order.wallet);
  checkIdempotencyKey(idempotencyKey);
  if (!Number.isInteger(lifetimeMs) || lifetimeMs <= 0 || lifetimeMs > MAX_LIFETIME_MS) {
    throw malformed("lifetime", "must be whole milliseconds, from one to 30 days");
  }
  const encoded = concatBytes(
    Uint8Array.of(VERSION),
    fields(who.clusterId),
    hexToBytes(wallet.keyId),
    fields(order.wallet, wallet.chain, rawTx, who.initiator, idempotencyKey),
    u64(nowMs),
    u64(nowMs + lifetimeMs),
    fields(composed(note)),
  );
  const signature = await signWith(who.key, taggedHash("intent/signature", taggedHash("intent", encoded)));
  return Prepared.fromBytes(concatBytes(encoded, signature));
}

export function checkIdempotencyKey(key: string): string {
  if (!matches(key, /^[!-~]([ -~]{0,126}[!-~])?$/)) {
    throw malformed("idempotency_key", "must be 1 to 128 printable ASCII characters without a space at either end");
  }
  return key;
}

/** Normalises a note. Scripts and marks are left to the cluster, whose Unicode tables are authoritative. */
function composed(note: string): Uint8Array {
  if (!matches(note, /^[^\p{Cc}\p{Cf}\p{Cs}]*$/u) || note.trim() !== note) {
    throw malformed("note", "must be one line without invisible characters or a space at either end");
  }
  const bytes = utf8ToBytes(note.normalize("NFC"));
  if (bytes.length > MAX_NOTE) throw malformed("note", `has ${bytes.length} bytes; at most ${MAX_NOTE} are allowed`);
  return bytes;
}
