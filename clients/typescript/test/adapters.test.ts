// The adapters with viem, ethers and @solana/kit, against a demo with a chain.

import assert from "node:assert/strict";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { describe, test } from "node:test";
import * as kit from "@solana/kit";
import * as ethers from "ethers";
import * as viem from "viem";
import { QuorateSigner } from "../src/adapters/ethers.js";
import { quorateLateBlockhashSigner, quorateSigner } from "../src/adapters/solana-kit.js";
import { quorateAccount } from "../src/adapters/viem.js";
import { AskError, type Client, FixError } from "../src/index.js";
import { WALLETS } from "../src/wallets.js";
import { connect, demo, NEEDS_CHAIN } from "./demo.js";

const DOMAIN = { name: "Shop", chainId: 31337, verifyingContract: `0x${"11".repeat(20)}` } as const;
const TYPES = { Order: [{ name: "amount", type: "uint256" }] };

/** Funds a new deposit address, whose nonces no other test or relayer uses. */
async function fundedSender(client: Client) {
  const selector = `${demo("deposit_wallet")}/${randomInt(50_000, 100_000)}`;
  const node = viem.createTestClient({ mode: "anvil", transport: viem.http(demo("rpc_url")) });
  // It is beyond the watched range, which must not prevent signing.
  const address = viem.getAddress((await client[WALLETS].pinned(selector)).address);
  await node.setBalance({ address, value: viem.parseEther("1") });
  const to = viem.getAddress((await client.wallet(demo("ethereum_wallet"))).address);
  return { selector, address, to, value: BigInt(randomInt(1, 2 ** 40)) };
}

/** The demo has no rule for typed data, so this compares the hash of what was submitted. */
function hasTypedData(error: unknown): boolean {
  assert.ok(error instanceof FixError && error.status, `${error}`);
  const submitted = JSON.parse(Buffer.from(error.status.intent.raw_tx, "hex").toString());
  const { EIP712Domain: _, ...types } = submitted.types;
  const { hash } = ethers.TypedDataEncoder;
  assert.equal(hash(submitted.domain, types, submitted.message), hash(DOMAIN, TYPES, { amount: 2n ** 200n }));
  assert.match(error.message, /rule/);
  return true;
}

describe("adapters", { ...NEEDS_CHAIN, concurrency: true }, () => {
  test("viem pays and signs", async () => {
    const client = await connect();
    const { selector, address, to, value } = await fundedSender(client);
    const transport = viem.http(demo("rpc_url"));
    const wallet = viem.createWalletClient({ account: await quorateAccount(client, selector), transport });
    const chain = viem.createPublicClient({ transport, pollingInterval: 100 });
    for (const type of ["eip1559", "legacy"] as const) {
      const hash = await wallet.sendTransaction({ chain: null, to, value, type });
      const receipt = await chain.waitForTransactionReceipt({ hash });
      assert.deepEqual([receipt.status, receipt.from, receipt.type], ["success", address.toLowerCase(), type]);
    }
    const hot = await quorateAccount(client, demo("ethereum_wallet"));
    const message = `Prüfung ${randomUUID()}`;
    assert.equal(await viem.recoverMessageAddress({ message, signature: await hot.signMessage({ message }) }), to);
    const typed = { domain: DOMAIN, types: TYPES, primaryType: "Order", message: { amount: 2n ** 200n } } as const;
    await assert.rejects(hot.signTypedData(typed), hasTypedData);
    await assert.rejects(quorateAccount(client, demo("solana_wallet")), { field: "wallet" });
  });

  test("ethers pays and signs", async (t) => {
    const client = await connect();
    const { selector, address, to, value } = await fundedSender(client);
    const provider = new ethers.JsonRpcProvider(demo("rpc_url"), undefined, { pollingInterval: 100 });
    t.after(() => provider.destroy());
    const signer = new QuorateSigner(client, selector).connect(provider);
    const receipt = await (await signer.sendTransaction({ to, value })).wait();
    assert.deepEqual([receipt?.status, receipt?.from], [1, address]);
    await assert.rejects(signer.signTransaction({ from: to, to }), { field: "from" });
    const hot = new QuorateSigner(client, demo("ethereum_wallet"));
    const message = `Prüfung ${randomUUID()}`;
    assert.equal(ethers.verifyMessage(message, await hot.signMessage(message)), to);
    await assert.rejects(hot.signTypedData(DOMAIN, TYPES, { amount: 2n ** 200n }), hasTypedData);
  });

  test("a repeated call joins its request, unless that has ended unsigned", async () => {
    const client = await connect();
    const signer = new QuorateSigner(client, demo("ethereum_wallet"), null, { patienceMs: 0 });
    const fees = { gasLimit: 21_000, maxFeePerGas: 10n ** 9n, nonce: randomInt(2 ** 31, 2 ** 32), chainId: 31337 };
    const request = async () => {
      const call = signer.signTransaction({ ...fees, to: demo("ethereum_to"), value: ethers.parseEther("1.5") });
      const error = await call.catch((cause) => cause);
      assert.ok(error instanceof AskError && error.request, `${error}`);
      return error.request;
    };
    const first = await request();
    assert.equal(await request(), first);
    await client.cancel(first);
    const second = await request();
    assert.notEqual(second, first);
    await client.cancel(second);
  });

  test("@solana/kit signs with a fixed and with a late blockhash", async () => {
    const client = await connect();
    const lifetime = () => ({
      blockhash: kit.blockhash(kit.getBase58Decoder().decode(randomBytes(32))),
      lastValidBlockHeight: 7n,
    });
    const sign = async (signer: kit.TransactionSigner, lamports: number) => {
      const data = Buffer.from("020000000000000000000000", "hex");
      data.writeUInt32LE(lamports, 4);
      const accounts = [
        { address: signer.address, role: kit.AccountRole.WRITABLE_SIGNER },
        { address: kit.address(demo("solana_to")), role: kit.AccountRole.WRITABLE },
      ];
      const transfer = { programAddress: kit.address("1".repeat(32)), accounts, data };
      const message = kit.pipe(
        kit.createTransactionMessage({ version: 0 }),
        (it) => kit.setTransactionMessageFeePayerSigner(signer, it),
        (it) => kit.setTransactionMessageLifetimeUsingBlockhash(lifetime(), it),
        (it) => kit.appendTransactionMessageInstruction(transfer, it),
      );
      const signed = await kit.signTransactionMessageWithSigners(message);
      const [key, signature] = [await kit.getPublicKeyFromAddress(signer.address), signed.signatures[signer.address]];
      assert.ok(signature && (await kit.verifySignature(key, signature, signed.messageBytes)));
      return signed;
    };
    await sign(await quorateSigner(client, demo("solana_wallet")), 1_000);
    const [latest, lamports] = [lifetime(), randomInt(1_000, 10_000_000)];
    const late = await quorateLateBlockhashSigner(client, demo("solana_wallet"), async () => latest);
    const signed = await sign(late, lamports);
    assert.deepEqual(signed.lifetimeConstraint, latest);
    assert.deepEqual((await sign(late, lamports)).signatures, signed.signatures);

    // Only the coordinator says that a request ended unsigned, so a repetition must not get another blockhash.
    const noBlockhash = () => Promise.reject(new Error("offline"));
    const offline = await quorateLateBlockhashSigner(client, demo("solana_wallet"), noBlockhash, { patienceMs: 0 });
    const request = await sign(offline, lamports + 1).catch((error) => error.request);
    await client.cancel(request);
    await assert.rejects(sign(late, lamports + 1), { code: "ended", request });
  });
});
