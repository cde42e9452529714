// Tests against signatures that OpenSSL made. examples/adapters tests opaque wallets in a cluster.

import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { test } from "node:test";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import type { WalletKey } from "../src/chains/chain.js";
import { opaque } from "../src/chains/opaque.js";

const MESSAGE = utf8ToBytes("abc");
const NOTHING = new Uint8Array();

function keyOf(scheme: string, publicKey: Uint8Array): WalletKey {
  return { chain: `opaque:${scheme}`, scheme, publicKey, chainCode: NOTHING };
}

function signedWithEd25519(): [WalletKey, Uint8Array] {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const point = publicKey.export({ type: "spki", format: "der" }).subarray(-32);
  return [keyOf("ed25519", point), Uint8Array.from(sign(null, MESSAGE, privateKey))];
}

function signedWithEcdsa(): [WalletKey, Uint8Array] {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "secp256k1" });
  const point = secp256k1.Point.fromBytes(publicKey.export({ type: "spki", format: "der" }).subarray(-65));
  for (;;) {
    const signature = Uint8Array.from(sign("sha256", MESSAGE, { key: privateKey, dsaEncoding: "ieee-p1363" }));
    if (!secp256k1.Signature.fromBytes(signature).hasHighS()) return [keyOf("ecdsa", point.toBytes(true)), signature];
  }
}

test("an opaque signature covers exactly the message, under the key in the address", () => {
  for (const signed of [signedWithEd25519, signedWithEcdsa]) {
    const [[key, signature], [otherKey]] = [signed(), signed()];
    const raw = opaque.message(MESSAGE);
    assert.equal(opaque.address(key), `opaque_${bytesToHex(key.publicKey)}`);
    assert.deepEqual(opaque.plan(key, raw)([signature], NOTHING), signature);

    assert.throws(() => opaque.plan(otherKey, raw)([signature], NOTHING), /does not verify/);
    assert.throws(() => opaque.plan(key, opaque.message(raw))([signature], NOTHING), /does not verify/);
  }
});

test("an opaque wallet refuses other schemes, unframed bytes, wrong sizes and ECDSA over a hash", () => {
  const [[ed25519], [ecdsa]] = [signedWithEd25519(), signedWithEcdsa()];
  const plan = (key: WalletKey, length: number) => opaque.plan(key, opaque.message(new Uint8Array(length)));
  for (const length of [1, 32, 32_768]) plan(ed25519, length);

  for (const length of [0, 32_769]) assert.throws(() => plan(ed25519, length), /send 1 to 32768/);
  assert.throws(() => plan(ecdsa, 32), /may be a hash/);
  assert.throws(() => opaque.plan(ed25519, MESSAGE), /not an opaque message/);
  assert.throws(() => opaque.address({ ...ecdsa, chain: "opaque:ed25519" }), /takes other keys/);
  assert.throws(() => opaque.address(keyOf("bip340", ecdsa.publicKey)), /takes other keys/);
});
