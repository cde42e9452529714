// Transfers: the shared vectors, a misbehaving coordinator, and a demo with a chain.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { Client, localKey, type Options, type Pins, Prepared, type TransferOrder } from "../src/index.js";
import { decodeTransfer, encodeRetry, encodeTransfer } from "../src/transfers/payload.js";
import { connect, demo, NEEDS_CHAIN } from "./demo.js";

const vectors = (name: string) =>
  JSON.parse(readFileSync(new URL(`../../../../tests/vectors/client/${name}.json`, import.meta.url), "utf8"));
const { cases, seed } = vectors("transfers");
const { asset, amount, recipient } = cases[0].transfer;
const { retry } = cases.at(-1);
const WALLET = vectors("ethereum").cases[0].wallet;
const ID = Prepared.fromBytes(hexToBytes(retry.signed_transfer)).id;
const ORDER: TransferOrder = { wallet: "hot", amount: "25 USDC", recipient, idempotencyKey: "payout-7" };
const CONVERSION = { chain: WALLET.chain, key_id: WALLET.key_id, asset, amount, recipient };
const STATUS = {
  id: ID,
  state: "sent",
  vouched_by: "relayer",
  detail: "sent",
  revision: "01",
  signed_intent: retry.signed_transfer,
  chain: "ethereum:31337",
  initiator: "svc.payout",
  idempotency_key: "payout-7",
  asset,
  amount,
  recipient,
  reasons: [],
  round: 1,
  attempts: retry.earlier_hashes.map((hash: string) => ({ transaction_hash: hash })),
};
const closings = vectors("closings").cases;
const { identities, commitments } = closings[0];
const PINS: Pins = {
  format: 1,
  cluster_id: "c-01",
  threshold: 2,
  nodes: identities,
  wallets: { hot: { ...WALLET, ...WALLET.key } },
  watcher_keys: [],
};
const NOT_PINNED = { name: "FixError", code: "not_pinned", message: /quorate wallet pins/ };
const problem = (code: string, action = "fix") => Response.json({ code, action, detail: code }, { status: 400 });

/** A client whose coordinator converts and reports as told. A function gives the whole response. */
async function mocked(
  conversion: object = {},
  status: object = {},
  submission = status,
  closing: object = {},
  options: Partial<Options> = {},
  wallet: object = {},
) {
  const submitted: { idempotency_key: string; raw_tx: string; expires_ms: number }[] = [];
  const answer = (usual: object, change: object) =>
    typeof change === "function" ? change() : Response.json({ ...usual, ...change });
  const client = new Client({
    url: "http://localhost",
    pins: PINS,
    initiator: "svc.payout",
    key: await localKey(seed),
    ...options,
    async fetch(url, { body }) {
      if (url.endsWith("/wallets/hot")) return answer(WALLET, wallet);
      if (url.endsWith("/prepare")) return answer(CONVERSION, conversion);
      if (url.endsWith(`/${ID}/closing`)) return answer({}, closing);
      if (url.endsWith("/transfers") && !body) return Response.json({ items: [{ ...STATUS, ...status }] });
      if (body) submitted.push(JSON.parse(body).intent);
      return answer(STATUS, body ? submission : status);
    },
  });
  return { client, transfers: client.transfers, submitted };
}

test("payloads match the vectors", () => {
  for (const { transfer, payload } of cases.slice(0, -1)) {
    const { stated_amount: statedAmount, fee_cap: cap, ...rest } = transfer;
    const payment = { ...rest, amount: BigInt(rest.amount), statedAmount, feeCap: cap ? BigInt(cap) : undefined };
    assert.equal(bytesToHex(encodeTransfer(payment)), payload);
    assert.deepEqual(decodeTransfer(hexToBytes(payload)), payment);
  }
  const encoded = encodeRetry(hexToBytes(retry.signed_transfer), retry.round, retry.conflict_key);
  assert.equal(bytesToHex(encoded), cases.at(-1).keyed_payload);
});

test("the stated amount is signed, and an earlier transfer with the same payment is returned", async () => {
  const { transfers, submitted } = await mocked({ fee_cap: "1" });
  assert.equal((await transfers.send({ ...ORDER, recipient: recipient.toLowerCase() })).id, ID);
  assert.equal(submitted[0]?.raw_tx, cases[0].payload);
  await assert.rejects(transfers.send({ ...ORDER, memo: "other" }), { code: "wrong_answer" });
});

test("a changed recipient, fee cap or key is not signed", async () => {
  const capped = { ...ORDER, feeCap: "0.0020 ETH" };
  for (const [order, conversion] of [
    [ORDER, { recipient: asset.slice(6) }],
    [{ ...ORDER, recipient: recipient.replace("aA", "Aa") }, {}],
    [ORDER, { amount: "9".repeat(78) }],
    [ORDER, { key_id: "00".repeat(32) }],
    [capped, { fee_cap: "20000000000000000" }],
    [capped, {}],
  ] as const) {
    const { transfers, submitted } = await mocked(conversion);
    await assert.rejects(transfers.send(order), { name: "StopError" });
    assert.deepEqual(submitted, []);
  }
  await (await mocked({ fee_cap: "2000000000000000" })).transfers.send(capped);
});

test("a status must be about the requested transfer", async () => {
  for (const status of [{ id: "00".repeat(32) }, { amount: "1" }, { recipient: asset }, { vouched_by: null }]) {
    await assert.rejects((await mocked({}, status)).transfers.get(ID), { code: "wrong_answer" });
  }
  await assert.rejects((await mocked()).transfers.getByKey("other"), { code: "wrong_answer" });
});

test("neither a timeout, an outage nor a new state is reported as failed", async () => {
  assert.equal((await (await mocked()).transfers.wait(ID, { patienceMs: 20 })).state, "sent");
  assert.equal((await (await mocked({}, { state: "newer" })).transfers.wait(ID)).state, "unknown");
  for (const response of [() => problem("unknown"), () => problem("unavailable", "retry")]) {
    const { transfers } = await mocked({}, response);
    await assert.rejects(transfers.wait(ID, { patienceMs: 20 }), { name: "RetryError", request: ID });
  }
});

test("a transfer that no longer converts is still found by its key", async () => {
  const { transfers } = await mocked(() => problem("malformed"));
  assert.equal((await transfers.send(ORDER)).id, ID);
  await assert.rejects(transfers.send({ ...ORDER, amount: "26 USDC" }), { code: "conflict", request: ID });
});

test("a refused repetition never looks unpaid", async () => {
  for (const refusal of [() => problem("denied"), () => problem("frozen", "ask")]) {
    assert.equal((await (await mocked({}, {}, refusal)).transfers.send(ORDER)).id, ID);
    const { transfers } = await mocked({}, () => problem("unknown"), refusal);
    await assert.rejects(transfers.send(ORDER), { message: /(may still be paid: denied|^frozen)$/ });
  }
  const { transfers } = await mocked({}, () => problem("not_authorised"));
  await assert.rejects(transfers.send(ORDER), { code: "not_authorised", message: /may have paid/ });
});

test("a state that allows a refund must be consistent, and the amount shown is the signed one", async () => {
  const get = async (status: object) => (await mocked({}, status, status, { commitments })).transfers.get(ID);
  assert.equal((await get({ state: "failed" })).state, "unknown");
  assert.equal((await get({ state: "failed", vouched_by: "observers" })).state, "failed");
  assert.equal((await get({ state: "failed", vouched_by: "approvers" })).state, "failed");
  await assert.rejects(get({ state: "void", attempts: [{ state: "released" }] }), { code: "wrong_answer" });
  assert.equal((await get({ amount_text: "1 USDC" })).amount_text, "25 USDC");
});

test("a retry needs an unknown transfer with a conflict key", async (t) => {
  t.mock.method(Date, "now", () => vectors("transfers").now_ms);
  await assert.rejects((await mocked()).transfers.retry(ID), { code: "conflict" });
  const { transfers, submitted } = await mocked({}, { state: "unknown" });
  await assert.rejects(transfers.retry(ID), { code: "conflict", message: /names no nonce or coin/ });
  assert.deepEqual(submitted, []);
});

test("a retry names the conflict key and expires with its transfer", async (t) => {
  t.mock.method(Date, "now", () => vectors("transfers").now_ms);
  const serving = (closing: object) => mocked({}, { state: "unknown" }, {}, closing);
  const { transfers, submitted } = await serving({ conflict_key: retry.conflict_key });
  const { intent } = await transfers.retry(ID);
  assert.deepEqual([submitted[0]?.raw_tx, submitted[0]?.expires_ms], [cases.at(-1).keyed_payload, intent.expires_ms]);
  await assert.rejects((await serving({ conflict_key: "a b" })).transfers.retry(ID), { code: "wrong_answer" });
});

test("a default lifetime includes the initiator's longest delay", async () => {
  const hour = 3_600_000;
  const delays = [
    { delay_ms: 2 * hour },
    { delay_ms: 30 * hour, initiators: ["svc.payout"] },
    { delay_ms: 99 * hour, initiators: ["other"] },
  ];
  const { client, transfers } = await mocked({}, {}, {}, {}, {}, { delays });
  const rawTx = hexToBytes(vectors("ethereum").cases[0].order.raw_tx);
  const request = { wallet: "hot", rawTx, idempotencyKey: "payout-7" };
  for (const [{ intent }, hours] of [
    [await transfers.prepare(ORDER), 24 + 30],
    [await client.prepare(request), 1 + 30],
    [await client.prepare({ ...request, lifetimeMs: hour }), 1],
  ] as const) {
    assert.equal(intent.expires_ms - intent.created_ms, hours * hour);
  }
});

describe("pins", () => {
  const VOID = { state: "void", vouched_by: "nodes", next_step: "Pay again.", closing_verified: true };
  const pinned = (status: object, closing: object, options: Partial<Options> = {}) =>
    mocked({}, status, status, closing, options);

  test("closings match the vectors", async () => {
    for (const { name, identities, needed, commitments, closed } of closings) {
      const pins = { ...PINS, nodes: identities, threshold: needed ?? Math.floor(identities.length / 2) + 1 };
      const status = await (await pinned(VOID, { commitments }, { pins })).transfers.get(ID);
      assert.deepEqual([status.state, status.closing_verified], [closed ? "void" : "unknown", closed], name);
    }
  });

  test("no call reports an unproven closing", async (t) => {
    for (const claim of [VOID, { ...VOID, state: "failed" }, { ...VOID, state: "failed", vouched_by: "observers" }]) {
      for (const closing of [{ commitments: [7] }, {}, () => problem("unknown"), () => problem("denied")]) {
        const { client, transfers } = await pinned(claim, closing);
        const seen = [await transfers.send(ORDER), await transfers.getByKey("payout-7")];
        seen.push(await transfers.wait(ID, { onStatus: (status) => seen.push(status) }));
        seen.push((await transfers.list().next()).value);
        for (const status of seen) {
          assert.deepEqual([status.state, status.unknown_reason], ["unknown", "closing_unverified"]);
          assert.match(`${status.next_step}`, /^Do not refund/);
        }
        t.mock.method(client, "cancel", async () => ({}));
        await assert.rejects(transfers.cancel(ID), { code: "conflict" });
      }
    }
  });

  test("a closed transfer of another cluster, initiator or key is refused", async () => {
    for (const [options, idempotencyKey] of [
      [{ pins: { ...PINS, cluster_id: "c-02" } }, "payout-7"],
      [{ initiator: "other" }, "payout-7"],
      [{}, "payout-8"],
    ] as const) {
      const { transfers } = await pinned(VOID, { commitments }, options);
      await assert.rejects(transfers.send({ ...ORDER, idempotencyKey }), { code: "wrong_answer" });
      await assert.rejects(transfers.getByKey(idempotencyKey), { code: "wrong_answer" });
    }
  });

  test("a denied call has an unknown outcome", async () => {
    const unknown = { name: "RetryError", code: "outcome_unknown" };
    const [denied, missing] = [() => problem("denied"), () => problem("unknown")];
    const { transfers } = await mocked({}, missing, denied);
    await assert.rejects(transfers.send(ORDER), unknown);
    await assert.rejects(transfers.submit(await transfers.prepare(ORDER)), unknown);
    await assert.rejects((await pinned(denied, {})).transfers.get(ID), unknown);
  });

  test("without pins there are no transfers", async () => {
    for (const options of [{ clusterId: "c-01", pins: undefined }, { pins: undefined }, { clusterId: "c-02" }]) {
      await assert.rejects(pinned({}, {}, options), NOT_PINNED);
    }
  });

  test("a wallet that is newer than the pins pays but gives no address", async () => {
    const children = { parent_path: [1], first: 0, last: 9 };
    const { client, transfers } = await mocked({}, {}, {}, {}, { pins: { ...PINS, wallets: {} } }, { children });
    assert.equal((await transfers.send(ORDER)).id, ID);
    for (const selector of ["hot", "hot/7"]) await assert.rejects(client.wallet(selector), NOT_PINNED);
    await assert.rejects(transfers.prepare({ ...ORDER, wallet: "hot/to/7", recipient: undefined }), NOT_PINNED);
  });

  test("invalid pins are refused", async () => {
    const lists = [
      [],
      ["00"],
      identities[0],
      ...[identities[0], identities[0].toUpperCase()].map((key) => [...identities, key]),
    ];
    const thresholds = [1, 4, 2.5].map((threshold) => ({ threshold }));
    const changes = [...lists.map((nodes) => ({ nodes })), ...thresholds, { format: 2 }, { wallets: { hot: {} } }];
    for (const pins of [null, { hot: WALLET.address }, ...changes.map((change) => ({ ...PINS, ...change }))]) {
      await assert.rejects(pinned({}, {}, { pins: pins as Pins }), NOT_PINNED);
    }
  });
});

test("bad input is named, and nothing is submitted", async () => {
  const { transfers, submitted } = await mocked();
  for (const [field, change] of [
    ["amount", { amount: 25 }],
    ["recipient", { recipient: undefined }],
    ["memo", { memo: "é" }],
    ["fee_cap", { feeCap: "" }],
    ["fee_cap", { feeCap: "0,002 ETH" }],
    ["fee_cap", { feeCap: "20 gwei" }],
    ["idempotency_key", { idempotencyKey: undefined }],
  ] as const) {
    await assert.rejects(transfers.send({ ...ORDER, ...change } as TransferOrder), { field });
  }
  await assert.rejects(transfers.send(ORDER, { until: "paid" as "final" }), { field: "until" });
  assert.deepEqual(submitted, []);
});

describe("a demo with a chain", { ...NEEDS_CHAIN, concurrency: true }, () => {
  const order = (amount: string, recipient = demo("ethereum_to")) => ({
    wallet: demo("ethereum_wallet"),
    amount,
    recipient,
    idempotencyKey: `a "b" & ${randomUUID()}`,
  });

  test("concurrent and repeated calls make one transfer", async () => {
    const client = await connect();
    const { transfers } = client;
    const payment = { ...order("0.0025 ETH"), feeCap: "0.005 ETH" };
    const all = await Promise.all([1, 2, 3].map(() => transfers.send(payment, { until: "final" })));
    const paid = await transfers.getByKey(payment.idempotencyKey);
    assert.deepEqual([paid.state, paid.vouched_by, paid.amount], ["final", "relayer", "2500000000000000"]);
    assert.deepEqual(new Set(all.map(({ id }) => id)), new Set([paid.id]));
    assert.equal((await transfers.list({ transaction_hash: paid.transaction_hash }).next()).value.id, paid.id);
    assert.ok((await transfers.balances(payment.wallet)).some((balance) => balance.asset === paid.asset));
    await assert.rejects(transfers.send({ ...payment, amount: "0.003 ETH" }), { code: "conflict", request: paid.id });
    await assert.rejects(transfers.cancel(paid.id), { code: "conflict" });
    await assert.rejects(client.wait(paid.id), { field: "id" });
  });

  test("a waiting transfer can be cancelled, and a denied one is void", async () => {
    const { transfers } = await connect();
    const waiting = await transfers.send(order("1.5 ETH"), { until: "signed", patienceMs: 100 });
    assert.deepEqual([waiting.state, waiting.needs?.groups.length], ["waiting", 1]);
    const ended = transfers.wait(waiting.id);
    assert.equal((await transfers.cancel(waiting.id)).state, "void");
    assert.equal((await ended).state, "void");
    const denied = await transfers.send(order("1 USDC", recipient), { until: "final" });
    assert.deepEqual([denied.state, denied.reasons.length > 0], ["void", true]);
    await assert.rejects(transfers.send(order("1 DOGE")), { code: "malformed" });
    await assert.rejects(transfers.getByKey(randomUUID()), { code: "unknown", message: /no proof/ });
  });
});
