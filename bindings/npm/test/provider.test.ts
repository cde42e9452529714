// The EIP-1193 provider, with wagmi, viem and anvil.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import * as wagmi from "@wagmi/core";
import { findWalletError } from "quorate-wallet";
import {
  announceProvider,
  type ConfirmationRequest,
  type ProviderOptions,
  toEip1193Provider,
} from "quorate-wallet/eip1193";
import * as viem from "viem";
import { generatePrivateKey, privateKeyToAccount } from "viem/accounts";
import { type RpcFault, startChain } from "./support/chain.js";
import { intercept } from "./support/server.js";
import { createWallet, fails } from "./support/wallets.js";

const [first, second] = await Promise.all([startChain(), startChain(31_338)]);
const { node, failing } = first;
const chains = [first.chain, second.chain] as const;
const wallet = await createWallet("ecdsa");
const info = { name: "Test", icon: "data:image/png;base64,", rdns: "com.example.wallet" };
const SEND = "eth_sendRawTransaction";
const gatewayError = { error: { code: -32603, message: "upstream timed out" } };
const typedData = {
  domain: { name: "Shop", chainId: first.chain.id },
  types: { Order: [{ name: "amount", type: "uint256" }] },
  primaryType: "Order",
  message: { amount: 2n ** 70n },
} as const;

// EIP-6963 needs only the events of a window.
Object.assign(globalThis, { window: new EventTarget() });

let accounts = 0;

/** Returns a provider for a new account with funds, and a new recipient. */
async function setUp(options: Partial<ProviderOptions> = {}) {
  const [path, asked] = [`m/${accounts++}`, [] as ConfirmationRequest[]];
  const confirm = (request: ConfirmationRequest) => asked.push(request) > 0;
  const provider = await toEip1193Provider(wallet, { chains, confirm, isConnected: true, path, ...options });
  const from = (await wallet.address("ethereum", { path })) as viem.Address;
  const to = viem.getAddress(viem.bytesToHex(randomBytes(20)));
  await Promise.all([first.fund(from), second.fund(from)]);

  const call = (method: string, ...params: unknown[]) =>
    provider.request({ method, params } as never) as Promise<never>;
  return {
    provider,
    asked,
    from,
    to,
    call,
    pay: (fields = {}): Promise<viem.Hex> => call("eth_sendTransaction", { from, to, value: "0x1", ...fields }),
    async received(): Promise<bigint> {
      await node.mine({ blocks: 1 });
      return node.getBalance({ address: to });
    },
  };
}

async function connectWagmi(t: TestContext, provider: viem.EIP1193Provider): Promise<wagmi.Config> {
  t.after(announceProvider(provider, info));
  const transports = Object.fromEntries(chains.map((it) => [it.id, viem.http()]));
  const config = wagmi.createConfig({ chains, transports, storage: null, pollingInterval: 50 });
  await wagmi.connect(config, { connector: config.connectors.find((it) => it.id === info.rdns) ?? assert.fail() });
  return config;
}

function rejects(call: Promise<unknown>, code: number, message = /./): Promise<void> {
  return assert.rejects(call, { name: "ProviderRpcError", code, message });
}

/** Moves the clock past the time in which the RPC must count a transaction. */
function skipTime(t: TestContext, durationMs = 31_000): void {
  const now = Date.now;
  t.mock.method(Date, "now", () => now() + durationMs);
}

const deliveredButRefused: RpcFault = async ({ forward }) => (await forward()) && gatewayError;

test("wagmi discovers the wallet, connects, signs, pays on two chains and disconnects", async (t) => {
  const { provider, asked, from: address, to, call } = await setUp({ isConnected: false });
  const config = await connectWagmi(t, provider);
  assert.equal(wagmi.getConnection(config).address, address);

  const message = "Grüße";
  assert.ok(await viem.verifyMessage({ address, message, signature: await wagmi.signMessage(config, { message }) }));
  const signature = await wagmi.signTypedData(config, typedData);
  assert.ok(await viem.verifyTypedData({ ...typedData, address, signature }));

  for (const { chain, node } of [first, second]) {
    await wagmi.switchChain(config, { chainId: chain.id });
    const hash = await wagmi.sendTransaction(config, { to, value: BigInt(chain.id) });
    assert.equal((await wagmi.waitForTransactionReceipt(config, { hash })).status, "success");
    assert.equal(await node.getBalance({ address: to }), BigInt(chain.id));
    assert.equal(await call("eth_getBalance", to, "latest"), viem.numberToHex(chain.id));

    const [shown, sent] = [asked.at(-1), await node.getTransaction({ hash })];
    assert.ok(shown?.type === "transaction" && shown.chain.id === chain.id);
    for (const name of ["value", "gas", "maxFeePerGas", "chainId"] as const)
      assert.equal(shown.transaction[name], sent[name]);
  }
  const types = asked.map((it) => (it.type === "message" ? it.text : it.type));
  assert.deepEqual(types, ["connect", message, "typedData", "transaction", "transaction"]);

  await wagmi.disconnect(config);
  assert.deepEqual(await call("eth_accounts"), []);
});

test("the announcement follows EIP-6963", async () => {
  const { provider } = await setUp();
  const details: { info: typeof info & { uuid: string }; provider: unknown }[] = [];
  window.addEventListener("eip6963:announceProvider", (event) => details.push((event as CustomEvent).detail));
  const stop = announceProvider(provider, info);
  window.dispatchEvent(new Event("eip6963:requestProvider"));
  stop();
  window.dispatchEvent(new Event("eip6963:requestProvider"));

  const [detail = assert.fail()] = details;
  assert.deepEqual(details, [detail, detail]);
  assert.ok(detail.provider === provider && Object.isFrozen(detail));
  assert.match(detail.info.uuid, /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
  for (const change of [{ name: "" }, { icon: "https://example.com/icon.png" }, { rdns: "a b" }, { rdns: "com..a" }])
    assert.throws(() => announceProvider(provider, { ...info, ...change }), { code: "invalidArgument" });
});

test("a provider needs chains, a confirmation and an ECDSA wallet", async () => {
  await fails(toEip1193Provider(wallet, { chains: [], confirm: () => true }), "invalidArgument");
  await fails(toEip1193Provider(wallet, { chains } as never), "invalidArgument");
  await fails(toEip1193Provider(await createWallet("ed25519"), { chains, confirm: () => true }), "invalidArgument");
});

test("nothing is shown or signed without the user's consent", async () => {
  let answer: () => unknown = () => false;
  const { provider, from, call, pay } = await setUp({ isConnected: false, confirm: () => answer() as boolean });
  const signatures = [
    pay,
    () => call("personal_sign", "0x00", from),
    () => call("eth_signTypedData_v4", from, viem.stringify(typedData)),
  ];

  const exchanges = await intercept(async () => {
    await rejects(call("eth_requestAccounts"), 4001);
    assert.deepEqual(await call("eth_accounts"), []);
    for (const sign of signatures) {
      await rejects(sign(), 4100);
      answer = () => true;
      assert.deepEqual(await call("eth_requestAccounts"), [from]);
      answer = () => "yes";
      await rejects(sign(), 4001);
      answer = () => provider.disconnect() ?? true;
      await rejects(sign(), 4100);
    }
  });
  assert.equal(exchanges.length, 0);
});

test("events follow EIP-1193", async () => {
  const events: unknown[] = [];
  const provider = await toEip1193Provider(wallet, { chains, confirm: () => true });
  const record = (value: unknown) => events.push(value instanceof Error ? Reflect.get(value, "code") : value);
  for (const name of ["connect", "disconnect", "chainChanged", "accountsChanged"] as const) provider.on(name, record);
  const switchTo = (chainId: string) =>
    provider.request({ method: "wallet_switchEthereumChain", params: [{ chainId }] });
  const read = () => provider.request({ method: "eth_blockNumber" });
  while (events.length === 0) await sleep(10);

  const [accounts] = await Promise.all([1, 2].map(() => provider.request({ method: "eth_requestAccounts" })));
  const offline = () => undefined;
  await failing(undefined, offline, () => rejects(read(), 4901));
  for (const _ of [1, 2]) assert.equal(await switchTo("0x7a6a"), null);
  await rejects(switchTo("0x1"), 4902);
  await second.failing(undefined, offline, () => rejects(read(), 4900));
  await read();
  provider.disconnect();
  provider.removeListener("chainChanged", record);
  await switchTo("0x7a69");
  assert.deepEqual(events, [{ chainId: "0x7a69" }, accounts, "0x7a6a", 1013, { chainId: "0x7a6a" }, []]);
});

test("other methods reach neither the user nor the RPC", async () => {
  const { call, from, asked } = await setUp();
  const methods: string[] = [];
  const record: RpcFault = ({ method, forward }) => forward().finally(() => methods.push(method));
  const unsupported = ["eth_sign", "eth_signTransaction", "eth_signTypedData", "eth_subscribe", "anvil_setBalance"];
  await failing(undefined, record, async () => {
    for (const method of unsupported) await rejects(call(method, from, "0x00"), 4200);
  });
  assert.deepEqual([methods.filter((it) => unsupported.includes(it)), asked], [[], []]);
});

test("invalid requests are refused before the user is asked", async (t) => {
  const { provider, call, pay, from, to, asked } = await setUp();
  for (const request of [undefined, null, "eth_chainId", { method: 1 }])
    await rejects(provider.request(request as never), -32600);
  for (const fields of [
    { to: "0x1" },
    { to: "" },
    { to: null },
    { value: "10" },
    { value: 10 },
    { value: "0x" },
    { data: "0x1" },
    { data: "0x01", input: "0x02" },
    { data: `0x${"00".repeat(600_000)}` },
    { chainId: "0x1" },
    { nonce: "0x20000000000000" },
    { type: "0x4" },
    { authorizationList: [] },
    { accessList: [{ address: "0x1", storageKeys: [] }] },
  ])
    await rejects(pay(fields), -32602);
  await rejects(pay({ from: to }), 4100);
  await rejects(call("eth_sendTransaction"), -32602);
  await rejects(call("personal_sign", "0x00", to), 4100);
  await rejects(call("personal_sign", 1, from), -32602);
  await rejects(call("wallet_switchEthereumChain", {}), -32602);

  const json = viem.stringify(typedData);
  for (const data of ["{", "null", "{}", json.replace("31337", "1"), json.replace(/"(\d{22})"/, "$1")])
    await rejects(call("eth_signTypedData_v4", from, data), -32602);
  const repeated = { ...typedData, types: { Order: [...typedData.types.Order, ...typedData.types.Order] } };
  await rejects(call("eth_signTypedData_v4", from, viem.stringify(repeated)), -32602, /repeats a field/);
  const nested = (...names: unknown[]) => {
    const types = { Order: names.map((name) => ({ name, type: "Part" })), Part: [] };
    return call("eth_signTypedData_v4", from, viem.stringify({ ...typedData, types, message: { a: {} } }));
  };
  await rejects(nested("a", ["a"]), -32602, /repeats a field/);
  await rejects(nested("constructor", "__proto__"), -32602, /is missing/);
  assert.deepEqual(asked, []);

  const config = await connectWagmi(t, provider);
  await assert.rejects(wagmi.sendTransaction(config, { value: 1n } as never), /needs to, or a contract's code/);
});

test("the forms that other libraries send are signed", async () => {
  const { call, pay, from: address, to, asked, received } = await setUp();
  const domain = { ...typedData.domain, chainId: "0x7a69" };
  const data = JSON.parse(viem.stringify({ ...typedData, domain, message: { ...typedData.message, unsigned: 1 } }));
  const signature = await call("eth_signTypedData_v4", address.toLowerCase(), data);
  assert.deepEqual(asked[0]?.type === "typedData" && asked[0].typedData.message, { amount: data.message.amount });
  assert.ok(await viem.verifyTypedData({ ...typedData, address, signature }));
  for (const [sent, message] of [
    ["hello", "hello"],
    ["0xff00", { raw: "0xff00" }],
  ] as const)
    assert.ok(await viem.verifyMessage({ address, message, signature: await call("personal_sign", sent, address) }));

  for (const [fields, expected] of [
    [
      { gasPrice: "0x77359400", gas: "0x6000", data: null },
      { type: "legacy", gas: 0x6000n },
    ],
    [{ type: "0x1", accessList: [{ address: to, storageKeys: [] }] }, { type: "eip2930" }],
    [
      { input: "0x01", nonce: "0x2" },
      { input: "0x01", nonce: 2 },
    ],
    [{ to: undefined, data: "0x00" }, { to: null }],
  ]) {
    const sent = await node.getTransaction({ hash: await pay(fields) });
    assert.deepEqual(sent, { ...sent, ...expected });
  }
  assert.equal(await received(), 3n);
});

test("a revert reaches the dapp with its data", async (t) => {
  const { provider, to: address, asked } = await setUp();
  const abi = viem.parseAbi(["function buy()", "error SoldOut()"]);
  // PUSH4 selector, PUSH0, MSTORE, PUSH1 4, PUSH1 28, REVERT.
  const bytecode = viem.concat(["0x63", viem.toFunctionSelector("SoldOut()"), "0x5f526004601cfd"]);
  await node.setCode({ address, bytecode });
  const config = await connectWagmi(t, provider);
  await assert.rejects(wagmi.writeContract(config, { abi, address, functionName: "buy" }), /SoldOut/);
  const client = viem.createPublicClient({ transport: viem.custom(provider, { retryCount: 0 }) });
  await assert.rejects(client.simulateContract({ abi, address, functionName: "buy" }), /SoldOut/);
  assert.deepEqual(asked, []);
});

test("viem does not repeat a request that the wallet's server has failed", async () => {
  const { provider, from, to, asked, received } = await setUp();
  const client = viem.createClient({ transport: viem.custom(provider) });
  const payment = () =>
    client.request({ method: "eth_sendTransaction", params: [{ from, to, value: "0x1" }] } as never);
  await intercept(
    () => assert.rejects(payment(), (error) => findWalletError(error)?.code === "frozen"),
    (it) => Object.assign(it, { status: 423 }),
  );
  assert.deepEqual([asked.length, await received()], [1, 0n]);
});

test("concurrent payments get consecutive nonces, also from an RPC that counts late", async () => {
  const { pay, received } = await setUp();
  let calls = 0;
  const lagging: RpcFault = ({ forward }) => (calls++ % 2 ? { result: "0x0" } : forward());
  const hashes = await failing("eth_getTransactionCount", lagging, () => Promise.all([1, 2, 3, 4].map(() => pay())));
  const nonces = await Promise.all(hashes.map(async (hash) => (await node.getTransaction({ hash })).nonce));
  assert.deepEqual([nonces, await received()], [[0, 1, 2, 3], 4n]);
});

test("a transaction that the RPC has taken gives its hash, whatever the answer", async () => {
  const lost: RpcFault = async ({ forward }) => void (await forward());
  for (const fault of [lost, deliveredButRefused]) {
    const { pay, received } = await setUp();
    const hash = await failing(SEND, fault, pay);
    assert.equal((await node.waitForTransactionReceipt({ hash })).status, "success");
    assert.equal(await received(), 1n);
  }
});

const unanswered: RpcFault = () => undefined;
const dropped: RpcFault = ({ params }) => ({ result: viem.keccak256(params[0] as viem.Hex) });
const mined = (hash: viem.Hex) => node.waitForTransactionReceipt({ hash, timeout: 60_000 });

test("a lost broadcast is repeated without a request, and an equal request then gets a warning", async () => {
  const { pay, received } = await setUp();
  const hash = await failing(SEND, unanswered, pay);
  await mined(hash);
  await assert.rejects(pay(), { code: -32003, data: { hash } });
  assert.equal(await received(), 1n);
  await pay();
  assert.equal(await received(), 2n);
});

test("a retry of a lost broadcast signs nothing, and a request after its receipt is a new payment", async () => {
  const { call, pay, received } = await setUp();
  const hash = await failing(SEND, unanswered, async () => {
    const hash = await pay();
    assert.deepEqual(await intercept(async () => assert.equal(await pay(), hash)), []);
    return hash;
  });
  await mined(hash);
  assert.equal(await received(), 1n);

  await call("eth_getTransactionReceipt", hash);
  await pay();
  assert.equal(await received(), 2n);
});

test("a retry is not signed if the receipt arrives while the user confirms it", async () => {
  let reading: (() => Promise<unknown>) | undefined;
  const { call, pay, received } = await setUp({ confirm: () => reading?.().then(() => true) ?? true });
  const hash = await failing(SEND, unanswered, pay);
  reading = () => mined(hash).then(() => call("eth_getTransactionReceipt", hash));
  await assert.rejects(pay(), { code: -32003, data: { hash } });
  assert.equal(await received(), 1n);
});

test("another payment does not take the nonce of a lost broadcast", async (t) => {
  const { pay, received } = await setUp();
  const payOther = () => pay({ value: "0x2" });
  await failing(SEND, unanswered, async () => {
    const lost = pay();
    const concurrent = payOther();
    const hash = await lost;
    skipTime(t);
    await rejects(concurrent, -32003, new RegExp(`not signed.*${hash}`));
    for (const _ of [1, 2]) await rejects(payOther(), -32003, new RegExp(`${hash} is still being sent`));
  });
  await payOther();
  assert.equal(await received(), 3n);
});

test("a transaction that the RPC accepts and drops is sent again", async (t) => {
  const { pay, received } = await setUp();
  const hash = await failing(SEND, dropped, pay);
  skipTime(t);
  await mined(hash);
  assert.equal(await received(), 1n);
});

test("a lost broadcast that the node refuses yields its nonce: to another payment, after a warning", async (t) => {
  const same = await setUp();
  const other = await setUp();
  const tooLittleGas = { gas: "0x1" };
  await failing(SEND, unanswered, () => same.pay(tooLittleGas));
  const hash = await failing(SEND, unanswered, () => other.pay(tooLittleGas));
  skipTime(t);

  await same.pay();
  await assert.rejects(other.pay({ value: "0x2" }), { code: -32003, data: { hash } });
  await other.pay({ value: "0x2" });
  assert.deepEqual([await same.received(), await other.received()], [1n, 2n]);
});

test("a transaction that was replaced or has expired is not sent again, and expiry gives a warning", async (t) => {
  const { pay, from, received } = await setUp();
  const cancellation = await failing(SEND, unanswered, () => pay().then(() => pay({ to: from, nonce: "0x0" })));
  await mined(cancellation);

  t.mock.timers.enable({ apis: ["Date"], now: Date.now() });
  for (const durationMs of [3_600_000, 86_400_000]) {
    const payLost = () => pay({ value: viem.numberToHex(durationMs) });
    const hash = await failing(SEND, unanswered, () => payLost().then(payLost));
    t.mock.timers.tick(durationMs);
    await assert.rejects(pay({ value: "0x4" }), { code: -32003, data: { hash } });
    await pay({ value: "0x4" });
  }
  assert.equal(await received(), 8n);
});

test("a retry does not take a lower nonce than its dropped transaction", async (t) => {
  const { pay, received } = await setUp();
  await failing(SEND, dropped, pay);
  const hash = await failing(SEND, dropped, () => pay({ value: "0x2", nonce: "0x1" }));
  const refused = () => ({ error: { code: -32003, message: "max fee per gas less than block base fee" } });
  await failing(SEND, refused, async () => {
    skipTime(t);
    for (const _ of [1, 2]) assert.equal(await pay({ value: "0x2" }), hash);
  });
  await mined(hash);
  assert.equal(await received(), 3n);
});

test("a retry does not repeat a transaction that the RPC holds behind a dropped one", async (t) => {
  const { pay, received } = await setUp();
  await failing(SEND, dropped, pay);
  const hash = await pay({ value: "0x2", nonce: "0x1" });
  skipTime(t);
  // The timer may deliver both first, and then the retry gets a warning.
  assert.equal(await pay({ value: "0x2" }).catch((error) => error.data.hash), hash);
  assert.equal(await received(), 3n);
});

test("a retry of an expired transaction fails until its nonce is the next", async (t) => {
  const { pay, received } = await setUp();
  await failing(SEND, dropped, pay);
  const hash = await failing(SEND, dropped, () => pay({ value: "0x2", nonce: "0x1" }));
  skipTime(t, 3_600_000);
  for (const _ of [1, 2]) await assert.rejects(pay({ value: "0x2" }), { code: -32003, data: { hash } });
  await pay();
  await pay({ value: "0x2" });
  assert.equal(await received(), 3n);
});

test("a retry with a new deadline gets a warning, which leaves that of an equal retry", async () => {
  const { pay, received } = await setUp();
  const hash = await failing(SEND, unanswered, () => pay({ data: "0x1234567801" }));
  await pay({ data: "0x87654321", value: "0x0" });
  await assert.rejects(pay({ data: "0x1234567802" }), { code: -32003, data: { hash } });
  assert.equal(await received(), 1n);

  await pay({ data: "0x1234567803" });
  await assert.rejects(pay({ data: "0x1234567801" }), { code: -32003, data: { hash } });
  assert.equal(await received(), 2n);
});

test("Node exits only after it has repeated a lost broadcast", async () => {
  const { to, received } = await setUp();
  const key = generatePrivateKey();
  await first.fund(privateKeyToAccount(key).address);
  const script = `
    import { createClient, http } from "viem";
    import { privateKeyToAccount } from "viem/accounts";
    import { TransactionSender } from "./dist/provider/sender.js";
    const { chain, key, to } = JSON.parse(process.argv[1]);
    const client = createClient({ chain, transport: http(undefined, { retryCount: 0 }) });
    const transaction = { chainId: chain.id, to, value: 1n, gas: 21_000n, gasPrice: 10n ** 10n };
    await new TransactionSender(client, privateKeyToAccount(key)).send(transaction, Date.now());`;
  const args = ["--input-type=module", "--eval", script, JSON.stringify({ chain: first.chain, key, to })];

  let broadcasts = 0;
  const lostTwice: RpcFault = ({ params, forward }) => {
    const isOwn = viem.parseTransaction(params[0] as viem.Hex).to === to.toLowerCase();
    return isOwn && broadcasts++ < 2 ? undefined : forward();
  };
  await failing(SEND, lostTwice, () => promisify(execFile)(process.execPath, args, { timeout: 120_000 }));
  assert.equal(await received(), 1n);
});

test("viem's sendCalls falls back to transactions", async () => {
  const { provider, from, to, received } = await setUp();
  const client = viem.createWalletClient({ account: from, chain: first.chain, transport: viem.custom(provider) });
  const calls = [1n, 2n].map((value) => ({ to, value }));
  const { id } = await client.sendCalls({ calls, experimental_fallback: true });
  assert.equal(await received(), 3n);
  assert.equal((await client.getCallsStatus({ id })).status, "success");
});

test("a refusal has the node's reason, and leaves no gap", async () => {
  const { pay, received } = await setUp();
  await rejects(pay({ value: viem.numberToHex(viem.parseEther("101")), gas: "0x5208" }), -32003, /insufficient funds/i);
  await pay();
  assert.equal(await received(), 1n);
});

/** A gateway reports a failure, and delivers the transaction later. Returns that delivery. */
async function refuse(pay: () => Promise<unknown>): Promise<() => Promise<viem.Hex>> {
  let serializedTransaction: viem.Hex = "0x";
  const hold: RpcFault = ({ params }) => {
    serializedTransaction = params[0] as viem.Hex;
    return gatewayError;
  };
  await failing(SEND, hold, () => rejects(pay(), -32003, /upstream timed out/));
  return () => node.sendRawTransaction({ serializedTransaction });
}

test("a retry after a false refusal pays once, whichever transaction arrives first", async () => {
  const early = await setUp();
  const [deliver] = [await refuse(early.pay), await refuse(early.pay)];
  const hash = await deliver();
  assert.deepEqual([await early.pay(), await early.received()], [hash, 1n]);
  await early.pay();
  assert.equal(await early.received(), 2n);

  const late = await setUp();
  const deliverLate = await refuse(late.pay);
  await late.pay();
  await assert.rejects(deliverLate());
  assert.equal(await late.received(), 1n);
  await late.pay();
  assert.equal(await late.received(), 2n);
});

test("a retry is not signed if the RPC counts the refused transaction's nonce, but does not know it yet", async () => {
  const { pay, received } = await setUp();
  const hash = await (await refuse(pay))();
  const unknown = () => ({ result: null });
  await failing("eth_getTransactionByHash", unknown, () => assert.rejects(pay(), { code: -32003, data: { hash } }));
  assert.deepEqual([await pay(), await received()], [hash, 1n]);
});

test("another payment through a lagging RPC does not make the provider forget a false refusal", async () => {
  const { pay, from, received } = await setUp();
  const hash = await (await refuse(pay))();
  const unknown = () => ({ result: null });
  await failing("eth_getTransactionByHash", unknown, () => pay({ to: from }));
  assert.deepEqual([await pay(), await received()], [hash, 1n]);
});

test("a retry that a lagging node accepts for a used nonce does not hide the first payment", async () => {
  const { pay, received } = await setUp();
  const hash = await (await refuse(pay))();
  const lagging: RpcFault = ({ method, params, forward }) => {
    if (method === "eth_getTransactionCount") return { result: "0x0" };
    return method === SEND ? { result: viem.keccak256(params[0] as viem.Hex) } : forward();
  };
  assert.notEqual(await failing(undefined, lagging, pay), hash);
  assert.deepEqual([await pay(), await received()], [hash, 1n]);
});

test("a transaction that was refused twice with the same bytes does not replace itself", async () => {
  // Unlike the wallet, a local key signs the same transaction with the same bytes every time.
  const account = privateKeyToAccount(generatePrivateKey());
  const { TransactionSender } = await import(new URL("provider/sender.js", import.meta.resolve("quorate-wallet")).href);
  const sender = new TransactionSender(viem.createClient({ chain: first.chain, transport: viem.http() }), account);
  await first.fund(account.address);

  const { to, received } = await setUp();
  const transaction = { chainId: first.chain.id, to, value: 1n, gas: 21_000n, gasPrice: viem.parseGwei("10") };
  const pay = () => sender.send(transaction, Date.now());
  await refuse(pay);
  const hash = await (await refuse(pay))();
  assert.equal(await received(), 1n);

  assert.deepEqual([await pay(), await received()], [hash, 1n]);
});

test("a failed lookup of an old transaction does not block the account", async (t) => {
  const { pay, received } = await setUp();
  await (await refuse(pay))();
  t.mock.timers.enable({ apis: ["Date"], now: Date.now() + 86_400_000 });
  await failing("eth_getTransactionByHash", () => gatewayError, pay);
  assert.equal(await received(), 2n);
});

test("after a false refusal, another or a much later request first learns of the payment", async (t) => {
  for (const fields of [{ data: "0x01" }, {}]) {
    const { pay, received } = await setUp();
    const hash = await (await refuse(pay))();
    if (!fields.data) skipTime(t, 3_600_000);
    await assert.rejects(pay(fields), { code: -32003, data: { hash } });
    assert.equal(await received(), 1n);
    await pay(fields);
    assert.equal(await received(), 2n);
  }
});

/** Leaves nonce 0 unused, with a dropped transaction that the node refuses, and a false refusal at nonce 1. */
async function refuseBehindGap(t: TestContext) {
  const account = await setUp();
  await failing(SEND, dropped, () => account.pay({ gas: "0x1" }));
  const retry = (fields = {}) => account.pay({ value: "0x2", ...fields });
  const deliver = await refuse(() => retry({ nonce: "0x1" }));
  t.mock.timers.enable({ apis: ["Date"], now: Date.now() + 31_000 });
  return { ...account, retry, deliver };
}

test("a retry of a false refusal behind a gap does not take the lower nonce", async (t) => {
  const { pay, retry, deliver, received } = await refuseBehindGap(t);
  for (const _ of [1, 2, 3]) if (await retry().catch(() => false)) break;
  const hash = await deliver();
  assert.equal(await received(), 0n);

  await assert.rejects(pay(), { code: -32003, data: { hash } });
  await pay();
  await mined(hash);
  assert.deepEqual([await retry(), await received()], [hash, 3n]);
});

test("a refusal behind a gap blocks a retry after an hour only if the RPC has the transaction", async (t) => {
  const { retry, deliver, received } = await refuseBehindGap(t);
  const hash = await deliver();
  t.mock.timers.tick(3_600_000);
  for (const _ of [1, 2]) await assert.rejects(retry(), { code: -32003, data: { hash } });

  const unknown = () => ({ result: null });
  await failing("eth_getTransactionByHash", unknown, () => rejects(retry(), -32003, /the next request replaces it/));
  assert.equal(await received(), 0n);
});

test("a retry gets a warning once an expired transaction behind a gap has executed", async (t) => {
  const { pay, received } = await setUp();
  await failing(SEND, dropped, pay);
  const hash = await pay({ value: "0x2", nonce: "0x1" });
  skipTime(t, 86_400_000);
  await assert.rejects(pay({ value: "0x2" }), { code: -32003, data: { hash } });
  await pay();
  await mined(hash);

  const warning = await pay({ value: "0x2" }).catch((error) => error.data);
  assert.deepEqual([await received(), warning], [3n, { hash }]);
});
