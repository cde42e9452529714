// A hostile server, a bad network, and stores that are shared, damaged or rolled back.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type ErrorCode, Wallet } from "quorate-wallet";
import { falsifyShare } from "./support/forgery.js";
import { directUrl, type Exchange, intercept, newDevice } from "./support/server.js";
import { assertSigns, cardOf, createWallet, fails, guardians, MESSAGE, startRecovery } from "./support/wallets.js";

test("a false signature share blocks every handle until the user decides", async () => {
  const options = newDevice();
  const [wallet, other] = [await createWallet("ed25519", options), await Wallet.open(options)];
  for (const handle of [wallet, other]) await assertSigns(handle);
  const signAll = async (): Promise<void> => {
    for (const handle of [wallet, wallet, other, await Wallet.open(options)])
      await fails(assertSigns(handle), "blocked");
  };
  assert.equal((await intercept(signAll, (it) => falsifyShare(options.name, it))).length, 1);
  await wallet.unblock();
  await assertSigns(wallet);
});

test("a failed check blocks even if another handle writes meanwhile, or the write fails", async () => {
  const options = newDevice();
  const [wallet, other] = [await createWallet("ed25519", options), await Wallet.open(options)];
  async function failCheck(meanwhile: () => unknown): Promise<void> {
    await wallet.unblock();
    await wallet.prepare();
    await intercept(
      () => fails(assertSigns(wallet), "blocked"),
      (it, index) => index === 0 && Promise.all([falsifyShare(options.name, it), meanwhile()]),
    );
  }
  await failCheck(() => other.prepare());
  await fails(assertSigns(other), "blocked");
  await failCheck(() => fs.renameSync(options.store, `${options.store}.away`));
  fs.renameSync(`${options.store}.away`, options.store);
  await fails(assertSigns(wallet), "blocked");
});

test("looking into an empty store does not bind it to a secret", async () => {
  const options = newDevice();
  const early = await Wallet.open({ ...options, secret: randomBytes(32) });
  assert.equal(await early.info(), undefined);
  await fails(early.sync(), "notFound");
  await assertSigns(await createWallet("ed25519", options));
});

test("a store that is replaced during a call is kept, and a crash leaves no old snapshot", async () => {
  const options = newDevice();
  const [wallet, folder] = [await createWallet("ed25519", options), join(options.store, options.name)];
  const file = join(folder, ...fs.readdirSync(folder));
  fs.copyFileSync(file, join(folder, `${Number.parseInt(basename(file), 10) - 1}.snapshot`));
  await (await Wallet.open(options)).info();
  await intercept(
    () => fails(wallet.rehearse(), "storage"),
    () => fs.writeFileSync(file, "another"),
  );
  assert.deepEqual(
    fs.readdirSync(folder).map((it) => fs.readFileSync(join(folder, it), "utf8")),
    ["another"],
  );
});

test("each bad reply gives a typed error after a bounded number of requests", async () => {
  const options = newDevice();
  const wallet = await createWallet("ed25519", options);
  const [, earlier] = await intercept(() => assertSigns(wallet));
  const cases: [Partial<Exchange>, ErrorCode, number][] = [
    [{ reply: earlier?.reply }, "invalidReply", 1],
    [{ reply: Buffer.from("<html>") }, "invalidReply", 1],
    [{ reply: Buffer.alloc(0) }, "invalidReply", 1],
    [{ reply: Buffer.alloc(20 << 20) }, "unavailable", 5],
    [{ status: 307, location: `${directUrl}/${options.name}/any` }, "unavailable", 1],
    [{ status: 400 }, "invalidReply", 1],
    [{ status: 403 }, "unavailable", 2],
    [{ status: 410 }, "unavailable", 2],
    [{ status: 423 }, "frozen", 1],
  ];
  for (const [change, code, requests] of cases) {
    assert.equal(
      (
        await intercept(
          () => fails(assertSigns(wallet), code),
          (it) => Object.assign(it, change),
        )
      ).length,
      requests,
    );
    await assertSigns(wallet);
  }
});

test("an unsigned refusal does not say that the wallet has moved", async () => {
  const wallet = await createWallet("ed25519");
  const forbidden = { code: "unavailable", message: /HTTP 403/ };
  await intercept(
    () =>
      Promise.all([wallet.sync(), wallet.refresh(), wallet.vetoRecovery()].map((it) => assert.rejects(it, forbidden))),
    (it) => Object.assign(it, { status: 403 }),
  );
  await intercept(
    () => assert.rejects(assertSigns(wallet), forbidden),
    (it, index) => index === 0 && Object.assign(it, { status: 403 }),
  );
  await assertSigns(wallet);
});

test("close and disconnect wait for earlier calls", async () => {
  const options = newDevice();
  const slow = await createWallet("ecdsa", { ...options, headers: () => sleep(50, { authorization: "Bearer test" }) });
  await Promise.all([slow.prepare(), slow.disconnect()]);
  assert.equal((await intercept(() => assertSigns(slow))).length, 3);
  await startRecovery(await Wallet.open(newDevice(options.name)), await cardOf(slow));
  await Promise.all([slow.vetoRecovery(), slow.address("ethereum"), slow.close(), fails(slow.sync(), "closed")]);
  assert.equal(await (await Wallet.open(options)).sync(), undefined);
});

test("a stalled server does not hold up reads", async () => {
  const wallet = await createWallet("ecdsa");
  const address = await wallet.address("ethereum");
  // The reply waits for the read, so the sync would time out if the read waited for the sync.
  await intercept(
    () => wallet.sync(),
    async () => assert.equal(await wallet.address("ethereum"), address),
  );
});

test("the largest batch completes at 640 kbit/s", async () => {
  const wallet = await createWallet("ecdsa");
  const batch = Array.from({ length: 16 }, () => ({ scheme: "ecdsaSha256", preimage: MESSAGE }) as const);
  const bytesPerMs = 80;
  const exchanges = await intercept(
    () => wallet.sign(batch),
    ({ request, reply }) => sleep((request.length + reply.length) / bytesPerMs),
  );
  assert.equal(exchanges.length, 3);
});

test("a login can be a Headers object or pairs", async () => {
  const options = newDevice();
  await createWallet("ed25519", options);
  const pairs: [string, string][] = [["authorization", "Bearer test"]];
  for (const headers of [new Headers(pairs), () => new Headers(pairs), new Map(pairs), pairs]) {
    await assertSigns(await Wallet.open({ ...options, headers }));
  }
  for (const headers of ["Bearer test", [null]]) {
    await fails(assertSigns(await Wallet.open({ ...options, headers } as never)), "invalidArgument");
  }
});

test("neither a pending login nor a malformed one blocks a veto", async () => {
  const options = newDevice();
  const [card, next] = [
    await cardOf(await createWallet("ed25519", options)),
    await Wallet.open(newDevice(options.name)),
  ];
  const malformed: Record<string, string>[] = [{ authorization: "a\nb" }, { authorization: "a\x01b" }, { "a b": "c" }];
  for (const headers of malformed) {
    const wallet = await Wallet.open({ ...options, headers });
    await fails(wallet.refresh(), "invalidArgument");
    await startRecovery(next, card);
    assert.ok(await wallet.sync());
    await wallet.vetoRecovery();
    await fails(wallet.vetoRecovery(), "loginRequired");
  }
  const waiting = await Wallet.open({ ...options, headers: () => new Promise(() => {}) });
  await startRecovery(next, card);
  void waiting.refresh();
  void waiting.disconnect();
  await waiting.vetoRecovery();
});

test("the error of a failed login is the cause of loginRequired, also in calls that try without one", async () => {
  const options = newDevice();
  await createWallet("ed25519", options);
  const cause = new Error("the passkey was replaced");
  const wallet = await Wallet.open({ ...options, headers: () => Promise.reject(cause) });
  for (const call of [() => wallet.refresh(), () => wallet.sync(), () => wallet.vetoRecovery()])
    await assert.rejects(call, { code: "loginRequired", cause });
});

test("lost replies and lost channels are retried, and charged once", async () => {
  const wallet = await createWallet("ecdsa");
  const pay = (amount: number, idempotencyKey?: string) =>
    assertSigns(wallet, undefined, { context: Uint8Array.of(amount), idempotencyKey });
  const sent = await intercept(
    () => pay(60),
    (it, index) => Object.assign(it, { isLost: index % 2 === 0 }),
  );
  assert.deepEqual([sent.length, new Set(sent.map((it) => it.request.toString("hex"))).size], [6, 3]);
  await intercept(
    () => pay(60),
    (it, index) => index === 1 && Object.assign(it, { status: 410 }),
  );
  await fails(pay(41, "second"), "limitExceeded");
  await fails(pay(0, "second"), "declined");
  await pay(40, "second");
  await fails(
    wallet.sign([{ scheme: "ecdsaSha256", preimage: Uint8Array.of(1) }], { idempotencyKey: "second" }),
    "idempotencyMismatch",
  );
});

test("a restored store repeats no nonce, and is stale after a refresh", async () => {
  const options = newDevice();
  const wallet = await createWallet("ed25519", options);
  const copies = ["a", "b"].map((it) => ({ ...options, store: options.store + it }));
  const commitments = new Set<string | undefined>();
  for (const copy of copies) {
    fs.cpSync(options.store, copy.store, { recursive: true });
    const [, signing] = await intercept(async () => assertSigns(await Wallet.open(copy)));
    // The device's two nonce commitments come before the signatures of the frame and of the request.
    commitments.add(signing?.request.subarray(-192, -128).toString("hex"));
  }
  assert.equal(commitments.size, 2);
  await wallet.refresh();
  for (const copy of copies) await fails(assertSigns(await Wallet.open(copy)), "staleShare");
});

test("a handle that another one overtakes in a refresh loses no share", async () => {
  const options = newDevice();
  const [wallet, other] = [await createWallet("ed25519", options), await Wallet.open(options)];
  const [key, codes] = [await wallet.publicKey(), new Set<string>()];
  for (const step of (await intercept(() => wallet.refresh())).keys()) {
    await intercept(
      () => wallet.refresh().catch((error) => codes.add(error.code)),
      (_, index) => index === step && other.refresh(),
    );
    for (const handle of [wallet, other]) await assertSigns(handle, key);
  }
  assert.ok(codes.has("storage"), [...codes].join());
  assert.equal(fs.readdirSync(join(options.store, options.name)).length, 1);
});

test("a store is private, and is never replaced if it does not decrypt", async () => {
  const options = newDevice();
  const [wallet, folder] = [await createWallet("ed25519", options), join(options.store, options.name)];
  const file = join(folder, ...fs.readdirSync(folder));
  const stored = fs.readFileSync(file);
  assert.equal(fs.statSync(file).mode & 0o077, 0);
  assert.ok(!stored.includes(Buffer.from(await wallet.publicKey())));
  await fails((await Wallet.open({ ...options, secret: randomBytes(32) })).create("ed25519", guardians), "locked");
  fs.cpSync(folder, join(options.store, "other"), { recursive: true });
  await fails((await Wallet.open({ ...options, name: "other" })).info(), "locked");
  for (const [length, code] of [
    [0, "storage"],
    [5, "locked"],
    [stored.length - 1, "locked"],
  ] as const) {
    fs.writeFileSync(file, stored.subarray(0, length));
    await fails(wallet.create("ed25519", guardians), code);
  }
  fs.writeFileSync(file, stored);
  await assertSigns(wallet);
});

test("invalid options are refused, and a closed wallet answers", async () => {
  const changes = [
    { name: "../up" },
    { name: undefined },
    { serverKey: "00" },
    { url: "http://wallet.invalid" },
    { url: "wallet" },
    { secret: undefined },
    { secret: new Uint8Array(16) },
    { store: undefined },
    { credentials: "always" },
    { wasmUrl: "module.wasm" },
  ];
  for (const change of changes) await fails(Wallet.open({ ...newDevice(), ...change } as never), "invalidArgument");
  const wallet = await Wallet.open(newDevice());
  await Promise.all([wallet.info(), wallet.close(), fails(wallet.info(), "closed"), wallet.close()]);
});
