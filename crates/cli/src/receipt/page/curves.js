
// Signatures and child keys. Ed25519 and P-256 are verified by the browser; the arithmetic here sees public values only.

const INVALID = "a signature does not verify";

async function checkEd25519(key, message, signature) {
  const imported = await crypto.subtle.importKey("raw", key, "Ed25519", false, ["verify"]);
  ensure(await crypto.subtle.verify("Ed25519", imported, signature, message), INVALID);
}

/** `point` is uncompressed; `r` and `s` are numbers. */
async function checkP256(point, message, r, s) {
  const imported = await crypto.subtle.importKey("raw", point, { name: "ECDSA", namedCurve: "P-256" }, false, ["verify"]);
  const signature = concat(bigEndian(r, 32), bigEndian(s, 32));
  ensure(await crypto.subtle.verify({ name: "ECDSA", hash: "SHA-256" }, imported, signature, message), INVALID);
}

const modulo = (value, prime) => ((value % prime) + prime) % prime;

function power(base, exponent, prime) {
  let result = 1n;
  for (const bit of exponent.toString(2)) result = modulo(result * result * (bit === "1" ? base : 1n), prime);
  return result;
}

const invert = (value, prime) => power(value, prime - 2n, prime);

/** Points are projective, and `add` is complete: it also doubles, and accepts the identity. */
function multiply(curve, point, scalar) {
  let sum = curve.neutral;
  for (const bit of scalar.toString(2)) {
    sum = curve.add(sum, sum);
    if (bit === "1") sum = curve.add(sum, point);
  }
  return sum;
}

function affine({ p }, [x, y, z]) {
  ensure(z !== 0n, INVALID);
  const inverse = invert(z, p);
  return [(x * inverse) % p, (y * inverse) % p];
}

const secp256k1 = {
  p: 2n ** 256n - 2n ** 32n - 977n,
  order: 0xfffffffffffffffffffffffffffffffebaaedce6af48a03bbfd25e8cd0364141n,
  neutral: [0n, 1n, 0n],

  add([x1, y1, z1], [x2, y2, z2]) {
    const [xx, yy, zz] = [3n * x1 * x2, y1 * y2, 21n * z1 * z2];
    const [xy, yz, xz] = [x1 * y2 + x2 * y1, y1 * z2 + y2 * z1, 21n * (x1 * z2 + x2 * z1)];
    const sum = [xy * (yy - zz) - yz * xz, (yy + zz) * (yy - zz) + xx * xz, yz * (yy + zz) + xx * xy];
    return sum.map((value) => modulo(value, this.p));
  },

  decode(bytes) {
    const { p } = this;
    const x = number(bytes.subarray(1));
    const square = (x ** 3n + 7n) % p;
    const y = power(square, (p + 1n) / 4n, p);
    ensure(bytes.length === 33 && (bytes[0] | 1) === 3 && x < p && (y * y) % p === square, "it is not a point on secp256k1");
    return [x, Number(y % 2n) === bytes[0] - 2 ? y : p - y, 1n];
  },

  encode(point) {
    const [x, y] = affine(this, point);
    return concat([2 + Number(y % 2n)], bigEndian(x, 32));
  },

  /** BIP 32: the tweak that derives a child key, and the child's chain code. */
  async step({ key, chainCode }, index) {
    const secret = await crypto.subtle.importKey("raw", chainCode, { name: "HMAC", hash: "SHA-512" }, false, ["sign"]);
    const both = new Uint8Array(await crypto.subtle.sign("HMAC", secret, concat(key, bigEndian(index, 4))));
    return [number(both.subarray(0, 32)), both.slice(32)];
  },
};
secp256k1.base = secp256k1.decode(unhex("0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798"));

/** RFC 8032, 5.1. */
const ed25519 = {
  p: 2n ** 255n - 19n,
  neutral: [0n, 1n, 1n],

  add([x1, y1, z1], [x2, y2, z2]) {
    const [zz, xx, yy] = [z1 * z2, x1 * x2, y1 * y2];
    const mixed = (this.d * xx * yy) % this.p;
    const [less, more] = [zz * zz - mixed, zz * zz + mixed];
    return [zz * less * (x1 * y2 + x2 * y1), zz * more * (yy + xx), less * more].map((value) => modulo(value, this.p));
  },

  decode(bytes) {
    const { p, d } = this;
    const y = BigInt.asUintN(255, number(bytes.toReversed()));
    const square = modulo((y * y - 1n) * invert(d * y * y + 1n, p), p);
    const guess = power(square, (p + 3n) / 8n, p);
    const x = [guess, (guess * power(2n, (p - 1n) / 4n, p)) % p].find((root) => (root * root) % p === square);
    ensure(bytes.length === 32 && y < p && x !== undefined, "it is not a point on Ed25519");
    return [Number(x % 2n) === bytes[31] >> 7 ? x : p - x, y, 1n];
  },

  encode(point) {
    const [x, y] = affine(this, point);
    return littleEndian(y | ((x % 2n) << 255n), 32);
  },

  /** Quorate's own derivation: section 8 of its specification. */
  async step({ key, chainCode }, index) {
    const fields = [chainCode, key, bigEndian(index, 4)].map(sized);
    const halves = await Promise.all([0, 1].map((half) => tagged("TS1/v1/hd/ed25519", [sized([half]), ...fields])));
    return [number(join(halves).reverse()), await tagged("TS1/v1/hd/ed25519/cc", fields)];
  },
};
ed25519.d = modulo(-121665n * invert(121666n, ed25519.p), ed25519.p);
ed25519.base = ed25519.decode(littleEndian((4n * invert(5n, ed25519.p)) % ed25519.p, 32));

const tweak = (curve, key, scalar) => curve.encode(curve.add(curve.decode(key), multiply(curve, curve.base, scalar)));

/** The child of `{ scheme, key, chainCode }` at a list of indices. */
async function derive(parent, path) {
  const curve = parent.scheme === "ed25519" ? ed25519 : secp256k1;
  let child = parent;
  for (const index of path) {
    const [scalar, chainCode] = await curve.step(child, index);
    child = { ...child, key: tweak(curve, child.key, scalar), chainCode };
  }
  return child;
}

/** `signature` is r and the lower s. A recovery id after them must be correct. */
function checkEcdsa(key, hash, signature) {
  const { order } = secp256k1;
  const [r, s] = [number(signature.subarray(0, 32)), number(signature.subarray(32, 64))];
  ensure(r > 0n && r < order && s > 0n && s <= order / 2n, INVALID);
  const inverse = invert(s, order);
  const scaled = secp256k1.encode(multiply(secp256k1, secp256k1.decode(key), (r * inverse) % order));
  const nonce = tweak(secp256k1, scaled, (number(hash) * inverse) % order);
  const both = concat(nonce.subarray(1), bigEndian(s, 32));
  ensure(equal(signature, both) || equal(signature, concat(both, [nonce[0] - 2])), INVALID);
}

/** BIP 340. */
async function checkSchnorr(key, message, signature) {
  const { order } = secp256k1;
  const [r, s] = [signature.subarray(0, 32), number(signature.subarray(32))];
  ensure(signature.length === 64 && s < order, INVALID);
  const challenge = number(await tagged("BIP0340/challenge", [r, key, message])) % order;
  const scaled = secp256k1.encode(multiply(secp256k1, secp256k1.decode(concat([2], key)), order - challenge));
  ensure(equal(tweak(secp256k1, scaled, s), concat([2], r)), INVALID);
}
