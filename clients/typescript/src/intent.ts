// An order becomes signed bytes once; every retry sends those bytes and no others.

import { bytesToHex, concatBytes, hexToBytes, isBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { fields, identifier, matches, Reader, taggedHash, u64, utf8 } from "./codec.js";
import { decoding, ensure, malformed } from "./errors.js";
import { type Identity, signWith } from "./key.js";
import type { components } from "./schema.js";
import { plan, type Wallet } from "./wallet.js";

const VERSION = 1;
const MAX_RAW_TX = 1 << 20;
const MAX_NOTE = 256;
const HOUR_MS = 3_600_000;
const MAX_LIFETIME_MS = 30 * 24 * HOUR_MS;

export type Intent = Readonly<components["schemas"]["Intent"]>;

/** What a backend wants signed. */
export interface Order {
  /** The wallet's id in the policy. */
  wallet: string;
  /** Solana: the serialised message. Ethereum: the signing payload, or typed data as JSON. Bitcoin: a PSBT. */
  rawTx: Uint8Array;
  /** The caller's own name for the payment: one name, one payment. */
  idempotencyKey: string;
  /** One line for the approvers. */
  note?: string;
  /** How long it may wait for them; an hour by default. */
  lifetimeMs?: number;
}

/** A signed intent, ready to be sent any number of times. Keep its `bytes` durably before the first time. */
export class Prepared {
  /** The request's id, computed here. */
  readonly id: string;
  readonly intent: Intent;
  /** The initiator's, in hexadecimal. */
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

  /** Reads the `bytes` of an earlier one. */
  static fromBytes(bytes: Uint8Array): Prepared {
    return decoding(
      () => new Prepared(bytes),
      (why) => malformed("signed_intent", `does not decode: ${why}`),
    );
  }
}

/** Signs an order as made at `nowMs`, unless its answer could not be verified here. */
export async function signOrder(order: Order, wallet: Wallet, who: Identity, nowMs: number): Promise<Prepared> {
  const { rawTx, idempotencyKey, note = "", lifetimeMs = HOUR_MS } = order;
  if (!matches(idempotencyKey, /^[!-~]([ -~]{0,126}[!-~])?$/)) {
    throw malformed("idempotency_key", "must be 1 to 128 printable ASCII characters without a space at either end");
  }
  if (!Number.isInteger(lifetimeMs) || lifetimeMs <= 0 || lifetimeMs > MAX_LIFETIME_MS) {
    throw malformed("lifetime", "must be whole milliseconds, from one to 30 days");
  }
  if (!isBytes(rawTx) || rawTx.length === 0 || rawTx.length > MAX_RAW_TX) {
    throw malformed("raw_tx", "must be a Uint8Array of 1 byte to 1 MiB");
  }
  decoding(
    () => plan(wallet, rawTx),
    (why) => malformed("raw_tx", `is not for wallet ${wallet.id}: ${why}`),
  );
  const encoded = concatBytes(
    Uint8Array.of(VERSION),
    fields(who.clusterId),
    hexToBytes(wallet.keyId),
    fields(identifier("wallet", order.wallet), wallet.chain, rawTx, who.initiator, idempotencyKey),
    u64(nowMs),
    u64(nowMs + lifetimeMs),
    fields(composed(note)),
  );
  const signature = await signWith(who.key, taggedHash("intent/signature", taggedHash("intent", encoded)));
  return Prepared.fromBytes(concatBytes(encoded, signature));
}

/** Which scripts and marks a note may have is left to the cluster, whose tables of Unicode are the ones that count. */
function composed(note: string): Uint8Array {
  if (!matches(note, /^[^\p{Cc}\p{Cf}\p{Cs}]*$/u) || note.trim() !== note) {
    throw malformed("note", "must be one line without invisible characters or a space at either end");
  }
  const bytes = utf8ToBytes(note.normalize("NFC"));
  if (bytes.length > MAX_NOTE) throw malformed("note", `has ${bytes.length} bytes; at most ${MAX_NOTE} are allowed`);
  return bytes;
}
