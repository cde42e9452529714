// The encoding and the tagged hash of everything that an initiator signs.

import { equalBytes, numberToBytesBE } from "@noble/curves/utils.js";
import { sha256 } from "@noble/hashes/sha2.js";
import { concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { ensure, malformed } from "./errors.js";

export const REQUEST_ID = /^[0-9a-f]{64}$/;

type Tag =
  | "books/page"
  | "http-token"
  | "intent"
  | "intent/signature"
  | "policy"
  | "statement"
  | "transfer/authorization"
  | "transfer/closing"
  | "transfer/observation";

export function u64(value: number): Uint8Array {
  return numberToBytesBE(value, 8);
}

/** Encodes each value with a four-byte length prefix. */
export function fields(...values: (Uint8Array | string)[]): Uint8Array {
  const encoded = values.map((value) => (typeof value === "string" ? utf8ToBytes(value) : value));
  return concatBytes(...encoded.flatMap((bytes) => [numberToBytesBE(bytes.length, 4), bytes]));
}

export function taggedHash(tag: Tag, ...values: (Uint8Array | string)[]): Uint8Array {
  const prefix = sha256(utf8ToBytes(`quorate/policy/v1/${tag}`));
  return sha256(concatBytes(prefix, prefix, fields(...values)));
}

export function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  return equalBytes(bytes.subarray(0, prefix.length), prefix);
}

export function utf8(bytes: Uint8Array): string {
  return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
}

export function matches(value: unknown, pattern: RegExp): value is string {
  return typeof value === "string" && pattern.test(value);
}

/** Validates a policy identifier, so that it is safe in a path, a header and a statement line. */
export function identifier(field: string, value: string): string {
  if (!matches(value, /^[a-z0-9._:-]{1,64}$/)) throw malformed(field, "must be 1 to 64 of a-z 0-9 . _ : -");
  return value;
}

export function requestId(id: string): string {
  if (!matches(id, REQUEST_ID)) throw malformed("id", "must be 64 hexadecimal digits in lower case");
  return id;
}

/** Reads from the front of a byte string. */
export class Reader {
  readonly #bytes: Uint8Array;
  offset = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  take(length: number): Uint8Array {
    ensure(length <= this.#bytes.length - this.offset, "unexpected end of data");
    this.offset += length;
    return new Uint8Array(this.#bytes.subarray(this.offset - length, this.offset));
  }

  /** Reads a big-endian number of the given length in bytes. */
  number(length: number): number {
    return this.take(length).reduce((value, byte) => value * 256 + byte, 0);
  }

  field(): Uint8Array {
    return this.take(this.number(4));
  }

  finish(): void {
    ensure(this.offset === this.#bytes.length, "unexpected trailing bytes");
  }
}
