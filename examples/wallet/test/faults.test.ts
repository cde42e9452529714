// Crashes, lost replies, evicted storage and a server whose answers change.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { chromium, type Route } from "playwright-core";
import { createWallet, newPerson, saveRecoveryKey, startRecovery, syncTo, WALLET_REQUESTS } from "./owner.js";
import { Person } from "./person.js";
import { assertReceived, browser, launchOptions, mails, rpcUrl, takeMail, url } from "./site.js";

const CREATION_REQUESTS = 3;

/** Returns a function that starts a browser on one profile on disk, with a function that kills that browser. */
function newProfile(t: TestContext): () => Promise<[Person, () => Promise<void>]> {
  const folder = mkdtempSync(join(tmpdir(), "example-wallet-profile-"));
  process.on("exit", () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  return async () => {
    const profile = await chromium.launchPersistentContext(folder, launchOptions);
    t.after(() => profile.close());
    const session = (await profile.browser()?.newBrowserCDPSession()) ?? assert.fail("no browser");
    const { processInfo } = await session.send("SystemInfo.getProcessInfo");
    const { id } = processInfo.find((it) => it.type === "browser") ?? assert.fail("no browser process");
    async function crash(): Promise<void> {
      const closed = profile.waitForEvent("close");
      // Playwright gives the browser a process group, which includes its storage service.
      process.kill(-id, "SIGKILL");
      await closed;
    }
    return [await Person.at(profile, url), crash];
  };
}

/** Stands for a server that signs one false answer. */
function answerSyncFalsely(): void {
  const post = Worker.prototype.postMessage;
  Worker.prototype.postMessage = function (request: { id?: number; command?: unknown }): void {
    if (request.command === "sync") {
      Worker.prototype.postMessage = post;
      const data = { id: request.id, code: "wrongDevice", reason: "" };
      setTimeout(() => this.dispatchEvent(new MessageEvent("message", { data })));
    } else {
      post.call(this, request);
    }
  };
}

async function loseReply(route: Route): Promise<void> {
  await route.fetch();
  await route.fulfill({ status: 500, body: "The reply was lost.", headers: { "access-control-allow-origin": url } });
}

test("a crash after the broadcast does not lead to a second payment", async (t) => {
  const [launch, phone] = [newProfile(t), await newPerson(t)];
  await createWallet(phone);
  const [before, crash] = await launch();
  await syncTo(before, phone);
  await before.review("0.3");
  const broadcast = new EventTarget();
  await before.page.route(`${rpcUrl}/`, async (route) => {
    if (!route.request().postData()?.includes("eth_sendRawTransaction")) return route.continue();
    await route.fetch();
    broadcast.dispatchEvent(new Event("done"));
  });
  await Promise.all([once(broadcast, "done"), before.submit("Pay")]);
  await crash();

  const [after] = await launch();
  await syncTo(after, phone);
  await after.submit("Continue your payment");
  await after.submit("Finish");
  await after.sees("Payment sent");
  await assertReceived("0.3");
});

test("a tab with a cancelled draft does not forget an equal payment that was sent", async (t) => {
  const profile = await browser.newContext();
  t.after(() => profile.close());
  const first = await Person.at(profile, url);
  await createWallet(first);
  const second = await Person.at(profile, url);
  const draft = (): Promise<void> => first.review("0.2", `0x${"7".repeat(40)}`);
  await draft();
  await syncTo(second, first);
  await second.submit("Continue your payment");
  await second.sees("Review your payment");
  await first.submit("Back");
  await first.sees("Send ETH");
  await first.submit("Back");
  await first.sees("Your address");
  await second.submit("Pay");
  await second.sees("Another tab has handled");
  await draft();
  await first.submit("Pay");
  await first.sees("Payment sent");
  await second.submit("Done");
  await second.sees("Continue your payment");
});

test("a cancelled passkey prompt, and a passkey without a PRF, are explained", async (t) => {
  const phone = await newPerson(t, false);
  await phone.submit("Sign in with a passkey");
  await phone.sees("The passkey prompt was cancelled or failed");
  await phone.submit("Create a wallet", "no-prf@example.org");
  await phone.sees("This passkey cannot encrypt data", "passkey-errors");
});

test("a proxy's refusal does not end the watch for recoveries", async (t) => {
  const phone = await newPerson(t);
  const owner = await createWallet(phone);
  await phone.page.context().route(WALLET_REQUESTS, (route) => route.fulfill({ status: 403 }));
  await phone.sees("The server did not answer", "offline");
  await phone.page.context().unrouteAll();
  await startRecovery(t, owner);
  await phone.sees("Someone is recovering your wallet");
  await phone.sees("Your address");
});

test("the screen for a lost share still warns of a recovery", async (t) => {
  const phone = await newPerson(t);
  const owner = await createWallet(phone);
  await phone.page.evaluate(answerSyncFalsely);
  await phone.sees("Your wallet has moved");
  await startRecovery(t, owner);
  await phone.sees("Someone is recovering your wallet", "moved-warning");
});

test("a device that is set up again imports the copy", async (t) => {
  const phone = await newPerson(t);
  await createWallet(phone);
  const address = await phone.read();
  await phone.page.evaluate(answerSyncFalsely);
  await phone.sees("Your wallet has moved", "moved");
  await phone.submit("Set up this device again");
  assert.equal(await phone.read(), address);
  await phone.pay("0.1", `0x${"6".repeat(40)}`);
});

test("a creation continues after a lost reply and a reload", async (t) => {
  for (const failing of [1, CREATION_REQUESTS]) {
    const phone = await newPerson(t);
    let requests = 0;
    await phone.page
      .context()
      .route(WALLET_REQUESTS, (route) => (++requests === failing ? loseReply(route) : route.continue()));
    await phone.submit("Create a wallet", "lost-reply@example.org");
    await phone.sees("The server did not answer");
    await phone.signInAgain();
    await saveRecoveryKey(phone);
  }
});

test("an account without a wallet can create one after a lost registration and an eviction", async (t) => {
  const phone = await newPerson(t);
  await phone.page.route("**/api/register", loseReply);
  await phone.submit("Create a wallet", "lost-registration@example.org");
  await phone.sees("The server did not answer");
  await phone.evictStorage();
  await phone.signInAgain();
  await phone.submit("I have not created a wallet yet");
  await saveRecoveryKey(phone);
});

test("a shut-out that fails at its last step says so, and a later sign-in finishes it", async (t) => {
  const [phone, thief] = [await newPerson(t), await newPerson(t)];
  await createWallet(phone);
  await syncTo(thief, phone);
  await thief.sees("5 ETH");
  await phone.page.route("**/api/remove-other-passkeys", (route) => route.abort());
  await phone.submit("Shut out a stolen device");
  await phone.submit("Replace my passkey");
  await phone.sees("Your old passkeys still sign in", "shut-out-unfinished");

  // The thief has a login, but the new secret alone stops it.
  await thief.sees("This device has lost its half of the key");
  await thief.submit("Set up this device again");
  await thief.sees("does not open your wallet");
  await thief.submit("Try this device's earlier key");
  await thief.sees("This device has lost its half of the key");

  await phone.page.unrouteAll();
  await phone.signInAgain();
  await phone.sees("Only your new passkey works now");
  await thief.evictStorage();
  await thief.signInAgain();
  await thief.sees("This passkey is unknown, or was replaced");
});

test("a mailed code adds one passkey, and opens no wallet", async (t) => {
  const [phone, other] = [await newPerson(t), await newPerson(t)];
  const { email } = await createWallet(phone);
  await other.open(`${url}/#lost-passkey`);
  await other.submit("Mail me a code", email);
  const code = await takeMail(email, "enter this code");
  await other.submit("Create a new passkey", code);
  await other.sees("does not open your wallet");
  await other.open(`${url}/#lost-passkey`);
  await other.submit("Create a new passkey", code);
  await other.sees("This code is wrong or has expired");
});

test("the backend refuses a request without a session, a stale write and an unsigned event", async (t) => {
  const guardian = await newPerson(t);
  await guardian.open(`${url}/#guardian`);
  const saving = guardian.page.waitForRequest((it) => it.url().endsWith("/guardian-data") && it.method() === "POST");
  await guardian.submit("Become a guardian", "Bob");
  const contact = await guardian.copy("Contact");
  const { authorization = "" } = (await saving).headers();
  async function status(path: string, body: object, headers: Record<string, string> = {}): Promise<number> {
    const init = { method: "POST", headers: { "content-type": "application/json", ...headers } };
    return (await fetch(url + path, { ...init, body: JSON.stringify(body) })).status;
  }

  assert.equal(await status("/api/guardian-data", { text: "other" }), 401);
  assert.equal(await status("/api/guardian-data", { text: "other" }, { authorization }), 409);
  assert.equal(await status("/api/token", {}), 401);
  assert.equal(await status("/api/token", {}, { authorization }), 401);
  assert.equal(await status("/api/register", {}), 400);
  const count = mails.length;
  assert.equal(await status("/events", { type: "recovery.requested", data: { name: "alice" } }), 401);
  assert.equal(mails.length, count);

  await guardian.openAsGuardian(`${url}/#guardian`);
  assert.equal(await guardian.copy("Contact"), contact);
  assert.deepEqual(Person.faults, []);
});
