// The binary encoding and the tagged hashes of policy/src/base/codec.rs and digest.rs.

const utf8 = new TextEncoder();

/** @param {ArrayBuffer} bytes */
export const hex = (bytes) => Array.from(new Uint8Array(bytes), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** @param {string} text */
export const unhex = (text) => Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));

/** @param {BlobPart[]} parts */
export const concat = (...parts) => new Blob(parts).arrayBuffer();

/** @param {BlobPart[]} parts */
export const sha256 = async (...parts) => crypto.subtle.digest("SHA-256", await concat(...parts));

/** Encodes a number in `length` bytes, big-endian. @param {number | bigint} value @param {number} length */
export function integer(value, length) {
  const digits = BigInt(value).toString(16).padStart(2 * length, "0");
  if (value < 0 || digits.length > 2 * length) throw new RangeError(`${value} does not fit in ${length} bytes`);
  return unhex(digits);
}

/** Prefixes each value with its length. @param {(string | BufferSource)[]} values */
export function fields(...values) {
  const encoded = values.map((value) => (typeof value === "string" ? utf8.encode(value) : value));
  return new Blob(encoded.flatMap((bytes) => [integer(bytes.byteLength, 4), bytes]));
}

/** @param {string} tag @param {BlobPart[]} parts */
async function hash(tag, ...parts) {
  const prefix = await sha256(`quorate/policy/v1/${tag}`);
  return sha256(prefix, prefix, ...parts);
}

/** The tagged hash of one field. @param {string} tag @param {string | ArrayBuffer} value */
export const tagged = (tag, value) => hash(tag, fields(value));

/** The tagged hash of a list. @param {string} tag @param {ArrayBuffer[]} items */
export const taggedList = (tag, items) => hash(tag, integer(items.length, 4), fields(...items));
