// What a sender and the reviewer of a batch are told before the passkey, checked against anvil's balances.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { Cluster, QUORATE, until } from "./cluster.js";
import { Person, launch } from "./person.js";

/** An address without letters needs no checksum. @param {string} digits */
const account = (digits) => `0x${digits.padStart(4, "0").repeat(10)}`;
const SUPPLIER = account("1234");
const LOOKALIKE = `${SUPPLIER.slice(0, 20)}99${SUPPLIER.slice(22)}`;
const ZERO = account("0");
const NAME = "<b>Société</b> 供应商";
const BACKEND = "--initiator backend --initiator-key c/client/initiator.key";
const ALICE = "--initiator alice --initiator-key c/people/alice.key";

/** @param {string} label @param {string} to */
const listed = (label, to, usableAfter = "2025-01-01T00:00:00Z") => `
[[address]]
label = "${label}"
chain = "ethereum:31337"
to = "${to}"
assets = ["native"]
added = "2025-01-01T00:00:00Z"
usable_after = "${usableAfter}"
`;

const RULES = `
[[address_list]]
id = "suppliers"
chains = "ethereum:31337"
assets = "native"
add = { group = "treasury", min = 1 }
delay = "1s"

[[rule]]
id = "to-suppliers"
effect = "allow"
match = { wallet = "eth-hot", to = { list = "suppliers" }, initiator = "alice" }

[[rule]]
id = "to-anybody"
effect = "allow"
match = { wallet = "eth-hot", kind = ["transfer", "erc20_transfer"], to = "any", initiator = ["alice", "backend"] }

[[budget]]
id = "unattended"
match = { wallet = "eth-hot", initiator = "backend" }
max = "50 USDC"
window = "24h"
above = { require = [{ group = "treasury", min = 1 }] }
`;

test("sending", { timeout: 450_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [waiting, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  for (const id of waiting) await cluster.as("carol", `reject ${id} --yes`);
  const { http, token, ethereum_payee: payee } = cluster.told;
  const alice = await Person.at(browser, http);
  const { page } = alice;
  const withAlice = await alice.makePasskey("alice");
  await cluster.changePolicy((text) => withAlice(text) + RULES + listed("Twin", account("41")) + listed("Newcomer", account("43"), "2099-01-01T00:00:00Z"));
  for (const [label, address] of [[NAME, SUPPLIER], ["twin", account("42")]]) {
    await cluster.run(`address add ${address} --list suppliers --yes --person carol --credential key --signing-key c/people/carol.key`, `--label=${label}`);
  }
  await alice.signIn();

  /** @param {string} address */
  const milliether = async (address) => BigInt(await cluster.rpc("eth_getBalance", address, "latest")) / 10n ** 15n;
  /** @param {string} address */
  const usdc = async (address) => BigInt(await cluster.rpc("eth_call", { to: token, data: `0x70a08231${address.slice(2).padStart(64, "0")}` }, "latest")) / 10n ** 6n;
  /** @param {string} signer @param {string} amount @param {string} to @param {string} key */
  const send = (signer, amount, to, key) => cluster.run(`transfer send --wallet eth-hot --to ${to} --idempotency-key ${key} --wait 0 ${signer}`, `--amount=${amount}`);

  /** Fills in a fresh form, and presses Review. @param {string} symbol @param {Record<string, string>} fields */
  async function review(symbol, fields) {
    await page.goto("/console/transfer");
    await page.locator("#source").selectOption({ index: await page.locator(`option[value=eth-hot][data-symbol=${symbol}]`).evaluate((option) => /** @type {HTMLOptionElement} */ (option).index) });
    await page.locator("#options summary").press("Enter");
    for (const [name, value] of Object.entries(fields)) await page.locator(`#transfer [name=${name}]`).fill(value);
    await page.locator("#transfer > button").press("Enter");
  }
  async function confirm() {
    await alice.open("Send with", "button");
    await page.locator("#state", { hasText: /Confirming|Paid/ }).waitFor();
  }
  /** @param {string | RegExp} text */
  async function isStopped(text) {
    await alice.sees(text);
    assert.equal(await page.getByRole("button", { name: "Send with" }).count(), 0);
    assert.doesNotMatch(await page.innerText("main"), /idempotency|intent|base units|erc20|ethereum:|native|`|twice/);
  }
  /** Inspects a page in both languages. @param {string} name @param {() => Promise<unknown>} show */
  async function inspect(name, show) {
    for (const value of ["zh-Hans", "en"]) {
      // An open page reloads when its language changes, which would abort the next navigation.
      await page.goto("about:blank");
      await page.context().addCookies([{ name: "quorate-language", value, url: http }]);
      await show();
      await alice.inspect(`${name}-${value}`);
    }
  }
  /** @param {string} name @param {string} symbol @param {Record<string, string>} fields */
  const inspectReview = (name, symbol, fields) => inspect(name, () => review(symbol, fields).then(() => page.locator("dialog[open]").waitFor()));

  await t.test("a sender is warned of a lookalike and the zero address", async () => {
    const burnt = await milliether(ZERO);
    await review("ETH", { amount: "0.9", recipient: ZERO });
    await alice.sees("Funds sent there are lost for good");
    await inspectReview("send-lookalike", "ETH", { amount: "0.9", recipient: LOOKALIKE });
    assert.deepEqual(await page.locator(".recipient-warning code").allTextContents(), [LOOKALIKE, SUPPLIER]);
    assert.deepEqual(await page.locator(".recipient-warning mark").allTextContents(), ["99", "34"]);
    await alice.sees(NAME);

    await alice.press("Back");
    await page.locator("[name=recipient]").fill(SUPPLIER);
    await alice.press("Review");
    await page.locator("dialog[open]").waitFor();
    assert.equal(await page.locator(".recipient-warning").count(), 0);
    await confirm();
    await alice.sees("You have submitted the transfer");
    assert.deepEqual([await milliether(SUPPLIER), await milliether(LOOKALIKE), await milliether(ZERO)], [900n, 0n, burnt]);
  });

  await t.test("at a terminal, `transfer send` pays a lookalike only after `send` is typed", async () => {
    const command = `${QUORATE} transfer send --cluster c/cluster.toml --wallet eth-hot --to ${LOOKALIKE} --until included --amount '0.001 ETH' ${ALICE}`;
    /** @param {string} input */
    const answer = (input) => spawnSync("script", ["-qec", command, "/dev/null"], { cwd: cluster.dir, encoding: "utf8", input, timeout: 60_000 }).stdout;
    assert.match(answer("\n"), /resembles a listed address[^]*this command sent nothing/);
    assert.equal(await milliether(LOOKALIKE), 0n);
    answer("send\n");
    assert.equal(await milliether(LOOKALIKE), 1n);
  });

  await t.test("without a terminal, `transfer send` prints the warning and still pays", async () => {
    const words = `transfer send --cluster c/cluster.toml --wallet eth-hot --to ${LOOKALIKE} --until included --json ${ALICE}`.split(" ");
    const { stdout, stderr } = spawnSync(QUORATE, [...words, "--amount=0.002 ETH"], { cwd: cluster.dir, encoding: "utf8" });
    assert.match(stderr, /Warning: the recipient resembles a listed address/);
    assert.equal(JSON.parse(stdout).recipient_warnings[0].resembles.address, SUPPLIER);
    assert.equal(await milliether(LOOKALIKE), 3n);
  });

  await t.test("Review stops what would be refused, and the reference stays free", async () => {
    const before = await usdc(payee);
    const prompts = alice.assertions;
    const payment = { amount: "5", recipient: payee, reference: "INV-1" };
    /** @type {[Record<string, string>, string | RegExp][]} */
    const faults = [
      [{ memo: "7" }, "cannot have a memo"],
      [{ fee_cap: "0.5" }, "the fee can reach 0.5 ETH, wallet eth-hot pays at most 0.01 ETH"],
      [{ recipient: token }, "tokens sent there are lost"],
      [{ amount: "600000" }, /wallet eth-hot for USDC has [\d,.]+ USDC left/],
    ];
    for (const [fault, text] of faults) {
      await review("USDC", { ...payment, ...fault });
      await isStopped(text);
    }
    await inspectReview("send-refused", "USDC", { ...payment, memo: "7" });
    assert.equal(alice.assertions, prompts);

    await review("USDC", payment);
    await confirm();
    assert.equal(await usdc(payee), before + 5n);
  });

  await t.test("a reused reference says that nothing new was paid, also on a stale confirmation", async () => {
    const to = account("21");
    const payment = { amount: "6", recipient: to, reference: "INV-2" };
    await review("USDC", payment);
    await page.locator("dialog[open]").waitFor();
    const { transfer_id } = await send(ALICE, "6 USDC", to, "INV-2");
    await confirm();
    await alice.sees("Nothing new was paid");
    assert.equal(page.url().slice(-64), transfer_id);

    await inspectReview("send-reused", "USDC", payment);
    await isStopped("Nothing new is paid");
    await review("USDC", { ...payment, amount: "7" });
    await isStopped("Check that transfer first");
    await inspect("send-existing", () => page.goto("/console/transfer?reference=INV-2"));
    assert.equal(await usdc(to), 6n);
  });

  await t.test("a corrected amount under a refused transfer's reference is paid once, however often the advice is followed", async () => {
    const before = await usdc(payee);
    await send(ALICE, "800000 USDC", payee, "INV-3").catch(() => {});
    const corrected = { amount: "8", recipient: payee, reference: "INV-3" };
    const advice = /was not paid and never will be.* use the reference INV-3-2\./;
    await inspectReview("send-corrected", "USDC", corrected);
    await isStopped(advice);
    await review("USDC", { ...corrected, reference: "INV-3-2" });
    await confirm();

    await review("USDC", corrected);
    await isStopped(advice);
    await review("USDC", { ...corrected, reference: "INV-3-2" });
    await isStopped("Check that transfer first");
    assert.equal(await usdc(payee), before + 8n);
  });

  await t.test("a full name is a recipient, unless two addresses have it", async () => {
    const before = await milliether(SUPPLIER);
    await review("ETH", { amount: "0.1", recipient: "Twin" });
    await isStopped("Several addresses match this name");
    await review("ETH", { amount: "0.1", recipient: "Société" });
    await isStopped("neither an address nor the full name");
    await review("ETH", { amount: "0.1", recipient: "Exchange-ETH" });
    await alice.sees(payee);
    await review("ETH", { amount: "0.1", recipient: NAME.toUpperCase() });
    await alice.sees(SUPPLIER);
    await confirm();
    assert.equal(await milliether(SUPPLIER), before + 100n);
  });

  await t.test("a name is no recipient for another asset, or during its cool-off", async () => {
    for (const [symbol, recipient] of [["USDC", NAME], ["USDC", "Twin"], ["ETH", "Newcomer"]]) {
      await review(symbol, { amount: "1", recipient });
      await isStopped("who can receive this asset on this network now");
    }
  });

  await t.test("a token's payment link pays its recipient, in that token and amount only", async () => {
    const to = account("31");
    const recipient = `ethereum:${token}@31337/transfer?address=${to}&uint256=9e6`;
    await review("ETH", { amount: "9", recipient });
    await isStopped("asks for another asset");
    await review("USDC", { amount: "90", recipient });
    await isStopped("asks for another amount, 9 USDC");
    await review("USDC", { amount: "9", recipient });
    await confirm();
    assert.deepEqual([await usdc(to), await usdc(token)], [9n, 0n]);
  });

  await t.test("an invalid field gets the focus and a plain message", async () => {
    for (const [name, value, text] of [
      ["reference", "Nr. 5/ä", "without accents"],
      ["amount", ".5", "such as 0.5 or 1,250.50"],
      ["fee_cap", ".5", "Write the maximum fee as a number"],
      ["recipient", `ethereum:${payee}@1`, "for another network"],
    ]) {
      await review("USDC", { amount: "1", recipient: payee, [name]: value });
      await isStopped(text);
      assert.equal(await page.locator(":focus").getAttribute("name"), name);
    }
  });

  await t.test("a batch has each payment's notes, and its reviewer leaves one out and rejects another", async () => {
    const [regular, postponed, unwanted] = ["51", "52", "53"].map(account);
    await cluster.run(`transfer status ${(await send(BACKEND, "40 USDC", regular, "first")).transfer_id} --until final --wait 60`);
    const ids = [];
    for (const [amount, to] of [["41", regular], ["42", postponed], ["900000000", unwanted], ["44", regular]]) {
      ids.push((await send(BACKEND, `${amount} USDC`, to, `batch-${amount}`)).transfer_id);
    }
    const [first, second, third] = ids.map((id) => page.locator(`#review-${id}`));
    const batch = `/console/approvals?${ids.map((id) => `id=${id}`).join("&")}`;
    await inspect("batch-notes", () => page.goto(batch));
    assert.match(await first.innerText(), /budget “unattended”[^]*1 payment\s+Latest: 40 USDC/);
    assert.doesNotMatch(await first.innerText(), /less than this payment/);
    assert.match(await third.innerText(), /less than this payment[^]*No confirmed USDC payment found/);

    await second.getByRole("button", { name: "Leave out" }).press("Enter");
    await alice.sees("Approve 3 payments");
    await page.reload();
    await alice.sees("It is not rejected");
    await third.getByRole("button", { name: "Reject", exact: true }).press("Enter");
    await third.getByLabel("Reason").fill("Too many zeros");
    await alice.inspect("batch-rejection");
    await alice.press("Reject with");
    await alice.sees("Approve 2 payments");
    assert.deepEqual(await page.locator(".totals li").allInnerTexts(), ["85 USDC"]);
    await alice.inspect("batch-reduced");
    await alice.press("Approve 2");

    await until(async () => (await usdc(regular)) === 125n);
    assert.deepEqual([await usdc(postponed), await usdc(unwanted)], [0n, 0n]);
    assert.equal((await cluster.run(`transfer status ${ids[1]}`)).state, "waiting");
    await page.goto(`/console/requests/${ids[2]}`);
    await alice.sees("Too many zeros");
  });

  await t.test("Review works while a node is down, and reports a freeze", async () => {
    const to = account("61");
    cluster.kill("node");
    await review("USDC", { amount: "3", recipient: to });
    await confirm();
    await cluster.as("carol", "freeze").catch(() => {});
    await review("USDC", { amount: "4", recipient: to });
    await isStopped("A freeze stops it");
    assert.equal(await usdc(to), 3n);
  });

  assert.deepEqual(alice.faults, []);
});
