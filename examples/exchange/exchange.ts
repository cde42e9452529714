// An exchange's deposits, sweeps and withdrawals. README.md explains how to run it.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Contract, JsonRpcProvider, parseEther } from "ethers";
import { Client, localKey, RetryError, type TransferOrder } from "quorate-client";
import { loadPins } from "quorate-client/node";
import { parse } from "smol-toml";

const [file] = process.argv.slice(2);
if (!file) throw new Error("usage: exchange.js CONNECTION_FILE");
const demo = parse(readFileSync(file, "utf8")) as Record<string, string>;
const key = await localKey(readFileSync(demo.initiator_key, "utf8"));
// `quorate wallet pins` wrote this file. With it, the coordinator cannot forge an address, a deposit or a refund.
const pins = loadPins(demo.pins);
const client = new Client({ url: demo.http, initiator: demo.initiator, key, pins });
const hot = await client.wallet(demo.ethereum_wallet);

const chain = new JsonRpcProvider(demo.rpc_url, undefined, { pollingInterval: 100 });
const abi = ["function mint(address, uint256)", "function balanceOf(address) view returns (uint256)"];
const sender = await chain.getSigner(2);
const usdc = new Contract(demo.token, abi, sender);

// Each customer's number selects a deposit address.
const customers = await Promise.all([201, 202, 203].map((n) => client.wallet(`${demo.deposit_wallet}/${n}`)));
// This file stands in for a database.
const path = `exchange-${demo.cluster_id}.json`;
const db: { cursor?: string; credits: Record<string, object> } = existsSync(path)
  ? JSON.parse(readFileSync(path, "utf8"))
  : { credits: {} };

/** Credits each new deposit once, and returns their number. A real exchange calls it every few seconds. */
async function creditDeposits(): Promise<number> {
  let credited = 0;
  try {
    const options = { watcherKeys: pins.watcher_keys, cursor: db.cursor, acceptOwnPayments: true };
    for await (const batch of client.readBooks(options)) {
      for (const { id, creditable, address, asset, amount, block, block_hash } of batch.rows) {
        const customer = customers.find((it) => it.address === address)?.id;
        // A row can come again, so credits are stored by its id.
        if (!creditable || !customer || id in db.credits) continue;
        // A real exchange also holds the deposit for review if the row's `marks` have `block_list`.
        db.credits[id] = { customer, asset, amount: `${amount}`, block, block_hash };
        console.log(`credited ${amount} of ${asset} to customer ${customer}`);
        credited++;
      }
      // One atomic write stores the credits and the cursor.
      db.cursor = batch.cursor;
      writeFileSync(`${path}.new`, JSON.stringify(db), { flush: true });
      renameSync(`${path}.new`, path);
    }
  } catch (error) {
    if (!(error instanceof RetryError)) throw error;
    console.error(`deposits are delayed: ${error.message}`);
  }
  return credited;
}

/** Sends a transfer, and waits until it is paid. After a crash, call it again with the same order. */
async function settle(order: TransferOrder): Promise<void> {
  const paid = await client.transfers.send(order, { until: "final" });
  // Any other state needs attention. Refund only after `void` or `failed`, never after `unknown`.
  if (paid.state !== "final") throw new Error(`${paid.idempotency_key} is ${paid.state}: ${paid.detail}`);
  console.log(`${paid.idempotency_key}: ${paid.amount_text} to ${paid.recipient} in ${paid.transaction_hash}`);
}

// Catch up with the deposits that arrived while this program was not running.
await creditDeposits();

// Customers deposit 40 USDC each. The test token lets anyone mint.
const sweeps: TransferOrder[] = [];
for (const { id, address } of customers) {
  const deposit = await (await usdc.mint(address, 40_000_000n)).wait();
  // The key names the deposit, so it is swept once. The relayer sends the address its gas.
  sweeps.push({ wallet: id, amount: "40 USDC", recipient: hot.address, idempotencyKey: `sweep-${id}-${deposit.hash}` });
}
// One also deposits 1 ETH through a contract, whose whole code is PUSH20 address, SELFDESTRUCT.
await sender.sendTransaction({ data: `0x73${customers[0].address.slice(2)}ff`, value: parseEther("1") });

const deadline = Date.now() + 120_000;
for (let pending = 4; pending !== 0; pending -= await creditDeposits()) {
  assert.ok(Date.now() < deadline, "the deposits are not in the books; read the watcher's log");
  await setTimeout(500);
}
await Promise.all(sweeps.map(settle));
for (const { address } of customers) assert.equal(await usdc.balanceOf(address), 0n);

// A withdrawal to a customer's address is credited from the books like any deposit. Never credit it by hand.
// The key is the withdrawal's ID in your database. Sending each order twice pays it once.
const withdrawals = customers.map(() => ({
  wallet: hot.id,
  amount: "25 USDC",
  recipient: demo.ethereum_to,
  idempotencyKey: `withdrawal-${randomUUID()}`,
}));
const before = await usdc.balanceOf(demo.ethereum_to);
await Promise.all([...withdrawals, ...withdrawals].map(settle));
assert.equal(await usdc.balanceOf(demo.ethereum_to), before + 75_000_000n);
chain.destroy();
