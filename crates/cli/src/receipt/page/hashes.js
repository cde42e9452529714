
// Hashes: SHA-2 from the browser, and the two that browsers lack.

const digest = async (name, parts) => new Uint8Array(await crypto.subtle.digest(name, join(parts)));
const sha256 = (...parts) => digest("SHA-256", parts);
const sha256d = async (...parts) => sha256(await sha256(...parts));

/** As in BIP 340. */
async function tagged(tag, parts) {
  const start = await sha256(tag);
  return digest("SHA-256", [start, start, ...parts]);
}

/** The hash of Quorate's intents, policies and statements. */
const policyHash = (tag, bytes) => tagged(`quorate/policy/v1/${tag}`, [sized(bytes)]);

/** Keccak-f[1600]. Offsets and round constants are computed as FIPS 202 defines them. */
function permute(lanes) {
  const rotate = (lane, by) => BigInt.asUintN(64, lane << BigInt(by)) | (lane >> BigInt(64 - by));
  let register = 1;
  for (let round = 0; round < 24; round++) {
    const columns = [0, 1, 2, 3, 4].map((x) => lanes[x] ^ lanes[x + 5] ^ lanes[x + 10] ^ lanes[x + 15] ^ lanes[x + 20]);
    const effects = columns.map((_, x) => columns[(x + 4) % 5] ^ rotate(columns[(x + 1) % 5], 1));
    for (let at = 0; at < 25; at++) lanes[at] ^= effects[at % 5];
    for (let step = 0, x = 1, y = 0, lane = lanes[1]; step < 24; step++) {
      [x, y] = [y, (2 * x + 3 * y) % 5];
      [lane, lanes[x + 5 * y]] = [lanes[x + 5 * y], rotate(lane, (((step + 1) * (step + 2)) / 2) % 64)];
    }
    for (let start = 0; start < 25; start += 5) {
      const row = lanes.slice(start, start + 5);
      for (let x = 0; x < 5; x++) lanes[start + x] = row[x] ^ (~row[(x + 1) % 5] & row[(x + 2) % 5]);
    }
    for (let bit = 0; bit < 7; bit++) {
      if (register & 1) lanes[0] ^= 1n << BigInt(2 ** bit - 1);
      register = ((register << 1) ^ ((register >> 7) * 0x71)) & 0xff;
    }
  }
}

/** Ethereum's hash. */
function keccak256(bytes) {
  const rate = 136;
  const padded = concat(bytes, [1], new Uint8Array(rate - 1 - (bytes.length % rate)));
  padded[padded.length - 1] |= 0x80;
  const [view, lanes] = [new DataView(padded.buffer), Array(25).fill(0n)];
  for (let block = 0; block < padded.length; block += rate) {
    for (let at = 0; at < rate / 8; at++) lanes[at] ^= view.getBigUint64(block + 8 * at, true);
    permute(lanes);
  }
  return join(lanes.slice(0, 4).map((lane) => littleEndian(lane, 8)));
}

/** RIPEMD-160 of the SHA-256, which fits one block: Bitcoin's HASH160. */
async function hash160(bytes) {
  const rotate = (word, by) => (word << by) | (word >>> (32 - by));
  const next = [7, 4, 13, 1, 10, 6, 15, 3, 12, 0, 9, 5, 2, 14, 11, 8];
  // By round and by word of the message.
  const shifts = [
    [11, 14, 15, 12, 5, 8, 7, 9, 11, 13, 14, 15, 6, 7, 9, 8],
    [12, 13, 11, 15, 6, 9, 9, 7, 12, 15, 11, 13, 7, 8, 7, 7],
    [13, 15, 14, 11, 7, 7, 6, 8, 13, 14, 13, 12, 5, 5, 6, 9],
    [14, 11, 12, 14, 8, 6, 5, 5, 15, 12, 15, 14, 9, 9, 8, 6],
    [15, 12, 13, 13, 9, 5, 8, 6, 14, 11, 12, 11, 8, 6, 5, 5],
  ];
  const mixes = [
    (x, y, z) => x ^ y ^ z,
    (x, y, z) => (x & y) | (~x & z),
    (x, y, z) => (x | ~y) ^ z,
    (x, y, z) => (x & z) | (y & ~z),
    (x, y, z) => x ^ (y | ~z),
  ];
  const start = [0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0];
  const block = new DataView(concat(await sha256(bytes), [0x80], new Uint8Array(23), littleEndian(256, 8)).buffer);
  const line = (first, functions, constants) => {
    let [order, [a, b, c, d, e]] = [first, start];
    functions.forEach((mix, round) => {
      for (const word of order) {
        const sum = a + mix(b, c, d) + block.getUint32(4 * word, true) + constants[round];
        [a, b, c, d, e] = [e, (rotate(sum, shifts[round][word]) + e) | 0, b, rotate(c, 10), d];
      }
      order = order.map((word) => next[word]);
    });
    return [a, b, c, d, e];
  };
  const left = line([...next.keys()], mixes, [0, 0x5a827999, 0x6ed9eba1, 0x8f1bbcdc, 0xa953fd4e]);
  const right = line(next.map((_, at) => (9 * at + 5) % 16), mixes.toReversed(), [0x50a28be6, 0x5c4dd124, 0x6d703ef3, 0x7a6d76e9, 0]);
  return join(start.map((_, at) => littleEndian((start[(at + 1) % 5] + left[(at + 2) % 5] + right[(at + 3) % 5]) >>> 0, 4)));
}
