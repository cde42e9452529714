// Third-party libraries verify each kind of signature and address.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { schnorr, secp256k1 } from "@noble/curves/secp256k1.js";
import { sha256 } from "@noble/hashes/sha2.js";
import * as bitcoin from "@scure/btc-signer";
import * as solana from "@solana/kit";
import { verifyCredential } from "did-jwt-vc";
import { Resolver } from "did-resolver";
import { getResolver } from "key-did-resolver";
import { toSolanaSigner } from "quorate-wallet/solana-kit";
import { issueCredential } from "../examples/credential.js";
import { intercept } from "./support/server.js";
import { assertSigns, createWallet, fails, MESSAGE } from "./support/wallets.js";

const [ecdsa, ed25519, taproot] = [
  await createWallet("ecdsa"),
  await createWallet("ed25519"),
  await createWallet("taproot"),
];
const path = "m/0/7";

test("@solana/kit verifies a transaction and a message", async () => {
  const signer = await toSolanaSigner(ed25519, { path });
  const lifetime = { blockhash: solana.blockhash("1".repeat(32)), lastValidBlockHeight: 1n };
  const paid = solana.setTransactionMessageFeePayerSigner(signer, solana.createTransactionMessage({ version: 0 }));
  const signed = await solana.signTransactionMessageWithSigners(
    solana.setTransactionMessageLifetimeUsingBlockhash(lifetime, paid),
  );
  const [signatures] = await signer.signMessages([solana.createSignableMessage(MESSAGE)]);
  const key = await solana.getPublicKeyFromAddress(signer.address);
  assert.ok(await solana.verifySignature(key, signed.signatures[signer.address] ?? assert.fail(), signed.messageBytes));
  assert.ok(await solana.verifySignature(key, signatures?.[signer.address] ?? assert.fail(), MESSAGE));
});

test("a Solana transaction of any version is not signed as a message", async () => {
  const signer = await toSolanaSigner(ed25519, { path });
  const sponsor = await solana.generateKeyPairSigner();
  const lifetime = { blockhash: solana.blockhash("1".repeat(32)), lastValidBlockHeight: 1n };
  const instruction = {
    programAddress: solana.address("1".repeat(32)),
    accounts: [{ address: signer.address, role: solana.AccountRole.WRITABLE_SIGNER }],
  };

  const futureVersion = Uint8Array.of(0xfe, 1, ...solana.getAddressEncoder().encode(signer.address));
  const transactions = [futureVersion];
  for (const version of ["legacy", 0, 1] as const) {
    for (const payer of [signer, sponsor]) {
      const { messageBytes } = solana.pipe(
        solana.createTransactionMessage({ version }),
        (message) => solana.setTransactionMessageFeePayer(payer.address, message),
        (message) => solana.setTransactionMessageLifetimeUsingBlockhash(lifetime, message),
        (message) => solana.appendTransactionMessageInstruction(instruction, message),
        (message) => solana.compileTransaction(message),
      );
      transactions.push(new Uint8Array(messageBytes));
    }
  }

  const exchanges = await intercept(async () => {
    for (const transaction of transactions) {
      const messages = [MESSAGE, transaction].map((content) => solana.createSignableMessage(content));
      await fails(signer.signMessages(messages), "invalidArgument");
    }
  });
  assert.deepEqual(exchanges, []);
});

test("other Solana messages are signed, also binary ones that contain the key", async () => {
  const signer = await toSolanaSigner(ed25519, { path });
  const key = await solana.getPublicKeyFromAddress(signer.address);
  const keyBytes = solana.getAddressEncoder().encode(signer.address);
  for (const content of [
    `¡Hola, ${signer.address}!`,
    "a".repeat(20_000),
    new Uint8Array(32).fill(0x80),
    Uint8Array.of(...keyBytes, ...MESSAGE),
    Uint8Array.of(...Buffer.from("link"), ...keyBytes, ...MESSAGE),
    Uint8Array.of(0xff, ...Buffer.from("solana offchain"), 1, 1, ...keyBytes, ...MESSAGE),
  ]) {
    const message = solana.createSignableMessage(content);
    const [signatures] = await signer.signMessages([message]);
    assert.ok(await solana.verifySignature(key, signatures?.[signer.address] ?? assert.fail(), message.content));
  }
});

test("Taproot signatures verify under btc-signer's output keys", async () => {
  const internal = (await taproot.publicKey({ path })).slice(-32);
  const [plain, tree] = [
    bitcoin.p2tr(internal),
    bitcoin.p2tr(internal, { script: bitcoin.p2tr_pk(schnorr.keygen().publicKey).script }),
  ];
  const [preimage, merkleRoot] = [Uint8Array.of(0, ...MESSAGE), tree.tapMerkleRoot];
  assert.equal(await taproot.address("bitcoin", { path }), plain.address);
  assert.deepEqual(await taproot.taprootOutputKey({ path, merkleRoot }), tree.tweakedPubkey);
  const [first, second, third] = await taproot.sign([
    { scheme: "taprootKeyPath", path, preimage },
    { scheme: "taprootKeyPath", path, preimage, merkleRoot },
    { scheme: "taprootScriptPath", path, preimage },
  ]);
  const sighash = schnorr.utils.taggedHash("TapSighash", preimage);
  assert.ok(schnorr.verify(first.bytes, sighash, plain.tweakedPubkey));
  assert.ok(schnorr.verify(second.bytes, sighash, tree.tweakedPubkey));
  assert.ok(schnorr.verify(third.bytes, sighash, internal));
});

test("SegWit addresses and signatures are Bitcoin's", async () => {
  const key = await ecdsa.publicKey();
  assert.equal(await ecdsa.address("bitcoin"), bitcoin.p2wpkh(key).address);
  assert.equal(
    await ecdsa.address("bitcoin", { network: "testnet" }),
    bitcoin.p2wpkh(key, bitcoin.TEST_NETWORK).address,
  );
  const [{ bytes }] = await ecdsa.sign([{ scheme: "ecdsaDoubleSha256", preimage: MESSAGE }]);
  assert.ok(secp256k1.verify(bytes, sha256(sha256(MESSAGE)), key, { prehash: false, lowS: true }));
});

test("a Tron address is TronWeb's", async () => {
  const { encodeAddress } = await import(new URL("addresses.js", import.meta.resolve("quorate-wallet")).href);
  const vector = JSON.parse(readFileSync("../../tests/vectors/tron/transactions.json", "utf8"));
  assert.equal(encodeAddress("ecdsa", Buffer.from(vector.public_key, "hex"), "tron", {}), vector.address);
});

test("did-jwt-vc verifies a credential", async () => {
  const jwt = await issueCredential(ed25519, "did:example:holder", { memberOf: "Chess club" });
  const { issuer, verifiableCredential } = await verifyCredential(jwt, new Resolver(getResolver()));
  assert.equal(issuer, await ed25519.address("did:key"));
  assert.deepEqual(verifiableCredential.credentialSubject, { id: "did:example:holder", memberOf: "Chess club" });
});

test("ECDSA takes three requests, two on an open channel, and one when prepared", async () => {
  const requests = async (): Promise<number> => (await intercept(() => assertSigns(ecdsa))).length;
  await ecdsa.disconnect();
  assert.deepEqual([await requests(), await requests(), await ecdsa.prepare().then(requests)], [3, 2, 1]);
  const batch = Array.from(
    { length: 16 },
    () => ({ scheme: "ecdsaSha256", preimage: new Uint8Array(16_384) }) as const,
  );
  assert.equal((await intercept(() => ecdsa.sign(batch))).length, 2);
});

test("invalid arguments are refused, and the wallet still signs", async () => {
  const item = { scheme: "ecdsaSha256", preimage: MESSAGE };
  const changes = [
    { scheme: "ed25519" },
    { scheme: "rsa" },
    { path: "m/44'" },
    { path: 7 },
    { preimage: "text" },
    { preimage: new Uint8Array(32) },
    { preimage: new Uint8Array(3e6) },
    { merkleRoot: new Uint8Array(32) },
  ];
  for (const items of [undefined, [], [null], Array(17).fill(item), ...changes.map((it) => [{ ...item, ...it }])]) {
    await fails(ecdsa.sign(items as never), "invalidArgument");
  }
  for (const count of [-1, 1.5, 17]) await fails(ecdsa.prepare(count), "invalidArgument");
  await fails(ecdsa.address("solana"), "invalidArgument");
  await fails(ecdsa.address("bitcoin", { network: "main" as never }), "invalidArgument");
  await fails(ecdsa.restore("x".repeat(1e7), []), "invalidArgument");
  await fails(ecdsa.confirmRehearsal([() => {}] as never), "invalidArgument");
  await assertSigns(ecdsa);
});
