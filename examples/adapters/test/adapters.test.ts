// Each chain's SDK derives the address, builds a transaction, and verifies what a cluster signed after an approval.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { coins, decodeSignature, encodeSecp256k1Pubkey, pubkeyToAddress } from "@cosmjs/amino";
import { Secp256k1, Secp256k1Signature, sha256 } from "@cosmjs/crypto";
import { encodePubkey, makeAuthInfoBytes, makeSignBytes, makeSignDoc, Registry } from "@cosmjs/proto-signing";
import { messageWithIntent } from "@mysten/sui/cryptography";
import { Transaction as SuiTransaction } from "@mysten/sui/transactions";
import { normalizeSuiAddress, toBase58 } from "@mysten/sui/utils";
import { verifyTransactionSignature } from "@mysten/sui/verify";
import { blake2b } from "@noble/hashes/blake2.js";
import { Account, Asset, Keypair, Networks, Operation, TransactionBuilder } from "@stellar/stellar-sdk";
import { AskError, type Client, type OpaqueOptions, signOpaque } from "quorate-client";
import { decode, deriveAddress, encode, encodeForSigning, hashes, type Payment, verifySignature, Wallet } from "xrpl";
import { verifyReceipt } from "../../../clients/typescript/dist/receipt-page/receipt.js";
import { cosmosSigner } from "../cosmos.ts";
import { stellarSigner } from "../stellar.ts";
import { suiSigner } from "../sui.ts";
import { xrpSigner } from "../xrp.ts";
import { approve, receiptOf, startCluster, stopCluster } from "./cluster.ts";

const note = 'Invoice 7, "Prüfung"';

let client: Client;
before(async () => {
  client = await startCluster();
});
after(stopCluster);

/** Calls `sign` before and after an approval of `message`, and once more. All calls must share one request. */
async function signApproved<T>(
  message: Uint8Array,
  sign: (options: OpaqueOptions) => Promise<T>,
): Promise<{ signed: T; request: string }> {
  const requests = new Set<string>();
  const options: OpaqueOptions = { note, onStatus: ({ id }) => requests.add(id) };
  await assert.rejects(sign({ ...options, patienceMs: 0 }), AskError);
  const [request = assert.fail("no request was submitted")] = requests;

  await assert.rejects(approve(request, message.subarray(1)), /"check-failed"/);
  await approve(request, message);

  const signed = await sign(options);
  assert.deepEqual(await sign(options), signed);
  assert.deepEqual([...requests], [request]);
  return { signed, request };
}

test("Cosmos: CosmJS verifies a signed payment", async () => {
  const reader = await cosmosSigner(client, "cosmos", "osmo");
  const [{ address, pubkey } = assert.fail("the signer has no account")] = await reader.getAccounts();
  const key = encodeSecp256k1Pubkey(pubkey);
  assert.equal(address, pubkeyToAddress(key, "osmo"));

  const send = { fromAddress: address, toAddress: address, amount: coins(25, "uosmo") };
  const body = new Registry().encodeTxBody({ messages: [{ typeUrl: "/cosmos.bank.v1beta1.MsgSend", value: send }] });
  const signers = [{ pubkey: encodePubkey(key), sequence: 3 }];
  const authInfo = makeAuthInfoBytes(signers, coins(500, "uosmo"), 200_000, undefined, undefined);
  const signDoc = makeSignDoc(body, authInfo, "osmo-test-5", 12);
  const { signed } = await signApproved(makeSignBytes(signDoc), async (options) =>
    (await cosmosSigner(client, "cosmos", "osmo", options)).signDirect(address, signDoc),
  );

  const decoded = decodeSignature(signed.signature);
  const signature = Secp256k1Signature.fromFixedLength(decoded.signature);
  assert.deepEqual(decoded.pubkey, pubkey);
  assert.ok(Secp256k1.verifySignature(signature, sha256(makeSignBytes(signed.signed)), pubkey));
  await assert.rejects(reader.signDirect(pubkeyToAddress(key, "cosmos"), signDoc), /cannot sign for cosmos1/);
});

test("XRP: xrpl.js verifies a signed payment", async () => {
  const reader = await xrpSigner(client, "xrp");
  const payment: Payment = {
    TransactionType: "Payment",
    Account: reader.address,
    Destination: Wallet.generate().address,
    Amount: "25000000",
    Fee: "12",
    Sequence: 3,
  };
  const blob = encode({ ...payment, SigningPubKey: reader.publicKey });
  const message = Buffer.from(encodeForSigning(decode(blob) as Payment), "hex");
  const { signed } = await signApproved(message, async (options) =>
    (await xrpSigner(client, "xrp", options)).sign(payment),
  );

  const { SigningPubKey, TxnSignature, ...fields } = decode(signed.tx_blob);
  assert.ok(verifySignature(signed.tx_blob));
  assert.equal(deriveAddress(String(SigningPubKey)), payment.Account);
  assert.deepEqual(fields, payment);
  assert.equal(signed.hash, hashes.hashSignedTx(signed.tx_blob));
  await assert.rejects(reader.sign({ ...payment, TxnSignature: String(TxnSignature) }), /already signed/);
});

test("Stellar: the SDK verifies a signed payment", async () => {
  const networkPassphrase = Networks.TESTNET;
  const reader = await stellarSigner(client, "stellar", networkPassphrase);
  const xdr = new TransactionBuilder(new Account(reader.publicKey, "3"), { fee: "100", networkPassphrase })
    .addOperation(Operation.payment({ destination: Keypair.random().publicKey(), asset: Asset.native(), amount: "25" }))
    .setTimeout(3_600)
    .build()
    .toXdr();
  const hash = TransactionBuilder.fromXdr(xdr, networkPassphrase).hash();
  const { signed } = await signApproved(hash, async (options) =>
    (await stellarSigner(client, "stellar", networkPassphrase, options)).signTransaction(xdr, { networkPassphrase }),
  );

  const transaction = TransactionBuilder.fromXdr(signed.signedTxXdr, networkPassphrase);
  const [signature = assert.fail("the transaction has no signature")] = transaction.signatures;
  assert.deepEqual(transaction.hash(), hash);
  assert.ok(Keypair.fromPublicKey(reader.publicKey).verify(hash, signature.signature.toBytes()));
  for (const asked of [{ networkPassphrase: Networks.PUBLIC }, { address: Keypair.random().publicKey() }]) {
    await assert.rejects(reader.signTransaction(xdr, asked), /cannot sign for/);
  }
  await assert.rejects(reader.signTransaction(xdr, { submit: true }), /cannot submit/);
});

test("Sui: the SDK verifies a signed payment", async () => {
  const address = (await suiSigner(client, "sui")).toSuiAddress();
  const transaction = new SuiTransaction();
  transaction.setSender(address);
  transaction.setGasPrice(1_000);
  transaction.setGasBudget(5_000_000);
  transaction.setGasPayment([
    { objectId: normalizeSuiAddress("0x7"), version: 3, digest: toBase58(sha256(new Uint8Array())) },
  ]);
  transaction.transferObjects([transaction.splitCoins(transaction.gas, [25])], normalizeSuiAddress("0x8"));
  const bytes = await transaction.build();
  const hash = blake2b(messageWithIntent("TransactionData", bytes), { dkLen: 32 });
  const { signed } = await signApproved(hash, async (options) =>
    transaction.sign({ signer: await suiSigner(client, "sui", options) }),
  );

  const key = await verifyTransactionSignature(bytes, signed.signature);
  assert.equal(key.toSuiAddress(), address);
});

test("each adapter refuses a wallet of the other scheme", async () => {
  await assert.rejects(cosmosSigner(client, "xrp", "cosmos"), /use one on opaque:ecdsa/);
  await assert.rejects(xrpSigner(client, "cosmos"), /use one on opaque:ed25519/);
  await assert.rejects(stellarSigner(client, "cosmos", Networks.TESTNET), /use one on opaque:ed25519/);
  await assert.rejects(suiSigner(client, "cosmos"), /use one on opaque:ed25519/);
});

test("the caller's idempotency key refuses a rebuilt message", async () => {
  const sign = (text: string, options: OpaqueOptions) =>
    signOpaque(client, "xrp", Buffer.from(text), { ...options, idempotencyKey: "invoice-7" });
  const { request } = await signApproved(Buffer.from("sequence 3"), (options) => sign("sequence 3", options));
  await assert.rejects(sign("sequence 4", {}), { code: "conflict", request });
});

test("the receipt page verifies the longest message of each scheme, and refuses an altered signature", async () => {
  const message = new Uint8Array(32_768).fill(7);
  for (const wallet of ["cosmos", "sui"]) {
    const { signed, request } = await signApproved(message, (options) => signOpaque(client, wallet, message, options));
    const { receipt, trustAnchor } = await receiptOf(request);
    const verified = await verifyReceipt(receipt, trustAnchor, []);
    assert.ok(verified.isTrusted && verified.isSummaryAttested && verified.areRecipientsChecked);
    assert.equal(verified.unsupportedFormat, undefined);
    assert.equal(verified.intent.note, note);
    assert.deepEqual(
      verified.approvals.map(({ person }) => person),
      ["alice"],
    );
    assert.match(verified.receipt.lines.join("\n"), /^NOT DECODED/m);

    const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString("hex");
    const altered = receipt.replaceAll(hex(signed), hex(signed.with(63, Number(signed[63] === 0))));
    await assert.rejects(verifyReceipt(altered, trustAnchor, []), /signatures: a signature does not verify/);
  }
});
