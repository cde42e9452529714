// A payout from an Ethereum wallet. Start `quorate demo --console --keep-running`; README.md has the rest.
import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { Transaction, weieth, weigwei } from "micro-eth-signer";
import { Client, localKey } from "quorate-client";
import { parse } from "smol-toml";

const demo = parse(readFileSync(process.argv[2] ?? "quorate-demo.toml", "utf8")) as Record<string, string>;
const key = await localKey(readFileSync(demo.initiator_key, "utf8"));
// A real backend adds `pins: { [wallet]: address }`, and asks its Ethereum node for nonce and fees.
const client = new Client({ url: demo.http, clusterId: demo.cluster_id, initiator: demo.initiator, key });
const nonce = BigInt(randomInt(100_000));
const rawTx = Transaction.prepare({
  chainId: 31337n,
  nonce,
  to: demo.ethereum_to,
  value: weieth.decode("0.001"),
  maxFeePerGas: weigwei.decode("20"),
}).toBytes({ includeSignature: false });

// Name the payment by its id in your books, and store the order: the same order is never paid twice.
const order = { wallet: demo.ethereum_wallet, rawTx, idempotencyKey: `payout-${nonce}`, note: "Invoice 7" };
const released = await client.sign(order, { onStatus: (status) => console.log(`state        ${status.state}`) });

const signed = Transaction.fromBytes(released.signedTx);
console.log(`from         ${signed.sender}`);
console.log(`transaction  ${signed.toHex()}`);
