// Tests against the demo whose connection file is QUORATE_DEMO, through a proxy that drops and alters responses.

import assert from "node:assert/strict";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { describe, type TestContext, test } from "node:test";
import { bytesToHex, concatBytes, numberToBytesLE } from "@noble/curves/utils.js";
import { base58 } from "@scure/base";
import * as btc from "@scure/btc-signer";
import { Transaction, weieth } from "micro-eth-signer";
import { localKey, type Order, type Pins, Prepared } from "../src/index.js";
import { loadPins } from "../src/node.js";
import { connect, demo, FILE } from "./demo.js";
import { serve } from "./serve.js";

const UNKNOWN = { name: "RetryError", code: "outcome_unknown" };

/** Every call reaches the cluster. `meddle` returns the response, a bare status, or nothing to disconnect. */
async function through(
  t: TestContext,
  meddle: (answer: string, body: string, target: string) => string | number | undefined,
) {
  const proxy = createServer(async (request, response) => {
    const {
      method,
      url = "",
      headers: { authorization = "" },
    } = request;
    const body = await text(request);
    const headers = { authorization, "content-type": "application/json" };
    const answer = await fetch(demo("http") + url, { method, headers, body: body || null });
    const passed = meddle(await answer.text(), body, url);
    if (passed === undefined) response.destroy();
    else if (typeof passed === "number") response.writeHead(passed).end();
    else response.writeHead(answer.status).end(passed);
  });
  return connect({ url: `http://${await serve(t, proxy)}` });
}

function withChangedPin(id: string, changes: object): Pins {
  const pins = loadPins(demo("pins"));
  return { ...pins, wallets: { [id]: { ...(pins.wallets[id] ?? assert.fail(id)), ...changes } } };
}

function orderOf(wallet: string, rawTx: Uint8Array): Order {
  return { wallet, rawTx, idempotencyKey: `a "b" & ${randomUUID()}`, note: "Pru\u0308fung 房租" };
}

/** Above 1 ETH the payment needs approvals. */
function payment(ether = "0.0001", to = demo("ethereum_to"), nonce = BigInt(randomInt(2 ** 32)), gwei = 2n): Order {
  const [value, maxFeePerGas] = [weieth.decode(ether), gwei * 10n ** 9n];
  const tx = Transaction.prepare({ chainId: 31337n, nonce, to, value, maxFeePerGas }, false);
  return orderOf(demo("ethereum_wallet"), tx.toBytes({ includeSignature: false }));
}

describe("a cluster", { skip: !FILE && "QUORATE_DEMO is not set" }, () => {
  test("lost responses cause the same bytes to be resent", async (t) => {
    const sent: string[] = [];
    const client = await through(t, (answer, body) => (body && sent.push(body) < 3 ? undefined : answer));
    const { signedTx, wallet } = await client.sign(payment());
    assert.deepEqual(sent, Array(3).fill(sent[0]));
    assert.equal(Transaction.fromBytes(signedTx).sender, wallet?.address);
  });

  test("a caller that restarts without a response gets the same payment", async (t) => {
    const [deaf, order] = [await through(t, (answer, body) => (body ? undefined : answer)), payment()];
    const prepared = await deaf.prepare(order);
    await assert.rejects(deaf.submit(prepared), { name: "RetryError", request: prepared.id });

    const client = await connect();
    const released = await client.sign(order);
    assert.equal(released.status.id, prepared.id);
    const { id } = await client.submit(Prepared.fromBytes(prepared.bytes));
    assert.deepEqual((await client.wait(id)).signedTx, released.signedTx);
    await assert.rejects(client.sign({ ...order, rawTx: payment().rawTx }), { code: "conflict", request: id });
  });

  test("a refusal after a lost response leaves the outcome unknown", async (t) => {
    let sent = 0;
    const client = await through(t, (answer, body) => (body ? [undefined, 401][sent++ % 2] : answer));
    const prepared = await client.prepare(payment());
    await assert.rejects(client.submit(prepared), { ...UNKNOWN, request: prepared.id });
    await client.wait(prepared.id);
    await assert.rejects(client.sign(payment()), UNKNOWN);
  });

  test("a refused poll or wallet lookup leaves the outcome unknown", async (t) => {
    const client = await connect();
    const request = (await client.sign(payment())).status.id;
    for (const refused of ["/requests/", "/wallets/"]) {
      const hindered = await through(t, (answer, _, target) => (target.includes(refused) ? 404 : answer));
      await assert.rejects(hindered.wait(request), { ...UNKNOWN, request });
    }
  });

  test("a used idempotency key warns about its request, even if that is unreadable", async (t) => {
    const [client, order] = [await connect(), payment()];
    const request = (await client.sign(order)).status.id;
    const taken = { code: "conflict", request, message: /may have been paid, whatever its state$/ };
    await assert.rejects(client.submit(await client.prepare({ ...order, note: "again" })), taken);
    for (const [status, error] of [
      [404, taken],
      [503, { name: "RetryError", request }],
    ] as const) {
      const hindered = await through(t, (answer, _, target) => (target.includes(request) ? status : answer));
      await assert.rejects(hindered.sign({ ...order, note: "again" }), error);
    }
  });

  test("a wallet must equal its pin", async () => {
    const { id, publicKey } = await (await connect()).wallet(demo("bitcoin_wallet"));
    const negated = (publicKey[0] === 2 ? "03" : "02") + bytesToHex(publicKey).slice(2);
    for (const other of [{ chain_code: "0".repeat(64) }, { public_key: negated }, { address: demo("bitcoin_to") }]) {
      await assert.rejects((await connect({ pins: withChangedPin(id, other) })).wallet(id), { code: "wrong_key" });
    }
  });

  test("a wallet without a pin signs and has no address", async () => {
    for (const pins of [undefined, { ...loadPins(demo("pins")), wallets: {} }]) {
      const client = await connect({ pins, clusterId: demo("cluster_id") });
      assert.equal((await client.sign(payment())).wallet, undefined);
      await assert.rejects(client.wallet(demo("ethereum_wallet")), { code: "not_pinned" });
    }
  });

  test("waiting and cancelling survive a lost response", async (t) => {
    const polls: string[] = [];
    let cancellations = 0;
    const client = await through(t, (answer, _, target) => {
      if (target.endsWith("/cancel") && ++cancellations === 1) return undefined;
      return target.includes("wait_ms=25000") && polls.push(target) === 1 ? undefined : answer;
    });
    const { id } = await client.submit(await client.prepare(payment("1.5")));
    await assert.rejects(client.wait(id, { patienceMs: 50 }), { name: "AskError", request: id });
    let cancelling: Promise<{ state: string }> | undefined;
    const onStatus = () => {
      cancelling ??= client.cancel(id);
    };
    await assert.rejects(client.wait(id, { onStatus }), { code: "ended" });
    assert.equal((await cancelling)?.state, "cancelled");
    assert.equal(polls[0], polls[1]);
    assert.match(`${polls[0]}`, /revision=/);
  });

  test("a late blockhash is supplied even if its source fails once", async () => {
    const client = await connect();
    const wallet = await client.wallet(demo("solana_wallet"));
    const accounts = [wallet.publicKey, base58.decode(demo("solana_to")), new Uint8Array(32)];
    const transfer = Uint8Array.of(1, 2, 2, 0, 1, 12, 2, 0, 0, 0, ...numberToBytesLE(randomInt(1e6, 2e6), 8));
    const message = (hash: Uint8Array) => concatBytes(Uint8Array.of(1, 0, 1, 3), ...accounts, hash, transfer);
    const blockhash = randomBytes(32);
    let asked = 0;
    const recentBlockhash = async () => (++asked === 1 ? assert.fail("away") : base58.encode(blockhash));
    const { signedTx } = await client.sign(orderOf(wallet.id, message(new Uint8Array(32))), { recentBlockhash });
    assert.deepEqual([signedTx.subarray(65), asked], [message(blockhash), 2]);
  });

  test("a PSBT is signed only under the pinned key", async () => {
    const { id, address, publicKey } = await (await connect()).wallet(demo("bitcoin_wallet"));
    const tx = new btc.Transaction();
    const witnessUtxo = { script: btc.p2tr(publicKey.subarray(1)).script, amount: 11_000n };
    tx.addInput({ txid: randomBytes(32), index: 0, witnessUtxo });
    tx.addOutputAddress(demo("bitcoin_to"), 10_000n, { ...btc.TEST_NETWORK, bech32: "bcrt" });
    const sign = async (address: string) =>
      (await connect({ pins: withChangedPin(id, { address }) })).sign(orderOf(id, tx.toPSBT(2)));
    await assert.rejects(sign(demo("bitcoin_to")), { name: "StopError", code: "wrong_key" });
    const { signedTx, wallet } = await sign(address);
    assert.deepEqual([btc.Transaction.fromRaw(signedTx).unsignedTx, wallet?.address], [tx.unsignedTx, address]);
  });

  test("a changed transaction does not reach the caller", async (t) => {
    const client = await through(t, (answer) => answer.replace('"signed_tx":"02', '"signed_tx":"01'));
    await assert.rejects(client.sign(payment()), { name: "StopError", code: "bad_signature" });
  });

  test("refusals say what to do and explain has no side effects", async () => {
    const client = await connect();
    await assert.rejects(client.sign(payment("0.1", `0x${"19".repeat(20)}`)), { name: "FixError", code: "denied" });
    await assert.rejects(client.sign({ ...payment(), note: "\u05d0" }), { code: "malformed", field: /note/ });
    const { id } = await client.explain(await client.prepare(payment()));
    await assert.rejects(client.status(id), { name: "FixError", code: "unknown" });
    const stranger = await connect({ key: await localKey(randomBytes(32)) });
    await assert.rejects(stranger.status(id), { name: "FixError", code: "not_authorised" });
  });

  test("a fee bump must be a replacement and a denied one names the signed version", async () => {
    const [client, nonce] = [await connect(), BigInt(randomInt(2 ** 32))];
    const version = (gwei: bigint, at = nonce): Order => payment("0.0001", demo("ethereum_to"), at, gwei);
    const first = (await client.sign(version(2n))).status.id;
    const beside = await client.prepare(version(3n, nonce + 1n));
    await assert.rejects(client.replace(first, beside), { code: "conflict", message: /both could be confirmed/ });
    await assert.rejects(client.status(beside.id), { code: "unknown", message: /no proof/ });

    const denied = { code: "denied", message: new RegExp(`${first}.*no proof`) };
    await assert.rejects(client.replace(first, version(9_000n)), denied);

    const order = version(3n);
    const { status } = await client.replace(first, order);
    assert.equal(status.replaces, first);
    assert.equal((await client.replace(first, order)).status.id, status.id);
  });

  test("a list is read page by page, without signatures", async () => {
    const [client, from_ms] = [await connect(), Date.now()];
    const [made, found]: [string[], string[]] = [[], []];
    for (const order of [payment(), payment(), payment()]) made.unshift((await client.sign(order)).status.id);
    for await (const status of client.requests({ state: "released", from_ms, limit: 2 })) {
      assert.ok(!("signed_tx" in status || "signatures" in status));
      if (made.includes(status.id)) found.push(status.id);
    }
    assert.deepEqual(found, made);
  });
});
