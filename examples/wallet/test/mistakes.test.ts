// A user's slips, and the words for failures.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { createTestClient, type Hex, http, zeroAddress } from "viem";
import { createWallet, newPerson, WALLET_REQUESTS } from "./owner.js";
import { Person } from "./person.js";
import { assertReceived, RECIPIENT, rpcUrl, url } from "./site.js";

/** `PUSH0 PUSH0 REVERT` */
const REVERTING_CODE: Hex = "0x5f5ffd";

test("the second tap of a double tap on Review does not pay", async (t) => {
  const phone = await newPerson(t);
  await createWallet(phone);
  // Taps Pay wherever it appears, a double tap's interval after it has appeared.
  await phone.page.evaluate(() => {
    new MutationObserver((_, observer) => {
      const pay = Array.from(document.querySelectorAll("button")).find((it) => it.textContent === "Pay");
      if (!pay) return;
      observer.disconnect();
      setTimeout(() => pay.click(), 500);
    }).observe(document.body, { childList: true, subtree: true });
  });
  await phone.review("0.1");
  await phone.page.waitForTimeout(8_000);
  await assertReceived("0");

  await phone.submit("Pay");
  await phone.sees("Payment sent");
  await assertReceived("0.1");
});

test("pointless payments are refused, and Back from the review keeps the entries until they are paid", async (t) => {
  const phone = await newPerson(t);
  await createWallet(phone);
  const address = await phone.read();
  await phone.submit("Send");
  await phone.submit("Review", zeroAddress, "0.1");
  await phone.sees("Funds at this address are lost");
  await phone.submit("Review", address.toLowerCase(), "0.1");
  await phone.sees("This is your own address");
  await phone.submit("Review", RECIPIENT, "0,00");
  await phone.sees("Enter an amount above 0");

  await phone.submit("Review", RECIPIENT, "0,20");
  await phone.sees("Review your payment");
  await phone.submit("Back");
  assert.deepEqual(await phone.entries("Review"), [RECIPIENT, "0,20"]);
  await phone.submit("Review");
  await phone.submit("Pay");
  await phone.submit("Done");
  await phone.submit("Send");
  assert.deepEqual(await phone.entries("Review"), ["", ""]);
});

test("a reverted payment is listed as failed", async (t) => {
  const phone = await newPerson(t);
  await createWallet(phone);
  const contract = `0x${"8".repeat(40)}` as const;
  await phone.pay("0.1", contract);
  await phone.review("0.2", contract);
  const anvil = createTestClient({ mode: "anvil", transport: http(rpcUrl) });
  await anvil.setCode({ address: contract, bytecode: REVERTING_CODE });
  await phone.submit("Pay");
  await phone.submit("Done");
  await phone.sees("Failed: 0.2 ETH", "failed-payment");
  assert.equal(await phone.shows("Failed: 0.1 ETH"), false);

  await phone.submit("Send");
  await phone.submit("Review", contract, "0.2");
  await phone.sees("The recipient does not accept this payment");
});

test("Pay gives up on a silent server, and a retry pays once", async (t) => {
  const phone = await newPerson(t);
  await createWallet(phone);
  const recipient = `0x${"9".repeat(40)}` as const;
  await phone.review("0.1", recipient);
  const server = new EventTarget();
  const isBack = once(server, "back");
  await phone.page.context().route(WALLET_REQUESTS, async (route) => {
    await isBack;
    // The page may have given up on this request.
    await route.continue().catch(() => {});
  });
  await phone.submit("Pay");
  await phone.sees("This is taking longer than usual");
  await phone.sees("this payment was not sent", "silent-server");

  server.dispatchEvent(new Event("back"));
  await phone.page.waitForTimeout(8_000);
  await assertReceived("0", recipient);
  await phone.submit("Pay");
  await phone.sees("Payment sent");
  await assertReceived("0.1", recipient);
});

test("a proxy's answer is never shown", async (t) => {
  const phone = await newPerson(t);
  const page = "<html><h1>Bad Gateway</h1></html>";
  const answers = [{ status: 503 }, { status: 502, body: page }, { status: 200, body: page }];
  for (const answer of answers) {
    await phone.open(url);
    await phone.page.route("**/api/challenge", (route) => route.fulfill(answer), { times: 1 });
    await phone.submit("Create a wallet", "proxy@example.org");
    await phone.sees("The server did not answer");
  }
});

test("a link of the wrong shape is called incomplete", async (t) => {
  const phone = await newPerson(t);
  const task = { step: "approve", card: "a", payload: "b", guardians: { threshold: 2, members: [] } };
  const guardians = { threshold: 2, members: [null] };
  for (const content of [{}, null, { ...task, step: "pay" }, { ...task, payload: 1 }, { ...task, guardians }]) {
    await phone.open(`${url}/#link.${Buffer.from(JSON.stringify(content)).toString("base64url")}`);
    await phone.sees("This is not a complete link", "bad-link");
  }
  assert.deepEqual(Person.faults, []);
});
