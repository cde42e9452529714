// Decoders for the formats in a receipt. Invalid input throws.

import { sha256 } from "@noble/hashes/sha2.js";
import { concatBytes, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { parse, TomlError } from "smol-toml";
import { matches } from "../src/codec.js";
import { ensure } from "../src/errors.js";

/** Returns the SHA-256 of the concatenated parts. */
export function sha256Of(...parts: (Uint8Array | string)[]): Uint8Array {
  return sha256(concatBytes(...parts.map((part) => (typeof part === "string" ? utf8ToBytes(part) : part))));
}

/** Decodes hexadecimal digits. Like the CLI and unlike the library, it rejects upper case. */
export function fromHex(text: unknown, length?: number): Uint8Array {
  ensure(
    matches(text, /^[0-9a-f]*$/) && text.length % 2 === 0 && (length === undefined || text.length === 2 * length),
    "expected lower-case hexadecimal digits of the right length",
  );
  return hexToBytes(text);
}

/** `name` identifies the input in the error message. */
export function parseToml(name: string, text: string): unknown {
  try {
    return parse(text);
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    // The library's message quotes the input, which is not verified yet.
    throw new Error(`${name} is not valid TOML at line ${error.line}, column ${error.column}`);
  }
}

/** Returns whether an object has exactly these fields. */
export function hasFields(object: unknown, names: string[]): boolean {
  const found = Object.keys(object ?? {});
  return found.length === names.length && names.every((name) => found.includes(name));
}

export function isStringList(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((item) => typeof item === "string");
}
