// Anchors and unsupported inputs, against PSBTs and signatures that embit made.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { bitcoin, splitAdvice } from "../src/chains/bitcoin.js";

const file = JSON.parse(
  readFileSync(new URL("../../../../tests/vectors/client/psbt_inputs.json", import.meta.url), "utf8"),
);

function key(scheme: string, chain = "bitcoin:regtest") {
  return { chain, scheme, publicKey: hexToBytes(file.public_key), chainCode: hexToBytes(file.chain_code) };
}

test("an anchor is spent without a signature", () => {
  for (const given of file.anchors) {
    const [raw, signature] = [hexToBytes(given.psbt), hexToBytes(given.signature)];
    const assemble = bitcoin.plan(key(given.scheme), raw);
    assert.equal(bytesToHex(assemble([signature], new Uint8Array())), given.signed_tx);
    assert.throws(() => assemble([signature, signature], new Uint8Array()));
    assert.deepEqual(bitcoin.conflictKeys(raw), [given.conflict_key]);
  }
});

test("unsupported inputs are named", () => {
  for (const { name, psbt } of file.refused) {
    assert.throws(() => bitcoin.plan(key("ecdsa"), hexToBytes(psbt)), new RegExp(name));
  }
});

test("a large PSBT is told how many inputs fit", () => {
  const raw = hexToBytes(file.anchors[0].psbt);
  assert.match(splitAdvice(raw, raw.length - 1), /about 1 of its 2 inputs/);
  assert.equal(splitAdvice(raw.subarray(1), 1), "");
});

test("testnet4 has the addresses of testnet", () => {
  assert.equal(bitcoin.address(key("ecdsa", "bitcoin:testnet4")), bitcoin.address(key("ecdsa", "bitcoin:testnet")));
});
