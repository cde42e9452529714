// Bytes and their encodings. Invalid input throws.

function ensure(holds, why) {
  if (!holds) throw new Error(why);
}

/** Thrown for signature types that only the CLI verifies. */
class LeftToCommand extends Error {}

const utf8 = (text) => new TextEncoder().encode(text);
const textOf = (bytes) => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
const equal = (a, b) => a.length === b.length && a.every((byte, at) => byte === b[at]);
const startsWith = (bytes, start) => equal(bytes.subarray(0, start.length), start);
const number = (bytes) => BigInt(`0x0${hex(bytes)}`);
const bigEndian = (value, length) => unhex(BigInt(value).toString(16).padStart(2 * length, "0"), length);
const littleEndian = (value, length) => bigEndian(value, length).reverse();
const withoutZeros = (bytes) => (bytes[0] === 0 ? withoutZeros(bytes.subarray(1)) : bytes);

/** Concatenates strings, byte lists and byte arrays. */
function join(parts) {
  const all = parts.map((part) => (typeof part === "string" ? utf8(part) : part));
  const joined = new Uint8Array(all.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of all) {
    joined.set(part, at);
    at += part.length;
  }
  return joined;
}
const concat = (...parts) => join(parts);

/** Adds a four-byte length prefix. */
const sized = (part) => concat(bigEndian(concat(part).length, 4), part);

function unhex(text, length = text.length / 2) {
  const fits = typeof text === "string" && Number.isInteger(length) && text.length === 2 * length && !/[^0-9a-f]/.test(text);
  ensure(fits, "expected lower-case hexadecimal digits of the right length");
  return Uint8Array.from({ length }, (_, at) => Number.parseInt(text.slice(2 * at, 2 * at + 2), 16));
}

/** Decodes canonical Base64 only. */
function unbase64(text) {
  const binary = atob(text);
  ensure(btoa(binary) === text, "expected base64");
  return Uint8Array.from(binary, (letter) => letter.charCodeAt(0));
}

/** Decodes Base64 in either alphabet, padded or not. */
function unbase64url(text) {
  const plain = text.replaceAll("-", "+").replaceAll("_", "/");
  return unbase64(plain.padEnd(Math.ceil(plain.length / 4) * 4, "="));
}

function base58(bytes) {
  const alphabet = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
  let text = "";
  for (let rest = number(bytes); rest > 0n; rest /= 58n) text = alphabet[Number(rest % 58n)] + text;
  return "1".repeat(bytes.length - withoutZeros(bytes).length) + text;
}

class Reader {
  at = 0;

  constructor(bytes) {
    this.bytes = bytes;
  }

  get isDone() {
    return this.at === this.bytes.length;
  }

  take(length) {
    ensure(length <= this.bytes.length - this.at, "unexpected end of data");
    this.at += length;
    return this.bytes.slice(this.at - length, this.at);
  }

  number = (length) => Number(number(this.take(length)));
  littleEndian = (length) => Number(number(this.take(length).reverse()));
  sized = () => this.take(this.number(4));
  text = () => textOf(this.sized());
  finish = () => ensure(this.isDone, "unexpected trailing bytes");
}
