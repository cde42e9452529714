// Node's HTTP client behaves like `fetch`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request as httpRequest, type RequestListener, type Server } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { Worker } from "node:worker_threads";
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from "node:zlib";
import { Wallet } from "quorate-wallet";
import { signInProcess } from "./support/process.js";
import { directUrl, folder, newDevice } from "./support/server.js";
import { assertSigns, createWallet } from "./support/wallets.js";

const internal = (path: string) => import(new URL(path, import.meta.resolve("quorate-wallet")).href);
const { NodeClient }: typeof import("../dist/node/http.js") = await internal("node/http.js");
const { FetchClient }: typeof import("../dist/worker/http.js") = await internal("worker/http.js");

const BODY = new Uint8Array(100).fill(7);
const [PATIENT_MS, MAX_BYTES] = [60_000, 1_000];

/** Returns the server's host and port. */
async function listen(t: TestContext, server: Server): Promise<string> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const clients = {
  "node:http": (url: string) => new NodeClient(url),
  fetch: (url: string) => new FetchClient(url, undefined),
};

for (const [name, connect] of Object.entries(clients)) {
  async function post(t: TestContext, answer: RequestListener, timeoutMs = PATIENT_MS): Promise<[number, number[]]> {
    const client = connect(`http://${await listen(t, createServer(answer))}`);
    const [status, bytes] = await client.post("/", BODY, timeoutMs, MAX_BYTES);
    return [status, [...bytes]];
  }

  test(`${name} sends the body and the login, with the URL's host, on a connection that it keeps`, async (t) => {
    const [seen, ports] = [[] as unknown[], new Set<unknown>()];
    const server = createServer(async (request, response) => {
      const { host, authorization, accept, "user-agent": agent, "content-length": length } = request.headers;
      seen.push([request.method, request.url, host, authorization, accept, agent, length, await buffer(request)]);
      ports.add(request.socket.remotePort);
      response.end();
    });
    const host = await listen(t, server);
    const client = connect(`http://${host}/base`);
    client.headers = { Authorization: "Bearer test", Host: "wallet.invalid", Accept: "text/plain" };

    for (let run = 0; run < 5; run++) await client.post("/path", BODY, PATIENT_MS, MAX_BYTES);
    const expected = ["POST", "/base/path", host, "Bearer test", "text/plain", "node", "100", Buffer.from(BODY)];
    assert.deepEqual(seen, Array(5).fill(expected));
    assert.ok(ports.size < 5);
  });

  test(`${name} returns every status, and follows no redirect`, async (t) => {
    for (const status of [200, 302, 307, 403, 503]) {
      const reply = await post(t, (_, response) => response.writeHead(status, { location: "/" }).end(BODY));
      assert.deepEqual(reply, [status, [...BODY]]);
    }
  });

  test(`${name} bounds the length of a reply, also of a compressed one`, async (t) => {
    const [longest, tooLong] = [Buffer.alloc(MAX_BYTES), Buffer.alloc(MAX_BYTES + 1)];
    const codings: [string, (bytes: Buffer) => Buffer][] = [
      ["identity", (bytes) => bytes],
      ["gzip", gzipSync],
      ["deflate", deflateSync],
      ["deflate", deflateRawSync],
      ["gzip, br", (bytes) => brotliCompressSync(gzipSync(bytes))],
    ];
    for (const [coding, encode] of codings) {
      const send = (bytes: Buffer) =>
        post(t, (_, response) => response.writeHead(200, { "content-encoding": coding }).end(encode(bytes)));
      assert.deepEqual(await send(longest), [200, [...longest]], coding);
      await assert.rejects(send(tooLong), /1000 bytes/, coding);
    }
  });

  test(`${name} times out before the headers and within the body`, async (t) => {
    const stalls: RequestListener[] = [() => {}, (_, response) => response.write(BODY)];
    for (const stall of stalls) await assert.rejects(post(t, stall, 500), /timed out/);
  });

  test(`${name} fails with a message if the connection ends early`, async (t) => {
    const cuts: RequestListener[] = [
      (request) => request.socket.destroy(),
      (request) => request.socket.end("not HTTP"),
      (request) => request.socket.end("HTTP/1.1 101 Switching\r\nconnection: upgrade\r\nupgrade: other\r\n\r\n"),
      (request) => request.socket.end("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ncut"),
      (request, response) => response.write(BODY, () => request.socket.destroy()),
    ];
    for (const cut of cuts) await assert.rejects(post(t, cut), { message: /^(?!timed out)./ });
  });
}

const forward: RequestListener = (request, response) => {
  const upstream = httpRequest(directUrl + request.url, { method: request.method, headers: request.headers });
  upstream.on("response", (reply) => reply.pipe(response.writeHead(reply.statusCode ?? 0, reply.headers)));
  request.pipe(upstream);
};

test("a wallet signs although the server closes each idle connection as a request arrives", async (t) => {
  const used = new WeakSet<object>();
  let closed = 0;
  const server = createServer((request, response) => {
    if (used.has(request.socket)) {
      closed++;
      request.socket.resetAndDestroy();
    } else {
      used.add(request.socket);
      forward(request, response);
    }
  });
  await assertSigns(await createWallet("ed25519", { ...newDevice(), url: `http://${await listen(t, server)}` }));
  assert.ok(closed > 0);
});

test("over https, Node signs only with a trusted certificate, and exits with its wallet open", async (t) => {
  const [key, certificate] = [join(folder, "key.pem"), join(folder, "certificate.pem")];
  const subject = ["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"];
  const files = ["-keyout", key, "-out", certificate];
  execFileSync("openssl", ["req", "-x509", "-newkey", "ed25519", "-nodes", ...subject, ...files], { stdio: "pipe" });
  const server = createTlsServer({ key: readFileSync(key), cert: readFileSync(certificate) }, forward);
  const url = `https://${await listen(t, server)}`;
  const options = newDevice();
  await createWallet("ed25519", options);

  assert.match(await signInProcess({ ...options, url }), /^unavailable: .*self-signed certificate/);
  assert.equal(await signInProcess({ ...options, url }, { env: { NODE_EXTRA_CA_CERTS: certificate } }), "signed");
});

test("without a global dispatcher, a wallet uses node:http", async (t) => {
  const codings = new Set<unknown>();
  const server = createServer(forward).on("request", ({ headers }) => codings.add(headers["accept-encoding"]));
  await createWallet("ed25519", { ...newDevice(), url: `http://${await listen(t, server)}` });
  assert.deepEqual([...codings], ["identity"]);
});

test("a worker that has a global dispatcher sends its requests through it", async () => {
  const options = newDevice();
  await createWallet("ed25519", options);
  const script = `
    import ${JSON.stringify(import.meta.resolve("quorate-wallet/worker"))};
    new Headers(); // Loads undici.
    const key = Symbol.for("undici.globalDispatcher.2");
    const headers = { authorization: "Bearer test" };
    globalThis[key] = globalThis[key].compose((next) => (request, handler) => next({ ...request, headers }, handler));`;
  const worker = () => new Worker(new URL(`data:text/javascript,${encodeURIComponent(script)}`), { execArgv: [] });
  await assertSigns(await Wallet.open({ ...options, headers: {}, worker }));
});

test("node:http refuses a reply with more than five codings", async (t) => {
  const server = createServer((request, response) => {
    const codings = Array<string>(Number(request.url?.slice(1))).fill("gzip");
    const body = codings.reduce((bytes) => gzipSync(bytes), Buffer.from(BODY));
    response.writeHead(200, { "content-encoding": codings.join(", ") }).end(body);
  });
  const client = new NodeClient(`http://${await listen(t, server)}`);

  assert.deepEqual([...(await client.post("/5", BODY, PATIENT_MS, MAX_BYTES))[1]], [...BODY]);
  await assert.rejects(client.post("/6", BODY, PATIENT_MS, MAX_BYTES), /5 content codings/);
});
