// An owner with two open devices: changes of guardians, shut-outs, vetoes, and the mails about them.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { GuardianKey } from "quorate-wallet";
import { pack } from "../src/messages.js";
import { createWallet, newPerson, type Owner, startRecovery, syncTo } from "./owner.js";
import { Person } from "./person.js";
import { DELAY_SECONDS, mailsTo, takeMail, url } from "./site.js";

const COPY_MAIL = "A device has asked for your wallet";
const ANY_BROWSER = "Your passkey opens this wallet in any browser";
/** An open page checks the server three times in this time. */
const THREE_CHECKS_MS = 10_000;

/** Returns two devices on their home screens, and an owner without unread mail. */
async function twoDevices(t: TestContext): Promise<{ owner: Owner; phone: Person; laptop: Person }> {
  const phone = await newPerson(t);
  const laptop = await newPerson(t);
  const owner = await createWallet(phone);
  await syncTo(laptop, phone);
  await laptop.sees("5 ETH");
  await takeMail(owner.email, COPY_MAIL);
  return { owner, phone, laptop };
}

/** Returns the entries of the form for three guardians. */
async function guardianEntries(...names: string[]): Promise<string[]> {
  const entries: string[] = [];
  for (const name of names) {
    const key = await GuardianKey.open(randomBytes(32));
    entries.push(name, pack("contact", key.guardian));
    await key.close();
  }
  return entries;
}

async function startChange(device: Person, { recoveryKey }: Owner): Promise<void> {
  await device.submit("Add guardians");
  await device.submit("Continue", ...(await guardianEntries("Ann", "Ben", "Cy")), recoveryKey);
  await device.sees("Your guardians are being added");
}

async function finishChange(device: Person): Promise<void> {
  await sleep(DELAY_SECONDS * 1_000);
  await device.submit("Continue");
  await device.sees("Ask them to confirm");
}

test("a second device that is open during a change of guardians asks about it, and causes two mails", async (t) => {
  const { owner, phone, laptop } = await twoDevices(t);
  await startChange(phone, owner);
  await laptop.sees("Someone is recovering your wallet or changing its guardians");
  await finishChange(phone);

  await laptop.sees("Did you finish that change yourself", "new-guardians");
  await sleep(THREE_CHECKS_MS);
  await laptop.signInAgain();
  await laptop.sees("Did you finish that change yourself");
  assert.equal(mailsTo(owner.email, COPY_MAIL).length, 1);

  await laptop.submit("Yes, that was me");
  await laptop.sees("any two of your three guardians");
  await laptop.pay("0.1");
  await sleep(THREE_CHECKS_MS);
  assert.equal(await laptop.page.locator(".warning").count(), 0);
  await takeMail(owner.email, "a change of guardians has started");
  assert.equal(mailsTo(owner.email, COPY_MAIL).length, 2);
  assert.equal(mailsTo(owner.email).length, 2);
});

test("an owner who did not finish the change shuts out the device that did, which causes one mail", async (t) => {
  const { owner, phone: thief, laptop } = await twoDevices(t);
  await startChange(thief, owner);
  await finishChange(thief);

  // With its login, the thief's page would go on asking for the copy.
  await laptop.page.route("**/api/remove-other-passkeys", (route) => route.abort());
  await laptop.submit("No, shut them out");
  await laptop.sees("Do this first");
  await takeMail(owner.email, COPY_MAIL);
  await takeMail(owner.email, COPY_MAIL);
  await laptop.submit("Replace my passkey");
  await laptop.sees("Your old passkeys still sign in");
  // This is the import under the new passkey.
  await takeMail(owner.email, COPY_MAIL);

  await thief.sees("This device has lost its half of the key");
  await sleep(THREE_CHECKS_MS);
  assert.equal(mailsTo(owner.email, COPY_MAIL).length, 1);
});

test("a change of guardians that another device cancels ends on the device that started it", async (t) => {
  const { owner, phone, laptop } = await twoDevices(t);
  await startChange(phone, owner);
  await laptop.submit("Cancel it");
  await phone.sees("Your change was cancelled", "change-cancelled");
  await phone.submit("Back");
  await phone.sees("Your change of guardians was cancelled");

  await startChange(phone, owner);
  await phone.submit("Back");
  await phone.sees("Finish adding guardians");
  await laptop.submit("Cancel it");
  await phone.sees("Your change of guardians was cancelled");
});

test("a guardian's name must have a visible character", async (t) => {
  const phone = await newPerson(t);
  const { recoveryKey } = await createWallet(phone);
  await phone.submit("Add guardians");
  await phone.submit("Continue", ...(await guardianEntries("Ann", "  ", "Cy")), recoveryKey);
  await phone.sees("A field has only spaces");

  await phone.open(`${url}/#guardian`);
  await phone.submit("Become a guardian", " \u200b");
  await phone.sees("A field has only spaces");
});

test("a recovery's warning stays in view, and after the veto every device and a mail say what to do", async (t) => {
  const { owner, phone, laptop } = await twoDevices(t);
  await phone.page.getByText("Your devices").scrollIntoViewIfNeeded();
  await startRecovery(t, owner);
  await phone.sees("cancel it before");
  await phone.page.evaluate(() => scrollTo(0, document.body.scrollHeight));
  const box = await phone.page.getByText("Someone is recovering").boundingBox();
  assert.ok(box && box.y >= 0 && box.y < 100, `the warning is at ${box?.y}`);
  await phone.sees("It can finish at any moment", "veto-overdue");

  await phone.submit("Cancel it");
  await phone.sees("The attempt was cancelled", "cancelled");
  await takeMail(owner.email, "somebody can try again");
  await laptop.signInAgain();
  await laptop.sees("The attempt was cancelled");
  await laptop.submit("Dismiss");
  await sleep(THREE_CHECKS_MS);
  assert.equal(await laptop.shows("The attempt was cancelled"), false);

  await phone.submit("Shut them out");
  await phone.submit("Replace my passkey");
  await phone.sees("Only your new passkey works now");
  await phone.submit("Continue");
  await phone.sees(ANY_BROWSER);
  assert.equal(await phone.shows("The attempt was cancelled"), false);
});

test("a shut-out that is interrupted after its refresh says so, and finishes with the same passkey", async (t) => {
  const { phone, laptop: thief } = await twoDevices(t);
  const oldPasskey = phone.passkey;
  await phone.submit("Shut out a stolen device");
  await phone.page.route("**/api/settings", (route) => route.abort(), { times: 1 });
  await phone.submit("Replace my passkey");
  await phone.sees("The shut-out is not finished", "shut-out-interrupted");
  await thief.sees("This device has lost its half of the key");

  await phone.submit("Back");
  await phone.sees("Your address");
  const newPasskey = phone.passkey;
  phone.passkey = oldPasskey;
  await phone.signInAgain();
  await phone.sees("The shut-out is not finished", "home-interrupted");
  assert.equal(await phone.shows(ANY_BROWSER), false);

  await phone.submit("Try again");
  await phone.submit("Finish with the new passkey");
  await phone.sees("Only your new passkey works now");
  assert.equal(phone.passkey, oldPasskey, "the page made a third passkey");
  await phone.evictStorage();
  phone.passkey = newPasskey;
  await phone.signInAgain();
  await phone.sees(ANY_BROWSER);
  // The thief's page is still open, and learns the reason with its next token.
  await thief.sees("This passkey was replaced");
});

test("a dropped request is not reported as the end of a session", async (t) => {
  const phone = await newPerson(t);
  await createWallet(phone);
  await phone.page.route("**/api/token", (route) => route.abort());
  await phone.signInAgain();
  await phone.sees("cannot check for recoveries. The server did not answer");
  await phone.page.unrouteAll();
  await phone.page.getByText("cannot check for recoveries").waitFor({ state: "detached" });

  await phone.page.route("**/api/login", (route) => route.abort(), { times: 1 });
  await phone.signInAgain();
  await phone.sees("You are not signed in");
  await phone.sees("The server did not answer");
  await phone.submit("Sign in again");
  await phone.submit("Sign in with a passkey");
  await phone.sees("Your address");
});

test("signing out ends the session", async (t) => {
  const phone = await newPerson(t);
  const tokenRequest = phone.page.waitForRequest("**/api/token");
  await createWallet(phone);
  const { authorization = "" } = (await tokenRequest).headers();
  await phone.submit("Sign out");
  await phone.sees("Sign in with a passkey");

  const response = await phone.page.request.post(`${url}/api/token`, { headers: { authorization } });
  assert.equal(response.status(), 401);
});

test("an address is told of its second wallet, and each mail names its wallet", async (t) => {
  const phone = await newPerson(t);
  const { email } = await createWallet(phone);
  const [name = ""] = /Wallet [0-9A-F]{6}/.exec(await phone.page.innerText("main")) ?? [];
  assert.deepEqual(mailsTo(email), []);

  const other = await newPerson(t);
  await other.submit("Create a wallet", email.toUpperCase());
  await takeMail(email, `your email address already has one. To open ${name},`);
  await other.open(`${url}/#lost-passkey`);
  await other.submit("Mail me a code", email);
  await takeMail(email, `: ${name}, created`);
  await takeMail(email, "enter this code");
  assert.deepEqual(mailsTo(email), []);
  assert.deepEqual(Person.faults, []);
});
