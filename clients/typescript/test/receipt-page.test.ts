// Tests the receipt page's reader of PSBTs, against the Rust client's vectors and those of BIP 370.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { hexToBytes } from "@noble/hashes/utils.js";
import { readPsbt } from "../receipt-page/psbt.js";
import { verifyTransaction } from "../receipt-page/transaction.js";
import { readWallet } from "../src/wallet.js";

const read = (path: string) => readFileSync(new URL(`../../../../${path}`, import.meta.url), "utf8");

for (const name of ["segwit", "taproot"]) {
  test(`the page verifies the signatures over a version 2 PSBT: ${name}`, () => {
    const { cases } = JSON.parse(read(`tests/vectors/client/${name}.json`));
    const { wallet, order, answer } = cases.find((entry: { name: string }) => entry.name.startsWith("PSBT version 2"));
    const key = readWallet(wallet.id, wallet);
    const payload = {
      raw: hexToBytes(order.raw_tx),
      signatures: answer.signatures.map(hexToBytes),
      signedTx: hexToBytes(answer.signed_tx),
      blockhashes: [],
    };
    assert.equal(verifyTransaction(key, payload), undefined);

    payload.signatures[0][40] ^= 1;
    assert.throws(() => verifyTransaction(key, payload), /does not verify/);
  });
}

test("the page finds the lock times of BIP 370's vectors", () => {
  let lockTimes = 0;
  for (const line of read("policy/tests/data/psbt/bip-0370.txt").trim().split("\n")) {
    const [expected = "", psbt = "", name = ""] = line.split("\t");
    const parse = () => readPsbt(new Uint8Array(Buffer.from(psbt, "base64"))).tx;
    if (expected === "valid") {
      assert.equal(parse().outputs.length, 2, name);
    } else if (expected !== "invalid") {
      assert.equal(parse().lockTime, Number(expected), name);
      lockTimes += 1;
    } else if (name.startsWith("Input 1")) {
      assert.throws(parse, /by height, another by time/);
    }
  }
  assert.equal(lockTimes, 9);
});
