// The ready server decodes and charges what each adapter sends by default.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { secp256k1 } from "@noble/curves/secp256k1.js";
import { Address, OutScript, p2wpkh, Transaction } from "@scure/btc-signer";
import * as kit from "@solana/kit";
import { sendTransaction } from "@wagmi/core";
import { findWalletError, Wallet } from "quorate-wallet";
import { signBitcoinInputs } from "quorate-wallet/btc-signer";
import { toEip1193Provider } from "quorate-wallet/eip1193";
import { toSolanaSigner } from "quorate-wallet/solana-kit";
import { toViemAccount } from "quorate-wallet/viem";
import * as viem from "viem";
import { spendCoin } from "../examples/bitcoin-payment.js";
import { connectWagmi } from "../examples/wagmi.js";
import { funding } from "./support/bitcoin.js";
import { startChain } from "./support/chain.js";
import { startReadyServer } from "./support/ready-server.js";
import { fails } from "./support/wallets.js";

const newAddress = () => viem.getAddress(viem.bytesToHex(randomBytes(20)));
const [{ chain, node, fund }, token] = [await startChain(), newAddress()];
const ether = { chain: `ethereum:${chain.id}`, asset: "native", amount: viem.parseEther("1") };
const tokens = { chain: ether.chain, asset: `erc20:${token}`, amount: 1_000n };
const sol = { chain: "solana:devnet", asset: "native", amount: 1_000_000_000n };
const bitcoin = { chain: "bitcoin:regtest", asset: "native", amount: 100_000n };
const newAccount = await startReadyServer([ether, tokens, sol, bitcoin]);

test("wagmi's payment is charged with its fee, and one above the limit is declined with the reason", async () => {
  const { wallet, charged } = await newAccount("ecdsa");
  Object.assign(globalThis, { window: new EventTarget() });
  const config = await connectWagmi(wallet, chain, () => true);
  const payment = { to: newAddress(), value: viem.parseEther("0.6") };
  await fund((await wallet.address("ethereum")) as viem.Address);

  const { gas, maxFeePerGas = 0n } = await node.getTransaction({ hash: await sendTransaction(config, payment) });
  assert.equal(await charged(ether), payment.value + gas * maxFeePerGas);

  for (const [request, code] of [
    [payment, "limitExceeded"],
    [{ to: payment.to, data: "0x12345678" }, "declined"],
  ] as const) {
    const error: viem.BaseError = await sendTransaction(config, request).then(assert.fail, (it) => it);
    assert.deepEqual([findWalletError(error)?.code, error.details], [code, findWalletError(error)?.message]);
  }
  assert.equal(await node.getBalance({ address: payment.to }), payment.value);
});

test("a token transfer and permits are charged, from the account and from the provider", async () => {
  const { wallet, charged } = await newAccount("ecdsa");
  const account = await toViemAccount(wallet, { path: "m/3" });
  const data = viem.encodeFunctionData({ abi: viem.erc20Abi, functionName: "transfer", args: [newAddress(), 100n] });
  await account.signTransaction({ chainId: chain.id, to: token, data, gas: 60_000n, maxFeePerGas: 10n });
  assert.deepEqual([await charged(tokens), await charged(ether)], [100n, 600_000n]);

  // EIP-2612.
  const fields = viem.parseAbiParameters(
    "address owner, address spender, uint256 value, uint256 nonce, uint256 deadline",
  );
  const permit = (value: bigint) => ({
    domain: { name: "Token", version: "1", chainId: chain.id, verifyingContract: token },
    types: { Permit: fields },
    primaryType: "Permit" as const,
    message: { owner: account.address, spender: newAddress(), value, nonce: 0n, deadline: 2_000_000_000n, unsigned: 1 },
  });
  await account.signTypedData(permit(200n));
  const provider = await toEip1193Provider(wallet, { chains: [chain], confirm: () => true, path: "m/3" });
  const client = viem.createWalletClient({ account: account.address, transport: viem.custom(provider) });
  await client.requestAddresses();
  await client.signTypedData(permit(300n));
  assert.equal(await charged(tokens), 600n);
  await fails(account.signTypedData(permit(401n)), "limitExceeded");
});

test("a transfer of Solana Kit is charged with its fee", async () => {
  const { wallet, charged } = await newAccount("ed25519");
  const signer = await toSolanaSigner(wallet);
  const random = () => kit.getBase58Decoder().decode(randomBytes(32));
  const [TRANSFER, SIGNATURE_FEE] = [2, 5_000n];
  const instruction = {
    programAddress: kit.address("11111111111111111111111111111111"),
    accounts: [
      { address: signer.address, role: kit.AccountRole.WRITABLE_SIGNER },
      { address: kit.address(random()), role: kit.AccountRole.WRITABLE },
    ],
    data: kit.getTupleEncoder([kit.getU32Encoder(), kit.getU64Encoder()]).encode([TRANSFER, 10_000_000n]),
  };
  const lifetime = { blockhash: kit.blockhash(random()), lastValidBlockHeight: 1n };
  const message = kit.pipe(
    kit.createTransactionMessage({ version: 0 }),
    (it) => kit.setTransactionMessageFeePayerSigner(signer, it),
    (it) => kit.setTransactionMessageLifetimeUsingBlockhash(lifetime, it),
    (it) => kit.appendTransactionMessageInstruction(instruction, it),
  );
  await kit.signTransactionMessageWithSigners(message);
  assert.equal(await charged(sol), 10_000_000n + SIGNATURE_FEE);
});

for (const keyType of ["ecdsa", "taproot"] as const) {
  test(`Bitcoin payments of an ${keyType} wallet are charged with their fees, and without their change`, async () => {
    const { wallet, charged } = await newAccount(keyType);
    const scriptAt = async (path: string) =>
      OutScript.encode(Address().decode(await wallet.address("bitcoin", { path })));
    const recipient = p2wpkh(secp256k1.keygen().publicKey);
    const coin = { transaction: funding(await scriptAt("m"), 10_000n).hex, index: 1 };
    await spendCoin(wallet, coin, recipient.address, 300n);
    assert.equal(await charged(bitcoin), 10_000n);

    const [input, change] = [
      { index: 0, path: "m/0/4" },
      { index: 1, path: "m/1/2" },
    ];
    const witnessUtxo = { script: await scriptAt(input.path), amount: 1_000_000n };
    const previous = funding(witnessUtxo.script, witnessUtxo.amount);
    const transaction = new Transaction();
    transaction.addInput({ txid: previous.id, index: 1, witnessUtxo });
    transaction.addOutput({ script: recipient.script, amount: 20_000n });
    transaction.addOutput({ script: await scriptAt(change.path), amount: 979_500n });
    if (keyType === "ecdsa") {
      await fails(signBitcoinInputs(wallet, transaction, [input], { change: [change] }), "declined");
      transaction.updateInput(0, { nonWitnessUtxo: previous.hex });
    }

    await fails(signBitcoinInputs(wallet, transaction, [input]), "limitExceeded");
    await signBitcoinInputs(wallet, transaction, [input], { change: [change] });
    assert.equal(await charged(bitcoin), 30_500n);
  });
}

test("copies need the operator's consent", async () => {
  const { options } = await newAccount("ed25519");
  await fails((await Wallet.open({ ...options, copySecret: randomBytes(32) })).enableCopy(), "noCopy");
});
