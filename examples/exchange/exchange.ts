// An exchange's deposits, sweeps and withdrawals. README.md explains how to run it.
import assert from "node:assert/strict";
import { randomInt, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { Contract, JsonRpcProvider } from "ethers";
import { Client, localKey, type TransferOrder } from "quorate-client";
import { parse } from "smol-toml";

const [file] = process.argv.slice(2);
if (!file) throw new Error("usage: exchange.js CONNECTION_FILE");
const demo = parse(readFileSync(file, "utf8")) as Record<string, string>;
const key = await localKey(readFileSync(demo.initiator_key, "utf8"));
// The quota holders' identity keys, from the cluster file. They must prove every `void` and `failed`.
const nodePins = { identities: demo.node_identities.split(" ") };
// A real exchange adds `pins`, so that the coordinator cannot substitute its own deposit addresses.
const client = new Client({ url: demo.http, clusterId: demo.cluster_id, initiator: demo.initiator, key, nodePins });
const hot = await client.wallet(demo.ethereum_wallet);

const chain = new JsonRpcProvider(demo.rpc_url, undefined, { pollingInterval: 100 });
const abi = ["function mint(address, uint256)", "function balanceOf(address) view returns (uint256)"];
const usdc = new Contract(demo.token, abi, await chain.getSigner(2));

/** Sends a transfer, and waits until it is paid. After a crash, call it again with the same order. */
async function settle(order: TransferOrder): Promise<void> {
  const paid = await client.transfers.send(order, { until: "final" });
  // Any other state needs attention. Refund only after `void` or `failed`, never after `unknown`.
  if (paid.state !== "final") throw new Error(`${paid.idempotency_key} is ${paid.state}: ${paid.detail}`);
  console.log(`${paid.idempotency_key}: ${paid.amount_text} to ${paid.recipient} in ${paid.transaction_hash}`);
}

// Each customer's number selects a deposit address.
const first = randomInt(25_000, 45_000);
const customers = await Promise.all([0, 1, 2].map((n) => client.wallet(`${demo.deposit_wallet}/${first + n}`)));

// Customers deposit 40 USDC each. The test token lets anyone mint.
const sweeps: TransferOrder[] = [];
for (const { id, address } of customers) {
  const deposit = await (await usdc.mint(address, 40_000_000n)).wait();
  // The key names the deposit, so it is swept once. The relayer sends the address its gas.
  sweeps.push({ wallet: id, amount: "40 USDC", recipient: hot.address, idempotencyKey: `sweep-${id}-${deposit.hash}` });
}
await Promise.all(sweeps.map(settle));
for (const { address } of customers) assert.equal(await usdc.balanceOf(address), 0n);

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
