// Tests against the transactions that tronweb built and signed.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { bytesToHex, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { tron } from "../src/chains/tron.js";

type Vector = Record<"raw" | "signature" | "signed", string>;

const file = JSON.parse(
  readFileSync(new URL("../../../../tests/vectors/tron/transactions.json", import.meta.url), "utf8"),
);
const key = {
  chain: "tron:nile",
  scheme: "ecdsa",
  publicKey: hexToBytes(file.public_key),
  chainCode: new Uint8Array(),
};
const assemble = (raw: Uint8Array, signature: Uint8Array): string =>
  bytesToHex(tron.plan(key, raw)([signature], new Uint8Array()));

test("Tron addresses and signed transactions equal tronweb's", () => {
  assert.equal(tron.address(key), file.address);
  for (const { raw, signature, signed } of Object.values<Vector>(file.accepted)) {
    assert.equal(assemble(hexToBytes(raw), hexToBytes(signature)), signed);
    assert.deepEqual(tron.conflictKeys(hexToBytes(raw)), []);
  }
  const signature = hexToBytes(file.message.signed).map((byte, index) => (index === 64 ? byte - 27 : byte));
  assert.equal(assemble(tron.message(utf8ToBytes(file.message.text)), signature), file.message.signed);
});

test("Tron refuses wrong signatures, other senders and digests", () => {
  const [raw, good] = [hexToBytes(file.accepted.trx.raw), hexToBytes(file.accepted.trx.signature)];
  const flipped = (at: number): Uint8Array => good.map((byte, index) => (index === at ? byte ^ 1 : byte));
  for (const signature of [flipped(40), flipped(64), good.subarray(0, 64), hexToBytes(file.accepted.memo.signature)]) {
    assert.throws(() => assemble(raw, signature));
  }
  assert.throws(() => tron.plan(key, hexToBytes(file.refused.other_owner)), /owner_address/);
  assert.throws(() => tron.plan(key, new Uint8Array(32).fill(0x5a)));
});
