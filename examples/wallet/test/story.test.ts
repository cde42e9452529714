// The whole life of a wallet, through its pages. Each test continues the one before.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Address, Hash } from "viem";
import { pack, unpack } from "../src/messages.js";
import { Person } from "./person.js";
import { assertReceived, browser, chain, DELAY_SECONDS, LINK, RECIPIENT, rpcUrl, takeMail, url } from "./site.js";

const EMAIL = "alice@example.org";
const newPerson = (): Promise<Person> => Person.at(browser, url);
const [phone, laptop, newPhone] = [await newPerson(), await newPerson(), await newPerson()];
const guardians = [await newPerson(), await newPerson(), await newPerson()] as const;
/** The contact of a fourth person, who is no guardian at first. */
let newcomer: string;
let address: string;
let recoveryKey: string;

/** Sends the link on the owner's screen to some guardians, and returns what they copy. */
async function ask(
  owner: Person,
  asked: readonly Person[],
  label: string,
  act?: (it: Person) => Promise<void>,
): Promise<string[]> {
  const [link, replies] = [await owner.copy(LINK), [] as string[]];
  for (const guardian of asked) {
    await guardian.openAsGuardian(link);
    await act?.(guardian);
    replies.push(await guardian.copy(label));
  }
  return replies;
}

async function startRecovery(): Promise<void> {
  await newPhone.sees("your other devices stop working", "recover");
  const [first = "", second = ""] = await ask(newPhone, guardians.slice(1), "Card", (it) =>
    it.sees("If they are recovering", "guardian-cards"),
  );
  await newPhone.submit("Use my guardians", first, first);
  await newPhone.sees("from the same guardian");
  await newPhone.submit("Use my guardians", first, second);
  await newPhone.sees("Ask two guardians to approve", "approve");
  const code = await newPhone.read();
  const [one = "", two = ""] = await ask(newPhone, guardians.slice(1), "Reply", async (it) => {
    await it.submit("Approve", "0".repeat(32));
    await it.sees("The code does not match", "guardian-approve");
    await it.submit("Approve", code.toUpperCase().replace(/.{4}/g, "$& "));
  });
  await newPhone.submit("Start the recovery", one, one);
  await newPhone.sees("a different guardian's reply");
  await newPhone.fill("Start the recovery", one, two);
  await newPhone.signInAgain();
  await newPhone.submit("Start the recovery");
  await newPhone.submit("Continue");
  await newPhone.sees("The waiting time is not over", "delay");
}

/** Takes a recovery through its delay and its release, and returns two guardians' parts. */
async function collectParts(): Promise<string[]> {
  await startRecovery();
  await sleep(DELAY_SECONDS * 1_000);
  await newPhone.signInAgain();
  await newPhone.submit("Continue");
  await newPhone.sees("Ask two guardians to finish", "finish");

  const code = await newPhone.read();
  return ask(newPhone, guardians.slice(0, 2), "Reply", (it) => it.submit("Approve", code));
}

test("the third screen has an address, once the user has entered the saved recovery key", async () => {
  await phone.fill("Create a wallet", EMAIL);
  await phone.page.reload();
  await phone.sees("Half of your key", "welcome");
  await phone.submit("Create a wallet");
  await phone.sees("Save your recovery key", "recovery-key");
  const download = phone.page.waitForEvent("download");
  await phone.page.getByText("Download it").click();
  recoveryKey = readFileSync(await (await download).path(), "utf8");

  await phone.signInAgain();
  assert.equal(await phone.copy("Your recovery key"), recoveryKey);
  await phone.submit("Open my wallet", recoveryKey.slice(0, -9));
  await phone.sees("not a complete recovery key");
  const otherKey = pack("recovery-key", { ...unpack("recovery-key", recoveryKey), seed: "11".repeat(32) });
  await phone.submit("Open my wallet", otherKey);
  await phone.sees("not this wallet's recovery key");
  assert.equal(await phone.page.locator("code, img").count(), 0);

  await phone.submit("Open my wallet", `\ufeff${recoveryKey}\r\n`);
  await phone.submit("Get test ETH");
  await phone.sees("5 ETH");
  await phone.sees("You can still send 1 ETH", "wallet");
  assert.equal(await phone.page.locator(".warning").count(), 0);
  assert.equal(await phone.page.evaluate(() => localStorage.length), 0);
  address = await phone.read();
});

test("a reload keeps the payment form and the review, and an ambiguous amount is refused", async () => {
  await phone.submit("Send");
  await phone.submit("Review", RECIPIENT, "1,000");
  await phone.sees("1,000 can be read in two ways", "send");
  await phone.signInAgain();
  assert.deepEqual(await phone.entries("Review"), [RECIPIENT, "1,000"]);
  await phone.submit("Review", RECIPIENT, "0,6");
  await phone.sees("Review your payment");
  await phone.signInAgain();
  await phone.sees("0.6 ETH");
  await phone.sees("You can still send 1 ETH", "review");
});

test("a payment whose confirmation was lost is paid and charged once", async () => {
  await phone.page.route(`${rpcUrl}/`, async (route) => {
    if (!route.request().postData()?.includes("eth_sendRawTransaction")) return route.continue();
    await route.fetch();
    await route.abort();
  });
  await phone.submit("Pay");
  await phone.sees("It is signed, and may have been sent", "signed-offline");
  await phone.sees("The Ethereum network did not answer");
  await phone.page.unrouteAll();
  await phone.signInAgain();
  await phone.sees("Finish your payment", "finish-payment");
  await phone.submit("Finish");
  await phone.sees("Payment sent", "sent");
  const hash = (await phone.page.locator("code").last().innerText()) as Hash;
  assert.equal((await chain.getTransaction({ hash })).from, address.toLowerCase());
  await phone.submit("Done");
  await phone.sees(hash);
  await phone.sees("You can still send 0.3999 ETH");
  await assertReceived("0.6");
});

test("a payment that exceeds the daily limit with its fee is not offered", async () => {
  await phone.submit("Send");
  await phone.submit("Review", RECIPIENT, "0.4");
  await phone.sees("its fee would exceed your daily limit");
  assert.equal(await phone.page.getByRole("button", { name: "Pay", exact: true }).count(), 0);
});

test("the server declines that payment if the page cannot read the limit", async () => {
  await phone.page.route("**/v1/limits/*", (route) => route.abort());
  await phone.submit("Review", RECIPIENT, "0.4");
  await phone.sees("Review your payment");
  await phone.page.unroute("**/v1/limits/*");
  await phone.submit("Pay");
  await phone.sees("would exceed your daily limit", "limit");
  await phone.submit("Back");
  await phone.sees("Send ETH");
  await phone.submit("Back");
  // Until this screen is saved, the next test's reload would return to the payment form.
  await phone.sees("Your address");
  await assertReceived("0.6");
});

test("a sign-in has no secret of the passkey, and cannot be replayed", async () => {
  const login = phone.page.waitForResponse("**/api/login");
  await phone.signInAgain();
  const data = (await login).request().postDataJSON();
  assert.deepEqual(data.clientExtensionResults, {});
  const replay = await phone.page.request.post(`${url}/api/login`, { data });
  assert.deepEqual([(await login).status(), replay.status()], [200, 401]);
});

test("after its storage is cleared, the browser signs in and pays from the same wallet", async () => {
  await phone.sees("Your address");
  await phone.evictStorage();
  await phone.signInAgain();
  await phone.sees("0.6 ETH");
  assert.equal(await phone.read(), address);
  await takeMail(EMAIL, "A device has asked for your wallet");
  await phone.pay("0.01");
  await assertReceived("0.61");
});

test("a second profile pays, and a payment that both have reviewed is sent once", async () => {
  laptop.passkey = phone.passkey;
  await laptop.submit("Sign in with a passkey");
  assert.equal(await laptop.read(), address);
  await phone.review("0.02");
  await laptop.pay("0.02");
  await phone.submit("Pay");
  await phone.sees("Another device paid first", "paid-elsewhere");
  await phone.submit("Done");
  await phone.sees("0.02 ETH");
  await phone.sees("You can still send 0.3698 ETH", "payments");
  await assertReceived("0.63");
});

test("a new passkey shuts out a stolen profile", async () => {
  await laptop.review("0.1");
  await phone.submit("Shut out a stolen device");
  await phone.sees("The stolen device can cancel any recovery", "shut-out");
  await phone.submit("Replace my passkey");
  await phone.sees("Only your new passkey works now", "shut-out-done");
  await phone.submit("Continue");
  assert.equal(await phone.read(), address);

  // The thief's token may still be valid, or not.
  await laptop.page.getByText(/lost its half of the key|You are not signed in/).waitFor();
  await laptop.signInAgain();
  await laptop.sees("You are not signed in");
  await laptop.sees("This passkey is unknown, or was replaced", "signed-out");
  await laptop.evictStorage();
  await laptop.signInAgain();
  await laptop.sees("This passkey is unknown, or was replaced", "stolen");

  await phone.evictStorage();
  await phone.signInAgain();
  await phone.pay("0.02");
  await assertReceived("0.65");
});

test("the owner's passkey is not a guardian's", async () => {
  await laptop.openAsGuardian(`${url}/#guardian`);
  await laptop.sees("This is not a guardian's passkey");
  await laptop.open(url);
});

test("guardians are added later, and keep their cards when their storage is cleared", async () => {
  await phone.submit("Add guardians");
  await phone.sees("Choose three guardians", "guardians");
  const entries: string[] = [];
  for (const [index, name] of ["Sister", "Neighbour", "Colleague"].entries()) {
    const guardian = guardians[index] ?? assert.fail();
    await guardian.open(await phone.copy(LINK));
    await guardian.sees("Be a guardian", "guardian");
    await guardian.submit("Become a guardian", name);
    await guardian.sees("Your contact", "guardian-contact");
    entries.push(name, await guardian.copy("Contact"));
  }
  await phone.fill("Continue", ...entries, recoveryKey);
  await phone.signInAgain();
  assert.deepEqual(await phone.entries("Continue"), [...entries, ""]);
  await phone.submit("Continue", ...entries, recoveryKey);
  await phone.sees("Your guardians are being added", "guardians-delay");
  await takeMail(EMAIL, "a change of guardians has started");

  await sleep(DELAY_SECONDS * 1_000);
  assert.equal(await phone.page.locator(".warning").count(), 0);
  await phone.signInAgain();
  await phone.submit("Continue");
  await phone.sees("Ask them to confirm", "confirm");
  const replies = await ask(phone, guardians, "Reply", async (it) => {
    await it.sees("Confirm only if", "guardian-confirm");
    await it.submit("Confirm", "Alice");
    await it.sees("Send this to Alice", "guardian-reply");
  });
  await phone.submit("Finish", ...replies.slice(1), "x");
  await phone.sees("a different guardian's reply");
  await phone.submit("Finish", ...replies);
  await phone.sees("your three guardians (Colleague, Neighbour, Sister).", "with-guardians");
  for (const guardian of guardians) await guardian.evictStorage();
});

test("a guardian refuses a recovery that would change the guardians", async () => {
  const [guardian] = guardians;
  await guardian.openAsGuardian(`${url}/#guardian`);
  const copy = unpack("card", await guardian.copy("Card"));
  const friend = await newPerson();
  await friend.open(`${url}/#guardian`);
  await friend.submit("Become a guardian", "Friend");
  newcomer = await friend.copy("Contact");
  const others = { threshold: 1, members: [unpack("contact", newcomer)] };
  const forged = ["a", "b"].map((from) => pack("card", { ...copy, from, guardians: others }));
  await newPhone.replaceLostPasskey(EMAIL);
  await newPhone.submit("Use my guardians", ...forged);
  const code = await newPhone.read();
  await guardian.openAsGuardian(await newPhone.copy(LINK));
  await guardian.submit("Approve", code);
  await guardian.sees("names other guardians");
  await newPhone.submit("Start again");
});

test("the old device vetoes a recovery, even if its login fails", async () => {
  await startRecovery();
  await phone.page.route("**/api/login", (route) => route.fulfill({ status: 401 }), { times: 1 });
  await phone.signInAgain();
  await phone.sees("Someone is recovering your wallet", "veto");
  await phone.submit("Cancel it");
  await phone.page.getByText("Someone is recovering").waitFor({ state: "detached" });
  await newPhone.sees("Your recovery was cancelled", "recovery-ended");
  await newPhone.submit("Start again");
  await phone.signInAgain();
});

test("the old device cancels a recovery after its release, and pays again", async () => {
  await collectParts();
  await phone.submit("Cancel it");
  await phone.sees("Move your funds to a new wallet", "cancelled-release");
  await newPhone.sees("Your recovery was cancelled");
  await newPhone.submit("Start again");

  await phone.pay("0.05");
  await assertReceived("0.7");
});

test("without a veto, guardians bring the same address to a new passkey", async () => {
  await newPhone.submit("Open my wallet", ...(await collectParts()));
  await newPhone.sees("Only your new passkey works now");
  await newPhone.submit("Continue");
  await newPhone.sees("4.2998 ETH", "recovered");
  assert.equal(await newPhone.read(), address);
  await newPhone.evictStorage();
  await newPhone.signInAgain();
  await newPhone.pay("0.1");
  await assertReceived("0.8");
  await phone.page.getByText(/Your wallet has moved|You are not signed in/).waitFor();
});

test("a recovery with outdated cards does not bring back a removed guardian", async () => {
  const kept = guardians.slice(0, 2);
  await newPhone.submit("Check your guardians");
  await newPhone.submit("Choose other guardians");
  await newPhone.sees("Choose three guardians");
  const [sister = "", neighbour = ""] = await ask(newPhone, kept, "Contact");
  await newPhone.submit("Continue", "Sister", sister, "Neighbour", neighbour, "Friend", newcomer, recoveryKey);
  await newPhone.sees("Your guardians are being added");
  await sleep(DELAY_SECONDS * 1_000);
  await newPhone.submit("Continue");
  await newPhone.sees("Ask them to confirm");

  const tablet = await newPerson();
  await tablet.replaceLostPasskey(EMAIL);
  await tablet.sees("your other devices stop working");
  const [first = "", second = "", removed = ""] = await ask(tablet, guardians, "Card");
  await tablet.submit("Use my guardians", first, removed);
  await tablet.sees("no longer your guardian");
  await tablet.submit("Use my guardians", first, second);
  await tablet.sees("Those you removed stay out");

  const code = await tablet.read();
  const approve = async (guardian: Person): Promise<void> => {
    await guardian.sees("It leaves out a guardian");
    await guardian.submit("Approve", code);
  };
  await tablet.submit("Start the recovery", ...(await ask(tablet, kept, "Reply", approve)));
  await tablet.sees("Your recovery has started");
  await sleep(DELAY_SECONDS * 1_000);
  await tablet.submit("Continue");
  await tablet.sees("Ask two guardians to finish");
  await tablet.submit("Open my wallet", ...(await ask(tablet, kept, "Reply", approve)));
  await tablet.sees("Only your new passkey works now");
  await tablet.submit("Continue");
  await tablet.sees("kept only 2 of your three guardians");
});

test("the recovery key alone recovers a wallet that has guardians", async () => {
  await laptop.replaceLostPasskey(EMAIL);
  await laptop.submit("Use my recovery key", recoveryKey);
  await laptop.submit("Open my wallet", recoveryKey);
  await laptop.sees("The waiting time is not over", "key-delay");
  await sleep(DELAY_SECONDS * 1_000);
  await laptop.signInAgain();
  await laptop.submit("Open my wallet", recoveryKey);
  await laptop.sees("Only your new passkey works now");
  await laptop.submit("Continue");
  await laptop.sees("only your recovery key brings");
  assert.equal(await laptop.read(), address);
  await laptop.pay("0.1");
  await assertReceived("0.9");
  assert.equal(await chain.getTransactionCount({ address: address as Address }), 7);
  assert.deepEqual(Person.faults, []);
});
