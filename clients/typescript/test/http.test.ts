// Tests against misbehaving servers.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createServer, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { type TestContext, test } from "node:test";
import { Client, localKey, type Options } from "../src/index.js";
import { fetchWithTls } from "../src/node.js";
import { serve } from "./serve.js";

const ID = "0".repeat(64);
const who = { clusterId: "c-01", initiator: "svc", key: await localKey(ID) };

async function answering(t: TestContext, answer: (response: ServerResponse) => void, options: Partial<Options> = {}) {
  const calls: unknown[] = [];
  const server = createServer((request, response) => {
    calls.push(request.url);
    answer(response);
  });
  return { calls, client: new Client({ ...who, url: `http://${await serve(t, server)}`, ...options }) };
}

const NEWER = JSON.stringify({ action: "ask", code: "newer", detail: "a\n\x1b[2J" });
for (const [name, status, headers, body, attempts, error] of [
  ["a redirect is not followed", 307, { location: "/v1/health" }, "", 1, { name: "FixError", field: "url" }],
  ["a proxy's failure is tried four times", 502, {}, "<html>", 4, { name: "RetryError" }],
  ["a proxy's 404 does not say that a request is unknown", 404, {}, "<html>", 1, { field: "url" }],
  ["a long pause is left to the caller", 429, { "retry-after": "60" }, "", 1, { afterMs: 60_000 }],
  ["an HTML page is refused", 200, {}, "<html>", 1, { name: "StopError" }],
  ["a huge body is refused", 200, {}, " ".repeat(33 << 20), 1, { name: "StopError", message: /more than/ }],
  [
    "an unknown code keeps its action, and its text is sanitised",
    409,
    {},
    NEWER,
    1,
    { name: "AskError", message: "a\ufffd\ufffd[2J" },
  ],
] as const) {
  test(name, async (t) => {
    const { client, calls } = await answering(t, (response) => response.writeHead(status, headers).end(body));
    await assert.rejects(client.status(ID), error);
    assert.equal(calls.length, attempts);
  });
}

test("an endless response is aborted by a timeout or a signal", async (t) => {
  const slow = await answering(t, (response) => response.write("{"), { timeoutMs: 50 });
  await assert.rejects(slow.client.wait(ID, { patienceMs: 0 }), { name: "RetryError", code: "unreachable" });
  const stop = new AbortController();
  const { client } = await answering(t, () => stop.abort());
  await assert.rejects(client.wait(ID, { signal: stop.signal }), { name: "AbortError" });
});

test("pagination stops when it makes no progress", async (t) => {
  const { client } = await answering(t, (response) => response.end('{"items":[],"next_cursor":"00"}'));
  await assert.rejects(client.requests().next(), { name: "StopError" });
});

test("bad input is named, and nothing is sent", async (t) => {
  const { client, calls } = await answering(t, (response) => response.end());
  for (const url of ["", "localhost:1", "http://localhost.invalid", "https://a:b@localhost", "https://localhost?a"]) {
    assert.throws(() => new Client({ ...who, url }), { field: "url" });
  }
  assert.throws(() => new Client({ ...who, url: "http://[::1]", initiator: "a\n" }), { field: "initiator" });
  await assert.rejects(client.status("../health"), { field: "id" });
  await assert.rejects(client.cancel(`${ID}\n`), { field: "id" });
  await assert.rejects(client.wallet("a/b"), { field: "wallet" });
  await assert.rejects(client.wallet("constructor"), { field: "pins" });
  await assert.rejects(client.wait(ID, { patienceMs: Number.NaN }), { field: "patience" });
  await assert.rejects(client.callUnverified("/v1/../console"), { field: "target" });
  assert.deepEqual(calls, []);
});

test("a client certificate replaces the token and the server is verified", async (t) => {
  const make = "req -x509 -newkey ed25519 -noenc -keyout - -subj /CN=test -addext subjectAltName=IP:127.0.0.1";
  const pem = execFileSync("openssl", make.split(" "), { stdio: "pipe" });
  const tls = { ca: pem, cert: pem, key: pem };
  const server = createTlsServer({ ...tls, requestCert: true }, (request, response) => {
    response.end(JSON.stringify({ token: "authorization" in request.headers }));
  });
  const url = `https://${await serve(t, server)}`;
  const ask = (fetch?: Options["fetch"]) => new Client({ ...who, url, fetch, token: false }).callUnverified("/v1/a");
  assert.deepEqual(await ask(fetchWithTls(tls)), { token: false });
  await assert.rejects(ask(fetchWithTls({ cert: pem, key: pem })), { code: "not_authorised" });
  await assert.rejects(ask(), { code: "not_authorised" });
});

test("budgets are listed for the cluster or for one request", async (t) => {
  const bound = { budget: "daily", bound: "max", unit: "ETH", left: "0.5", hard_cap: false, exceeded: true };
  const list = { items: [bound], omitted: 0 };
  const { client, calls } = await answering(t, (response) => response.end(JSON.stringify(list)));
  assert.deepEqual([await client.budgets(), await client.budgets(ID)], [list, list]);
  await assert.rejects(client.budgets("payout-7"), { name: "FixError" });
  assert.deepEqual(calls, ["/v1/budgets", `/v1/budgets?request=${ID}`]);
});
