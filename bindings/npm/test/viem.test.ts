// Compares the account with viem's own on generated inputs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import * as fc from "fast-check";
import { findWalletError, type Item, type Wallet } from "quorate-wallet";
import { toViemAccount } from "quorate-wallet/viem";
import * as viem from "viem";
import { generatePrivateKey, privateKeyToAccount } from "viem/accounts";
import { recoverAuthorizationAddress } from "viem/utils";
import { intercept } from "./support/server.js";
import { createWallet } from "./support/wallets.js";

const privateKey = generatePrivateKey();
const reference = privateKeyToAccount(privateKey);

const account = await toViemAccount(await createWallet("ecdsa"), { path: "m/0/7" });

// A wallet's signatures are random. With viem's key and nonces in its place, the results must be equal byte for byte.
const deterministic = await toViemAccount({
  address: async () => reference.address,
  sign: async (items: Item[]) =>
    items.map(({ preimage }) => {
      const digest = viem.keccak256(preimage, "bytes");
      const signed = secp256k1.sign(digest, viem.hexToBytes(privateKey), { prehash: false, format: "recovered" });
      return { bytes: signed.slice(1), recoveryId: signed[0] };
    }),
} as unknown as Wallet);

const hex = (minLength: number, maxLength = minLength) =>
  fc.uint8Array({ minLength, maxLength }).map((it) => viem.bytesToHex(it));
const address = hex(20).map((it) => viem.getAddress(it));
const amount = fc.bigInt(0n, 2n ** 96n);
const chainId = fc.integer({ min: 1, max: 2 ** 31 });
const oldSignature = fc.record({ r: hex(32), s: hex(32), v: fc.constant(28n), yParity: fc.constant(1) });
const authorization = fc.record({ address, chainId: fc.oneof(fc.constant(0), chainId), nonce: fc.nat() });
const accessList = fc.array(fc.record({ address, storageKeys: fc.array(hex(32), { maxLength: 2 }) }), { maxLength: 2 });

function merged(...parts: fc.Arbitrary<object>[]): fc.Arbitrary<object> {
  return fc.tuple(...parts).map((values) => Object.assign({}, ...values));
}

function optional(fields: Record<string, fc.Arbitrary<unknown>>): fc.Arbitrary<object> {
  return fc.record(fields, { requiredKeys: [] });
}

function ofType(type: string, ...parts: fc.Arbitrary<object>[]): fc.Arbitrary<object> {
  return merged(optional({ type: fc.constant(type) }), ...parts);
}

// Neither account checks the KZG values, so constants stand in for them.
const kzg = {
  blobToKzgCommitment: () => new Uint8Array(48).fill(1),
  computeBlobKzgProof: () => new Uint8Array(48).fill(2),
};
const blobVersionedHashes = fc.constant(viem.commitmentsToVersionedHashes({ commitments: [`0x${"01".repeat(48)}`] }));
const sidecars = fc.tuple(fc.record({ blob: hex(64), commitment: hex(48), proof: hex(48) }));
const blobs = fc.oneof(
  fc.record({ blobs: fc.tuple(hex(64)), kzg: fc.constant(kzg) }),
  fc.record({ blobVersionedHashes, sidecars }, { requiredKeys: ["blobVersionedHashes"] }),
);
const dynamicFees = merged(fc.record({ chainId, maxFeePerGas: amount }), optional({ accessList }));
const transactions = merged(
  optional({ nonce: fc.nat(), gas: amount, value: amount, to: address, data: hex(0, 200) }),
  fc.oneof(fc.constant({}), oldSignature),
  fc.oneof(
    ofType("legacy", fc.record({ gasPrice: amount }), optional({ chainId })),
    ofType("eip2930", fc.record({ chainId, gasPrice: amount, accessList })),
    ofType("eip1559", dynamicFees, optional({ maxPriorityFeePerGas: fc.constant(0n) })),
    ofType("eip4844", dynamicFees, blobs, fc.record({ to: address, maxFeePerBlobGas: amount })),
    ofType(
      "eip7702",
      dynamicFees,
      fc.record({ to: address, authorizationList: fc.tuple(merged(authorization, oldSignature)) }),
    ),
  ),
) as fc.Arbitrary<viem.TransactionSerializable>;

const text = fc.string({ unit: "grapheme" });
const bytes = fc.oneof(
  hex(0, 64),
  fc.uint8Array(),
  fc.uint8Array().map((it) => Buffer.from(it)),
);
const messages = fc.record({ message: fc.oneof(text, fc.record({ raw: bytes })) });
const typedData = fc.record({
  domain: optional({ name: text, version: text, chainId, verifyingContract: address, salt: hex(32) }),
  types: fc.constant({
    Order: [
      { name: "lines", type: "Line[]" },
      { name: "memo", type: "bytes" },
      { name: "payee", type: "address" },
    ],
    Line: [
      { name: "label", type: "string" },
      { name: "amount", type: "int128" },
    ],
  }),
  primaryType: fc.constantFrom("Order", "Order", "EIP712Domain"),
  message: fc.record({
    lines: fc.array(fc.record({ label: text, amount: fc.bigInt(-(2n ** 127n), 2n ** 127n - 1n) }), { maxLength: 3 }),
    memo: bytes,
    payee: address,
  }),
}) as fc.Arbitrary<viem.TypedDataDefinition>;

function compare<Input, Signed>(
  name: string,
  inputs: fc.Arbitrary<Input>,
  sign: (signer: viem.LocalAccount, input: Input) => Promise<Signed> | undefined,
  recover: (signed: Signed, input: Input) => Promise<viem.Address>,
): void {
  test(`${name} are signed as viem signs them`, async () => {
    const isEqual = async (input: Input) =>
      assert.deepEqual(await sign(deterministic, input), await sign(reference, input));
    await fc.assert(fc.asyncProperty(inputs, isEqual), { numRuns: 200 });

    const isWallets = async (input: Input) =>
      assert.equal(await recover((await sign(account, input)) ?? assert.fail(), input), account.address);
    await fc.assert(fc.asyncProperty(inputs, isWallets), { numRuns: 5 });
  });
}

compare(
  "transactions",
  transactions,
  (signer, transaction) => signer.signTransaction(transaction),
  (signed) => viem.recoverTransactionAddress({ serializedTransaction: signed as viem.TransactionSerialized }),
);
compare(
  "messages",
  messages,
  (signer, message) => signer.signMessage(message),
  (signature, message) => viem.recoverMessageAddress({ ...message, signature }),
);
compare(
  "typed data",
  typedData,
  (signer, data) => signer.signTypedData(data),
  (signature, data) => viem.recoverTypedDataAddress({ ...data, signature }),
);
compare(
  "EIP-7702 authorisations",
  authorization,
  (signer, request) => signer.signAuthorization?.(request),
  (signed) => recoverAuthorizationAddress({ authorization: signed }),
);

test("the server gets the bytes of typed data in hexadecimal", async () => {
  const types = { Note: [{ name: "memo", type: "bytes" }] };
  for (const memo of [Uint8Array.of(1, 2), Buffer.of(1, 2)]) {
    const exchanges = await intercept(() => account.signTypedData({ types, primaryType: "Note", message: { memo } }));
    assert.ok(exchanges.some((it) => it.request.includes('"message":{"memo":"0x0102"}')));
  }
});

test("the server gets no field of typed data that the signature does not cover", async () => {
  const types = { Order: [{ name: "lines", type: "Line[][1]" }], Line: [{ name: "amount", type: "uint8" }] };
  const message = { lines: [[{ amount: 1, note: "unsigned" }]], signature: "unsigned" };
  const data = { types, primaryType: "Order", message } as viem.TypedDataDefinition;
  assert.equal(await deterministic.signTypedData(data), await reference.signTypedData(data));
  const exchanges = await intercept(() => account.signTypedData(data));
  assert.ok(exchanges.some((it) => it.request.includes('"message":{"lines":[[{"amount":1}]]}')));
});

test("findWalletError finds the error that sendTransaction wraps", async () => {
  const client = viem.createWalletClient({ account, transport: viem.custom({ request: async () => "0x1" }) });
  const payment = { chain: null, chainId: 1, to: account.address, nonce: 0, gas: 21_000n, gasPrice: 1n };
  await intercept(
    () => assert.rejects(client.sendTransaction(payment), (error) => findWalletError(error)?.code === "frozen"),
    (it) => Object.assign(it, { status: 423 }),
  );

  const cyclic = new Error();
  cyclic.cause = cyclic;
  assert.equal(findWalletError(cyclic), undefined);
});
