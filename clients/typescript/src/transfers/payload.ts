// The payloads of transfers and retries, which an intent holds in place of a raw transaction.

import { bytesToNumberBE, numberToBytesBE } from "@noble/curves/utils.js";
import { concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { fields, Reader, startsWith, utf8 } from "../codec.js";
import { ensure } from "../errors.js";

const TRANSFER = utf8ToBytes("\0quorate/transfer/v1\0");
const RETRY = utf8ToBytes("\0quorate/retry/v1\0");
const AMOUNT_BYTES = 32;
const EMPTY = new Uint8Array();

/** The payment that an initiator signs. Amounts are in base units. */
export interface TransferIntent {
  readonly asset: string;
  readonly amount: bigint;
  /** The amount as the initiator wrote it. Nodes check that it means `amount` of `asset`. */
  readonly statedAmount: string;
  readonly recipient: string;
  readonly memo: string;
  /** Undefined for the wallet's default. */
  readonly feeCap: bigint | undefined;
}

export function encodeTransfer({ asset, amount, statedAmount, recipient, memo, feeCap }: TransferIntent): Uint8Array {
  const cap = feeCap === undefined ? EMPTY : numberToBytesBE(feeCap, AMOUNT_BYTES);
  // The last field is a passkey authorization, which only the console creates.
  const rest = fields(statedAmount, recipient, memo, cap, EMPTY);
  return concatBytes(TRANSFER, fields(asset), numberToBytesBE(amount, AMOUNT_BYTES), rest);
}

export function isTransfer(raw: Uint8Array): boolean {
  return startsWith(raw, TRANSFER);
}

export function decodeTransfer(raw: Uint8Array): TransferIntent {
  const reader = new Reader(raw);
  ensure(isTransfer(reader.take(TRANSFER.length)), "the intent is not a transfer");
  const payment = {
    asset: utf8(reader.field()),
    amount: bytesToNumberBE(reader.take(AMOUNT_BYTES)),
    statedAmount: utf8(reader.field()),
    recipient: utf8(reader.field()),
    memo: utf8(reader.field()),
  };
  const cap = reader.field();
  ensure(cap.length === 0 || cap.length === AMOUNT_BYTES, "the fee cap must have 32 bytes");
  reader.field(); // The passkey authorization.
  reader.finish();
  return { ...payment, feeCap: cap.length === 0 ? undefined : bytesToNumberBE(cap) };
}

/** Encodes a retry that names its round's conflict key. It has no passkey authorization. */
export function encodeRetry(signedTransfer: Uint8Array, round: number, conflictKey: string): Uint8Array {
  return concatBytes(RETRY, fields(signedTransfer), Uint8Array.of(round, 0), fields(conflictKey, EMPTY));
}
