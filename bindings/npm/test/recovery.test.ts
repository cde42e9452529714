import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { GuardianKey, Wallet } from "quorate-wallet";
import { exitKey, intercept, newDevice } from "./support/server.js";
import {
  assertSigns,
  cardOf,
  collectParts,
  confirm,
  createWallet,
  fails,
  guardians,
  keys,
  MESSAGE,
  startRecovery,
} from "./support/wallets.js";

test("nothing reveals an address until enough guardians have confirmed", async () => {
  const wallet = await Wallet.open(newDevice("exit-1"));
  await fails(wallet.address("bitcoin"), "notFound");
  const { card } = await wallet.create("taproot", guardians, { exitKey });
  await fails(confirm(wallet, [...keys.slice(2), ...keys.slice(2)]), "tooFewGuardians");
  await fails(confirm(wallet, keys, { ...guardians, threshold: 1 }), "wrongWallet");
  await wallet.requestRecovery(card, guardians);
  await fails(wallet.address("bitcoin"), "notRecoverable");
  await fails(wallet.publicKey(), "notRecoverable");
  await fails(wallet.exitKit(), "notRecoverable");
  await fails(wallet.sign([{ scheme: "taprootKeyPath", preimage: MESSAGE }]), "notRecoverable");

  const rehearsal = await wallet.rehearse();
  const answers = await Promise.all(keys.slice(1).map((key) => key.rehearse(card, rehearsal, guardians)));
  const wrapped = answers.map((it) => ` ${it.replace(/.{60}/g, "$&\r\n")}`);
  assert.deepEqual(
    new Set(await wallet.confirmRehearsal(["?", ...wrapped])),
    new Set(keys.slice(1).map((it) => it.guardian.did)),
  );
  assert.equal((await wallet.confirmRehearsal(answers)).length, 2);
  await fails(wallet.confirmRehearsal(answers, { required: 3 }), "tooFewGuardians");
  assert.ok(Buffer.from((await wallet.exitKit()) ?? "", "base64url").includes(Buffer.from(await wallet.publicKey())));
  await wallet.rehearse();
  await fails(wallet.confirmRehearsal(answers), "tooFewGuardians");
});

test("a device without a login vetoes; otherwise the wallet moves", async () => {
  const options = newDevice();
  const [old, next] = [await createWallet("ecdsa", options), await Wallet.open(newDevice(options.name))];
  const [card, key] = [await cardOf(old), await old.publicKey()];
  await fails(next.create("ecdsa", guardians), "nameTaken");
  await fails(next.requestRecovery(await cardOf(await createWallet("ed25519")), guardians), "wrongWallet");
  await old.prepare();
  const vetoed = await startRecovery(next, card);
  for (const guardian of keys) {
    await fails(guardian.approve(card, vetoed.request, "0".repeat(32), guardians), "codeMismatch");
    await fails(guardian.approve(card, vetoed.request, vetoed.code, { ...guardians, threshold: 3 }), "wrongWallet");
  }
  await fails(assertSigns(old), "recoveryPending");
  const loggedOut = await Wallet.open({ ...options, headers: () => Promise.reject(new Error("no session")) });
  await fails(assertSigns(loggedOut), "loginRequired");
  assert.equal((await loggedOut.sync())?.replacesDevice, true);
  await (await Wallet.open({ ...options, headers: () => new Promise(() => {}) })).vetoRecovery();
  await fails(next.releaseBackup(vetoed.request), "staleRequest");
  await assertSigns(old);

  const [request, parts] = await collectParts(next, card);
  await fails(assertSigns(old), "recoveryPending");
  await fails(next.restore(request, parts.slice(1)), "tooFewGuardians");
  await next.restore(request, parts);
  await assertSigns(next, key);
  await fails(assertSigns(old), "wrongDevice");
});

test("after a veto that follows the release, any call refreshes, and the wallet asks for new guardians", async () => {
  const options = newDevice();
  const [old, next] = [await createWallet("ecdsa", options), await Wallet.open(newDevice(options.name))];
  const [card, loggedOut] = [await cardOf(old), await Wallet.open({ ...options, headers: {} })];
  const state = async () => old.info().then((it) => [it?.epoch, it?.shouldChangeGuardians]);

  let epoch = 0;
  for (const call of [() => assertSigns(old), () => old.sync(), () => old.refresh()]) {
    await old.prepare();
    const parts = await collectParts(next, card);
    assert.ok(await old.sync());
    assert.deepEqual(await state(), [epoch, false]);

    await loggedOut.vetoRecovery();
    await fails(next.restore(...parts), "staleRequest");
    await call();
    assert.deepEqual(await state(), [++epoch, true]);
    await assertSigns(old);

    await old.changeGuardians((await startRecovery(old, card)).request);
    assert.deepEqual(await state(), [++epoch, false]);
  }
});

test("the refresh waits for a login, and repeating an earlier change of guardians does not end the warning", async () => {
  const options = newDevice();
  const [old, next] = [await createWallet("ed25519", options), await Wallet.open(newDevice(options.name))];
  const [card, loggedOut] = [await cardOf(old), await Wallet.open({ ...options, headers: {} })];
  const change = await startRecovery(old, card);
  await old.changeGuardians(change.request);
  await collectParts(next, card);

  await loggedOut.vetoRecovery();
  await fails(loggedOut.sync(), "loginRequired");

  await assertSigns(old);
  assert.equal((await old.changeGuardians(change.request)).shouldChangeGuardians, true);
});

test("a refresh that fails after such a veto is completed later, and the warning stays", async () => {
  const options = newDevice();
  const [old, next] = [await createWallet("ed25519", options), await Wallet.open(newDevice(options.name))];
  const card = await cardOf(old);
  for (let [step, isHit] = [0, true]; isHit; step++) {
    await collectParts(next, card);
    await old.vetoRecovery();
    const exchanges = await intercept(
      () => old.sync().catch(() => {}),
      (it, index) => index === step && Object.assign(it, { status: 500 }),
    );
    isHit = exchanges.length > step;

    await assertSigns(old);
    assert.equal((await old.info())?.shouldChangeGuardians, true);
    await old.changeGuardians((await startRecovery(old, card)).request);
  }
});

test("new guardians approve their change, and former ones can then neither confirm nor recover", async () => {
  const options = newDevice();
  const [wallet, key] = [await createWallet("ed25519", options), await GuardianKey.open(randomBytes(32))];
  const [card, next] = [await cardOf(wallet), { threshold: 1, members: [key.guardian] }];
  await wallet.rehearse();
  await fails(startRecovery(wallet, card, next), "tooFewGuardians");
  assert.equal(await wallet.sync(), undefined);

  const { request, code } = await wallet.requestRecovery(card, next);
  const approvals = await Promise.all([...keys, key].map((it) => it.approve(card, request, code, next)));
  await wallet.startRecovery(request, approvals);
  assert.deepEqual((await wallet.changeGuardians(request)).guardians, next);
  await fails(wallet.confirmRehearsal([]), "staleRequest");
  await fails(confirm(wallet, keys, next), "wrongWallet");
  assert.deepEqual(await confirm(wallet, [key], next), [key.guardian.did]);
  await fails(startRecovery(await Wallet.open(newDevice(options.name)), card), "tooFewGuardians");
});
