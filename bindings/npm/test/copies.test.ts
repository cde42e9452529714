import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { type KeyType, Wallet } from "quorate-wallet";
import { intercept, newDevice } from "./support/server.js";
import { assertSigns, cardOf, collectParts, createWallet, fails, guardians, startRecovery } from "./support/wallets.js";

/** Returns a wallet with a copy, and a function that opens an empty store for it. */
async function withCopy(keyType: KeyType = "ed25519") {
  const options = { ...newDevice(), copySecret: randomBytes(32) };
  const wallet = await createWallet(keyType, options);
  assert.equal((await wallet.info())?.hasCopy, false);
  assert.equal((await wallet.enableCopy()).hasCopy, true);

  const openEmpty = (copySecret = options.copySecret) => Wallet.open({ ...newDevice(options.name), copySecret });
  const second = await openEmpty();
  assert.deepEqual(await second.importCopy(), await wallet.info());
  return { options, wallet, second, openEmpty, key: await wallet.publicKey() };
}

for (const keyType of ["ecdsa", "ed25519"] as const) {
  test(`two stores of an ${keyType} wallet sign in turn, and follow each other's refreshes`, async () => {
    const { wallet, second, key } = await withCopy(keyType);
    const nonces = new Set<string>();
    for (const refreshing of [undefined, wallet, second]) {
      await refreshing?.refresh();
      for (const it of [second, wallet, second]) nonces.add((await assertSigns(it, key)).bytes.slice(0, 32).join());
    }
    assert.deepEqual([nonces.size, (await wallet.info())?.epoch, (await second.info())?.epoch], [9, 3, 3]);
  });
}

test("stores share their limits", async () => {
  const { wallet, second, key } = await withCopy();
  await assertSigns(wallet, key, { idempotencyKey: "first", context: Uint8Array.of(60) });
  await fails(assertSigns(second, key, { idempotencyKey: "second", context: Uint8Array.of(60) }), "limitExceeded");
});

test("an import needs the secret and the login, and a failed one leaves the store empty", async () => {
  const { options, openEmpty } = await withCopy();
  const wrong = await openEmpty(randomBytes(32));
  await fails(wrong.importCopy(), "noCopy");
  assert.equal(await wrong.info(), undefined);

  const { name, copySecret } = options;
  await fails((await Wallet.open({ ...newDevice(name), copySecret, headers: {} })).importCopy(), "loginRequired");
  await fails((await Wallet.open(newDevice(name))).importCopy(), "locked");
  await fails(Wallet.open({ ...newDevice(name), copySecret: new Uint8Array(31) }), "invalidArgument");
});

test("a refresh needs the copy's secret, and signing does not", async () => {
  const { options, key } = await withCopy();
  for (const copySecret of [undefined, randomBytes(32)]) {
    const wallet = await Wallet.open({ ...options, copySecret });
    await fails(wallet.refresh(), "locked");
    await assertSigns(wallet, key);
  }
});

test("a new secret shuts out the stores that have the old one", async () => {
  const { options, second, openEmpty, key } = await withCopy();
  const copySecret = randomBytes(32);
  await (await Wallet.open({ ...options, copySecret })).enableCopy();
  await fails(assertSigns(second, key), "staleShare");
  await fails(second.importCopy(), "noCopy");
  await fails(second.enableCopy(), "staleShare");

  const third = await openEmpty(copySecret);
  await third.importCopy();
  await assertSigns(third, key);
});

/** Returns the number of requests in a sync that finds a stale share. */
async function staleSyncRequests(wallet: Wallet): Promise<number> {
  return (await intercept(() => fails(wallet.sync(), "staleShare"))).length;
}

test("a store that is shut out fetches the copy once", async () => {
  const { options, second } = await withCopy();
  const withoutFetch = (await intercept(() => second.sync())).length;
  await (await Wallet.open({ ...options, copySecret: randomBytes(32) })).enableCopy();

  assert.ok((await staleSyncRequests(second)) > withoutFetch);
  assert.equal(await staleSyncRequests(second), withoutFetch);
  assert.equal((await second.info())?.hasNewGuardians, false);
});

test("a store reports another's change of guardians, and fetches no copy again until it is told to import", async () => {
  const { options, wallet, second, key } = await withCopy();
  const withoutFetch = (await intercept(() => wallet.sync())).length;
  await second.changeGuardians((await startRecovery(second, await cardOf(second))).request);

  assert.ok((await staleSyncRequests(wallet)) > withoutFetch);
  const reopened = await Wallet.open(options);
  assert.equal(await staleSyncRequests(reopened), withoutFetch);
  assert.equal((await reopened.info())?.hasNewGuardians, true);

  assert.equal((await reopened.importCopy()).hasNewGuardians, false);
  await second.refresh();
  await assertSigns(wallet, key);
});

test("a disabled copy is gone, and shuts out the other stores", async () => {
  const { wallet, second, openEmpty, key } = await withCopy();
  assert.equal((await wallet.disableCopy()).hasCopy, false);
  await fails((await openEmpty()).importCopy(), "noCopy");
  await fails(assertSigns(second, key), "staleShare");
  await assertSigns(wallet, key);
});

test("a copy needs a confirmed rehearsal, and does not outlive a recovery", async () => {
  const unconfirmed = await Wallet.open({ ...newDevice(), copySecret: randomBytes(32) });
  await unconfirmed.create("ed25519", guardians);
  await fails(unconfirmed.enableCopy(), "notRecoverable");

  const { wallet, openEmpty } = await withCopy();
  const recovered = await openEmpty();
  assert.equal((await recovered.restore(...(await collectParts(recovered, await cardOf(wallet))))).hasCopy, false);
  await fails((await openEmpty()).importCopy(), "noCopy");
});
