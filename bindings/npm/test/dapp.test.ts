// The manual's wagmi example in Chromium, where tabs share the provider's log.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, test } from "node:test";
import type { Wallet } from "quorate-wallet";
import { type Address, bytesToHex, type Hex } from "viem";
import { launch, servePage, Tab } from "./support/browser.js";
import { startChain } from "./support/chain.js";
import { newDevice } from "./support/server.js";
import { confirm, guardians } from "./support/wallets.js";

declare const window: {
  wallet: Wallet;
  loadDapp(): Promise<[typeof import("../examples/wagmi.js"), typeof import("@wagmi/core")]>;
};

const [browser, site, { chain, node, fund, failing }] = [await launch(), await servePage(), await startChain()];
after(() => Promise.all([browser.close(), site.close()]));
const [context, options] = [await browser.newContext(), newDevice()];
const [tab, second] = [new Tab(await context.newPage(), site), new Tab(await context.newPage(), site)];
await (await tab.open(options)).wallet.create("ecdsa", guardians);
await confirm(tab.wallet);
await fund((await tab.wallet.address("ethereum")) as Address);

/** Reloads the tab, and pays 1 wei `count` times at once. */
async function pay(payer: Tab, to: Address, count = 1): Promise<Hex[]> {
  const { id, name, nativeCurrency, rpcUrls } = chain;
  await payer.open(options);
  return payer.page.evaluate(
    async ({ chain, to, count }) => {
      const [{ connectWagmi }, { sendTransaction }] = await window.loadDapp();
      const config = await connectWagmi(window.wallet, chain, () => true);
      return Promise.all(Array.from({ length: count }, () => sendTransaction(config, { to, value: 1n })));
    },
    { chain: { id, name, nativeCurrency, rpcUrls }, to, count },
  );
}

test("two tabs that pay at once share no nonce", async () => {
  const address = bytesToHex(randomBytes(20));
  const hashes = await Promise.all([pay(tab, address, 2), pay(second, address, 2)]);
  for (const hash of hashes.flat()) await node.waitForTransactionReceipt({ hash });
  assert.equal(await node.getBalance({ address }), 4n);
});

test("a payment that is repeated after a reload during its broadcast is made once", async () => {
  const address = bytesToHex(randomBytes(20));
  let delivered: { result?: Hex } = {};
  let reloaded: Promise<unknown> | undefined;
  await failing(
    "eth_sendRawTransaction",
    async ({ forward }) => {
      delivered = await forward();
      reloaded = tab.page.reload();
      await reloaded;
      return undefined;
    },
    () => assert.rejects(pay(tab, address)),
  );

  await reloaded;
  assert.deepEqual(await pay(tab, address), [delivered.result]);
  await node.mine({ blocks: 1 });
  assert.equal(await node.getBalance({ address }), 1n);
});

test("a lost broadcast is repeated after a reload, and a retry does not pay twice", async () => {
  const address = bytesToHex(randomBytes(20));
  await second.page.close();
  const [hash = assert.fail()] = await failing(
    "eth_sendRawTransaction",
    () => undefined,
    () => pay(tab, address).finally(() => tab.page.reload()),
  );

  await pay(tab, address, 0);
  await node.waitForTransactionReceipt({ hash, timeout: 60_000 });
  await assert.rejects(pay(tab, address), /may have been sent late/);
  assert.equal(await node.getBalance({ address }), 1n);
});
