// btc-signer computes each signature hash, and noble verifies the witness.

import assert from "node:assert/strict";
import { test } from "node:test";
import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { Address, OutScript, p2pkh, p2tr, p2tr_pk, p2wpkh, SigHash, Transaction } from "@scure/btc-signer";
import { signBitcoinInputs } from "quorate-wallet/btc-signer";
import { spendCoin } from "../examples/bitcoin-payment.js";
import { funding } from "./support/bitcoin.js";
import { intercept } from "./support/server.js";
import { createWallet, fails } from "./support/wallets.js";

interface Output {
  script: Uint8Array;
  amount: bigint;
}

const [ecdsa, taproot] = [await createWallet("ecdsa"), await createWallet("taproot")];
const other = p2wpkh(secp256k1.keygen().publicKey);
const txid = Buffer.from(Array.from({ length: 32 }, (_, index) => index)).toString("hex");
const path = "m/1/7";

function scriptOf(address: string): Uint8Array {
  return OutScript.encode(Address().decode(address));
}

function assertSpends(transaction: Transaction, spent: Output[], index: number): void {
  const [signature = assert.fail(), key] = transaction.getInput(index).finalScriptWitness ?? [];
  const { script, amount } = spent[index] ?? assert.fail();
  if (key) {
    const digest = transaction.preimageWitnessV0(index, p2pkh(key).script, SigHash.ALL, amount);
    assert.deepEqual([p2wpkh(key).script, signature.at(-1)], [script, SigHash.ALL]);
    assert.ok(secp256k1.verify(signature.slice(0, -1), digest, key, { prehash: false, format: "der", lowS: true }));
  } else {
    const [scripts, amounts] = [spent.map((it) => it.script), spent.map((it) => it.amount)];
    const digest = transaction.preimageWitnessV1(index, scripts, SigHash.DEFAULT, amounts);
    assert.ok(schnorr.verify(signature, digest, script.slice(2)));
  }
}

/** Every field differs between the inputs, and from its default. */
function spending(spent: Output[]): Transaction {
  const transaction = new Transaction({ version: 1, lockTime: 800_123 });
  for (const [index, witnessUtxo] of spent.entries()) {
    transaction.addInput({ txid, index: 300 + index, sequence: 0xffff_fff0 + index, witnessUtxo });
  }
  for (const amount of [600n, 700n]) transaction.addOutput({ script: other.script, amount });
  return transaction;
}

for (const [name, wallet, scheme] of [
  ["P2WPKH", ecdsa, "ecdsaDoubleSha256"],
  ["P2TR", taproot, "taprootKeyPath"],
] as const) {
  const [own, child] = [scriptOf(await wallet.address("bitcoin")), scriptOf(await wallet.address("bitcoin", { path }))];
  const spent = [other.script, child, own].map((script, index) => ({ script, amount: 5_000_000_000n + BigInt(index) }));

  test(`the manual's example spends a ${name} coin`, async () => {
    const raw = await spendCoin(wallet, { transaction: funding(own, 10_000n).hex, index: 1 }, other.address, 300n);
    assertSpends(Transaction.fromRaw(Buffer.from(raw, "hex")), [{ script: own, amount: 10_000n }], 0);
  });

  test(`${name} inputs are signed beside a third party's, and the server gets the PSBT`, async () => {
    const transaction = spending(spent);
    const psbt = transaction.toPSBT();
    const exchanges = await intercept(async () => {
      const signed = await signBitcoinInputs(wallet, transaction, [{ index: 2 }, { index: 1, path }]);
      for (const index of [1, 2]) {
        signed.finalizeIdx(index);
        assertSpends(signed, spent, index);
      }
    });
    assert.ok(exchanges.some((it) => it.request.includes(Buffer.from(transaction.unsignedTx))));
    assert.deepEqual(transaction.toPSBT(), psbt);
  });

  test(`a caller's own context replaces the PSBT of a ${name} input`, async () => {
    // The test server declines this context.
    const options = { context: Uint8Array.of(0) };
    await fails(signBitcoinInputs(wallet, spending(spent), [{ index: 1, path }], options), "declined");
  });

  test(`nothing is signed that would not spend a ${name} input`, async () => {
    const [single, incomplete] = [spending(spent), spending(spent)];
    single.updateInput(2, { sighashType: SigHash.SINGLE });
    incomplete.addInput({ txid, index: 0 });
    const exchanges = await intercept(async () => {
      for (const inputs of [[], [{ index: 0 }], [{ index: 1 }], [{ index: 3 }], [{ index: 2 }, { index: -1 }]]) {
        await fails(signBitcoinInputs(wallet, spending(spent), inputs), "invalidArgument");
      }
      for (const it of [single, incomplete])
        await fails(signBitcoinInputs(wallet, it, [{ index: 2 }]), "invalidArgument");
      await fails(wallet.sign([{ scheme, preimage: new Uint8Array(32) }]), "invalidArgument");
    });
    assert.ok(exchanges.length <= 1);
  });
}

test("an output with a script tree is spent on its key path", async () => {
  const tree = p2tr((await taproot.publicKey()).slice(-32), { script: p2tr_pk(schnorr.keygen().publicKey).script });
  const spent = [{ script: tree.script, amount: 2_000n }];
  const transaction = spending(spent);
  transaction.updateInput(0, tree);

  const signed = await signBitcoinInputs(taproot, transaction, [{ index: 0 }]);
  signed.finalize();
  assertSpends(signed, spent, 0);
});
