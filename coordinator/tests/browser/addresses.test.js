// The address book: additions by form and file, their wait, search, paging and removal.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { Person, launch } from "./person.js";

// Solana's Vote program stands in for a supplier.
const SUPPLIER = "Vote111111111111111111111111111111111111111";
const LOOKALIKE = "Vote11111111111111111x711111111111111111111";
const LABEL = "<b>Société</b> 供应商";

/** @param {number} number */
const account = (number) => `0x${String(number).padStart(4, "0").repeat(10)}`;

/** @param {string} chain */
const lists = (chain) => `
[[address_list]]
id = "suppliers"
chains = "${chain}"
assets = "native"
add = { group = "treasury", min = 2 }
delay = "6s"

[[address_list]]
id = "exchanges"
chains = "ethereum:31337"
assets = "native"
add = { group = "treasury", min = 1 }
delay = "24h"

[[rule]]
id = "to-suppliers"
effect = "allow"
match = { wallet = "settlement", to = { list = "suppliers" } }

[[rule]]
id = "large-to-suppliers"
effect = "allow"
match = { wallet = "settlement", to = { list = "suppliers" }, asset = "native", amount_over = "1 SOL" }
require = [{ group = "treasury", min = 2 }]

[[rule]]
id = "large-to-anybody"
effect = "allow"
match = { wallet = "settlement", asset = "native", amount_over = "2.5 SOL" }
require = [{ group = "treasury", min = 2 }]
`;

test("the address book", async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [, browser] = await Promise.all([cluster.start(), launch()]);
  t.after(() => browser.close());
  const [alice, bob] = [await Person.at(browser, cluster.told.http), await Person.at(browser, cluster.told.http)];
  const edits = [await alice.makePasskey("alice"), await bob.makePasskey("bob")];
  await cluster.changePolicy((text) => edits.reduce((policy, edit) => edit(policy), text) + lists(String(text.match(/solana:\w+/))));
  const pending = await cluster.pay(2);
  await bob.signIn(`/console/requests/${pending.id}`);
  await bob.press("Approve");
  await bob.sees("1 of 2 approvals");
  await alice.signIn("/console/addresses");

  let probes = 0;
  /** Whether the policy would allow a payment to the supplier now. */
  const isPayable = async () => {
    const request =
      `request submit --wallet settlement --to ${SUPPLIER} --lamports ${++probes} --blockhash ${SUPPLIER} --idempotency-key probe-${probes}` +
      " --initiator backend --initiator-key c/client/initiator.key --wait 30";
    return (await cluster.run(request).catch(() => null))?.state === "released";
  };

  /** @param {string} list @param {string} address @param {string} label */
  async function fill(list, address, label) {
    const form = alice.page.locator("#add");
    await form.getByLabel("Address list").selectOption(list);
    await form.getByLabel("Address", { exact: true }).fill(address);
    await form.getByLabel("Label").fill(label);
  }

  /** Completes an addition that only passkeys have signed, and opens its list. @param {Person} who On its page. @param {string} name */
  async function signInTerminal(who, name) {
    const id = who.page.url().slice(-64);
    await who.sees(`quorate proposal sign ${id}`);
    await cluster.as(name, `proposal sign ${id} --yes`);
    await who.open("Show the address book");
  }

  /** @param {string} text */
  async function upload(text) {
    await alice.page.locator("#import").getByLabel("Address list").selectOption("exchanges");
    await alice.page.getByLabel("CSV file").setInputFiles({ name: "a.csv", mimeType: "text/csv", buffer: Buffer.from(`\ufeff${text}`, "utf16le") });
    await alice.press("Import");
  }

  await t.test("a recipient from the form is payable after a second signature and its wait", async () => {
    await fill("suppliers", account(1), LABEL);
    await alice.press("Review and sign");
    await alice.sees("is not an address on solana");
    await fill("suppliers", ` ${SUPPLIER} `, LABEL);
    await alice.open("Review and sign", "button");
    await alice.sees(SUPPLIER);
    await alice.press("Sign with");
    await alice.sees("1 of 2 signatures");
    await alice.inspect("addition");
    await bob.open("Addresses");
    await bob.open(/suppliers/);
    await bob.sees(LABEL);
    await bob.press("Sign with");
    await bob.sees("2 of 2 signatures");
    await signInTerminal(bob, "bob");
    const [{ state, effective_ms }] = (await cluster.run("address list")).entries;
    // On a slow machine the wait may be over already.
    assert.ok((state === "waiting" && !(await isPayable())) || Date.now() >= effective_ms);
    await bob.sees(LABEL);
    await bob.page.locator("#rows").getByText("Can be paid").waitFor();
    assert.equal(await bob.page.locator("main b").count(), 0);
    await until(isPayable);
  });

  await t.test("a label heads a payment, apart from the signed line, whose amount and address are still checked", async () => {
    const { request_id } = await cluster.run(
      `request submit --wallet settlement --to ${SUPPLIER} --lamports 2000000000 --blockhash ${SUPPLIER} --idempotency-key labelled` +
        " --initiator backend --initiator-key c/client/initiator.key",
    );
    const path = `/console/requests/${request_id}`;
    await bob.page.goto(path);
    assert.equal(await bob.page.textContent("h1 .label bdi"), LABEL);
    assert.equal(await bob.page.textContent("h1 [data-line]"), `2 SOL to ${SUPPLIER}`);
    for (const text of [SUPPLIER, "is not part of what you sign"]) await bob.sees(text);
    await bob.inspect("request-labelled");
    const prompts = bob.assertions;
    for (const [truth, lie] of [["data-line>2 SOL", "data-line>1 SOL"], [`"address">${SUPPLIER}`, `"address">${SUPPLIER.replace("V", "N")}`]]) {
      await bob.page.route(`**${path}`, async (route) => {
        const response = await route.fetch();
        await route.fulfill({ response, body: (await response.text()).replace(truth, lie) });
      });
      await bob.page.reload();
      await bob.press("Approve");
      await bob.sees("something other than this page shows");
      await bob.page.unrouteAll({ behavior: "wait" });
    }
    assert.equal(bob.assertions, prompts);
    await bob.page.reload();
    await bob.press("Approve");
    await bob.sees("You have approved it");
  });

  await t.test("a lookalike and the zero address get a warning, alone and in a batch, and can still be approved", async () => {
    /** @param {string} to @returns {Promise<string>} */
    const request = async (to) => {
      const words =
        `request submit --wallet settlement --to ${to} --lamports 3000000000 --blockhash ${SUPPLIER} --idempotency-key to-${to}` +
        " --initiator backend --initiator-key c/client/initiator.key";
      return (await cluster.run(words)).request_id;
    };
    const [genuine, lookalike, zero] = [await request(SUPPLIER), await request(LOOKALIKE), await request("1".repeat(32))];
    const warnings = bob.page.locator(".recipient-warning");

    await bob.page.goto(`/console/approvals?id=${genuine}&id=${lookalike}&id=${zero}`);
    await bob.sees("is the zero address");
    assert.equal(await warnings.count(), 2);
    assert.equal(await bob.page.locator("[data-request]").last().getAttribute("data-request"), genuine);
    assert.equal(await bob.page.locator(`#review-${genuine} .note`).count(), 0);
    await bob.inspect("batch-warnings");

    await bob.page.goto(`/console/requests/${lookalike}`);
    await bob.sees(`Listed address · ${LABEL}`);
    assert.deepEqual(await warnings.locator("code").allTextContents(), [LOOKALIKE, SUPPLIER]);
    assert.deepEqual(await warnings.locator("mark").allTextContents(), ["x7", "11"]);
    await bob.inspect("request-lookalike");
    await bob.press("Approve");
    await bob.sees("You have approved it");
  });

  await t.test("ten additions wait at once, and a pending payment keeps its approval", async () => {
    for (let number = 1; number <= 10; number++) {
      await cluster.as("carol", `address add ${account(number)} --label exchange-${number} --list exchanges --yes`);
    }
    await alice.page.goto("/console/addresses?state=waiting");
    await alice.sees("10 recipients");
    await alice.sees(/in 23 hrs? 5\d min/);
    await alice.page.goto(`/console/requests/${pending.id}`);
    await alice.sees("1 of 2 approvals");
    await alice.press("Approve");
    await alice.sees("Signed by nodes");
  });

  await t.test("a spreadsheet's file is imported, searched and paged", async () => {
    await alice.open("Addresses");
    const rows = Array.from({ length: 20 }, (_, index) => `交易所 ${index};${account(index + 10)}`);
    await upload(`Name;Address\r\n${rows.join("\r\n")}\r\nAcme;1,2E+40`);
    await alice.sees(/line 22: .* spreadsheet has rounded/);
    await upload(`Exchanges;\r\n;\r\nName;Address\r\nexchange-10;${account(10)}\r\n${rows.slice(1).join("\r\n")}`);
    await alice.sees("Now waiting for signatures: 19. Already listed: 1.");
    await alice.sees('line 1: skipped "Exchanges;"');
    await alice.inspect("addresses-import");
    await alice.open(/19 .* exchanges/);
    await alice.press("Sign with");
    await alice.sees("1 of 1 signatures");
    await signInTerminal(alice, "alice");
    await alice.sees("30 recipients");
    await alice.open("Older");
    assert.equal(await alice.page.locator(".entry").count(), 5);
    await alice.inspect("addresses");
    await alice.page.getByRole("searchbox").fill("供应");
    await alice.open("Search", "button");
    await alice.sees("1 recipient");
  });

  await t.test("one person removes a recipient, and signs nothing else", async () => {
    const swap = async (/** @type {import("playwright-core").Route} */ route) => {
      const postData = { ...route.request().postDataJSON(), address: "11111111111111111111111111111111" };
      await route.fulfill({ response: await route.fetch({ postData }) });
    };
    await alice.page.route("**/console/addresses/removal", swap, { times: 1 });
    await alice.press(`Remove ${LABEL}`);
    await alice.sees("something other than this page shows");
    await alice.press(`Remove ${LABEL}`);
    await alice.sees("All nodes have confirmed it");
    await alice.sees("No recipients found");
    assert.equal(await isPayable(), false);
  });

  await t.test("suspending a signer lists their waiting additions for removal", async () => {
    await alice.open("Freeze");
    await alice.page.getByLabel("Credential").selectOption("carol/key");
    await alice.press("Suspend with");
    await alice.sees("signed by carol, who has a suspended credential");
    const vetoes = alice.page.getByRole("button", { name: "remove this addition" });
    assert.equal(await vetoes.count(), 10);
    await vetoes.first().press("Enter");
    await until(async () => (await vetoes.count()) === 9);
    await alice.open("简体中文", "button");
    await alice.open("地址簿");
    await alice.sees("28 个收款方");
    await alice.inspect("addresses-chinese");
  });

  assert.deepEqual([...alice.faults, ...bob.faults], []);
});
