// Decodes the payloads of attempts and retries, as policy/src/chains/payload encodes them.

import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { Reader, startsWith, utf8 } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { Prepared } from "../src/intent.js";
import { fromHex } from "./encoding.js";

const KINDS = ["transfer", "attempt", "retry"] as const;
const MAX_CLAIMS = 50;
const MAX_ROUNDS = 16;
/** The most observations or waivers that end one round, and the most hashes in a retry. */
const MAX_ITEMS = 64;
const [RETRY, OBSERVED, WAIVED] = [0, 1, 2];

type PayloadKind = (typeof KINDS)[number];

/** An observer's statement that a round can no longer pay. */
export interface Observation {
  observer: string;
  transfer: string;
  round: number;
  conflictKey: string;
  body: Uint8Array;
  signature: Uint8Array;
}

/** The evidence that permits the next round. */
export type RoundEnd =
  { kind: "retry"; request: Prepared } | { kind: "observed"; observations: Observation[] } | { kind: "waived" };

/** A transfer that an attempt pays. */
export interface Claim {
  transfer: Prepared;
  ended: RoundEnd[];
}

function headerOf(kind: PayloadKind): Uint8Array {
  return utf8ToBytes(`\0quorate/${kind}/v1\0`);
}

/** Returns `undefined` for a transaction or message. */
export function payloadKindOf({ intent }: Prepared): PayloadKind | undefined {
  return KINDS.find((kind) => intent.raw_tx.startsWith(bytesToHex(headerOf(kind))));
}

function readerOf({ intent }: Prepared, kind: PayloadKind): Reader {
  const [raw, header] = [fromHex(intent.raw_tx), headerOf(kind)];
  ensure(startsWith(raw, header), "an embedded intent has the wrong kind of payload");
  return new Reader(raw.subarray(header.length));
}

function readList<T>(reader: Reader, max: number, readItem: () => T): T[] {
  const length = reader.number(1);
  ensure(length <= max, `a list has more than ${max} items`);
  return Array.from({ length }, readItem);
}

function decodeObservation(bytes: Uint8Array): Observation {
  const reader = new Reader(bytes);
  const subject = {
    observer: utf8(reader.field()),
    transfer: bytesToHex(reader.take(32)),
    round: reader.number(1),
    conflictKey: bytesToHex(reader.take(32)),
  };
  reader.take(8); // The block.
  const [body, signature] = [bytes.subarray(0, reader.offset), reader.take(64)];
  reader.finish();
  return { ...subject, body, signature };
}

function readRoundEnd(reader: Reader): RoundEnd {
  const tag = reader.number(1);
  if (tag === RETRY) return { kind: "retry", request: Prepared.fromBytes(reader.field()) };
  ensure(tag === OBSERVED || tag === WAIVED, "a round ends with an unknown kind of evidence");
  const items = readList(reader, MAX_ITEMS, () => reader.field());
  return tag === OBSERVED ? { kind: "observed", observations: items.map(decodeObservation) } : { kind: "waived" };
}

export function decodeAttempt(attempt: Prepared): { transaction: Uint8Array; claims: Claim[] } {
  const reader = readerOf(attempt, "attempt");
  const transaction = reader.field();
  reader.take(1); // The attempt's number.
  const claims = readList(reader, MAX_CLAIMS, () => {
    const transfer = Prepared.fromBytes(reader.field());
    reader.take(32); // The conflict key.
    return { transfer, ended: readList(reader, MAX_ROUNDS - 1, () => readRoundEnd(reader)) };
  });
  reader.finish();
  return { transaction, claims };
}

export function decodeRetry(retry: Prepared): { transfer: Prepared; round: number; authorization: Uint8Array } {
  const reader = readerOf(retry, "retry");
  const [transfer, round] = [Prepared.fromBytes(reader.field()), reader.number(1)];
  const hashes = readList(reader, MAX_ITEMS, () => reader.field());
  // A retry that lists hashes has neither a conflict key nor an authorization.
  const isAtEnd = 2 * (headerOf("retry").length + reader.offset) === retry.intent.raw_tx.length;
  const [, authorization = new Uint8Array()] = hashes.length > 0 || isAtEnd ? [] : [reader.field(), reader.field()];
  reader.finish();
  return { transfer, round, authorization };
}

/** Returns the passkey authorization that ends the payload of a transfer or retry, or no bytes. */
export function authorizationOf(request: Prepared): Uint8Array {
  const kind = payloadKindOf(request);
  if (kind !== "transfer") return kind === "retry" ? decodeRetry(request).authorization : new Uint8Array();
  const reader = readerOf(request, kind);
  reader.field(); // The asset.
  reader.take(32); // The amount.
  // The stated amount, recipient, memo and fee cap.
  for (let skipped = 0; skipped < 4; skipped++) reader.field();
  return reader.field();
}
