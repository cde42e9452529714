// A payout from an Ethereum wallet. Start `quorate demo --console --keep-running`; README.md has the rest.
import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { Transaction, weieth, weigwei } from "micro-eth-signer";
import { Client, localKey } from "quorate-client";
import { loadPins } from "quorate-client/node";
import { parse } from "smol-toml";

const [file, invoice] = process.argv.slice(2);
if (!invoice) throw new Error("usage: withdrawal.js CONNECTION_FILE INVOICE_ID");
const demo = parse(readFileSync(file, "utf8")) as Record<string, string>;
const key = await localKey(readFileSync(demo.initiator_key, "utf8"));
const client = new Client({ url: demo.http, initiator: demo.initiator, key, pins: loadPins(demo.pins) });
// A real backend asks its Ethereum node for nonce and fees.
const nonce = BigInt(randomInt(100_000, 130_000));
const rawTx = Transaction.prepare({
  chainId: 31337n,
  nonce,
  to: demo.ethereum_to,
  value: weieth.decode("0.001"),
  maxFeePerGas: weigwei.decode("20"),
}).toBytes({ includeSignature: false });

// The key comes from your books, never from the transaction: a second run, with another nonce, is refused.
const order = { wallet: demo.ethereum_wallet, rawTx, idempotencyKey: `invoice-${invoice}`, note: `Invoice ${invoice}` };
const released = await client.sign(order, { onStatus: (status) => console.log(`state        ${status.state}`) });

const signed = Transaction.fromBytes(released.signedTx);
console.log(`from         ${signed.sender}`);
console.log(`transaction  ${signed.toHex()}`);
