// The forms for everyday changes, each from its empty fields to the policy in force.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { Person, launch } from "./person.js";

const FORMS = "/console/policy/change";
const DAI = `0x${"12".repeat(20)}`;
/** Flags, keys and syntax of the document, and untranslated sentences. */
const INTERNAL = /--[a-z]|`|\[\[|\{ |base units|amount_over|edits?[._][a-z]/;
const CAROLS_BUDGET = `
[[budget]]
id = "carols"
match = { initiator = "carol" }
count = 3
window = "24h"
`;

test("everyday changes", { timeout: 450_000 }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [waiting, browser] = await Promise.all([cluster.start(), launch()]);
  t.after(() => browser.close());
  for (const id of waiting) await cluster.as("carol", `reject ${id} --yes`);
  const alice = await Person.at(browser, cluster.told.http);
  const { page } = alice;
  page.setDefaultTimeout(15_000);
  const withPasskey = await alice.makePasskey("alice");
  await cluster.changePolicy((text) => withPasskey(text).replace('initiator = ["backend"]', 'initiator = ["backend", "carol"]') + CAROLS_BUDGET);
  await alice.signIn("/console/policy");

  const policy = () => cluster.run("policy show");
  const proposals = async () => (await cluster.run("proposal list")).waiting;

  /** @param {string} form @param {string} subject */
  async function choose(form, subject) {
    await alice.open(new RegExp(`^${form} `));
    await alice.open(new RegExp(`^${subject}`));
  }

  /** @param {Record<string, string>} values By the labels of their fields. */
  async function submit(values = {}) {
    for (const [label, value] of Object.entries(values)) {
      const field = page.getByLabel(new RegExp(`^${label}`));
      if (await field.evaluate((control) => control instanceof HTMLSelectElement)) await field.selectOption({ label: value });
      else await field.fill(value);
    }
    await alice.open("Review the change", "button");
    assert.doesNotMatch(await page.innerText("main"), INTERNAL);
  }

  /** @param {Record<string, string>} values @param {RegExp} reason */
  async function isRefused(values, reason) {
    await submit(values);
    assert.match(await page.innerText("#refusal"), reason);
  }

  /** Inspects the page in both languages. @param {string} name */
  async function inspect(name) {
    await alice.inspect(name);
    await alice.open("中文", "button");
    assert.doesNotMatch(await page.innerText("main"), INTERNAL);
    await alice.inspect(`${name}-zh`);
    await alice.open("English", "button");
  }

  /** Proposes the changes, has alice and, if needed, bob sign, and returns the document in force. */
  async function enact() {
    const { version } = await policy();
    await alice.open(/^Propose th/, "button");
    await alice.sees("Proposed. Nothing changes until");
    const id = page.url().slice(-64);
    const loosens = (await page.innerText("#quorum")).includes("of 2 signatures");
    if (loosens) {
      const command = await page.locator("#commands code", { hasText: "bob" }).innerText();
      assert.equal(command, `quorate proposal sign ${id} --person=bob`);
      await cluster.run(`${command.replace("quorate ", "")} --yes --credential key --signing-key c/people/bob.key`);
    }
    await alice.open("Sign with", "button");
    await until(async () => (await policy()).version === version + 1);
    await page.goto(FORMS);
    return String((await policy()).document);
  }

  await t.test("a limit is in its unit, and a bad amount keeps the form", async () => {
    await alice.open("Change the policy");
    await inspect("edits-start");
    await alice.open(/^Limit /);
    await inspect("edits-limits");
    await alice.open(/^hot · SOL/);
    assert.equal(await page.innerText("#current"), "Now: 12 SOL in 1 day");
    await isRefused({}, /^New limit: Enter an amount in SOL/);
    await isRefused({ "New limit": "80 ETH" }, /Enter an amount in SOL/);
    await isRefused({ "New limit": "1,125" }, /could mean thousands or decimals/);
    await isRefused({ "New limit": "0.0000000001" }, /Enter at most 9/);
    await isRefused({ "New limit": "12" }, /This changes nothing/);
    await isRefused({ "New limit": '"><b>80' }, /Enter an amount in SOL/);
    assert.equal(await page.getByLabel("New limit").inputValue(), '"><b>80');
    await inspect("edits-limit");

    await submit({ "New limit": "80" });
    assert.match(await page.innerText("#changes"), /12 SOL[^]*80 SOL/);
    assert.match(await page.innerText("#decision"), /2 signatures from treasury[^]*alice, bob, carol/);
    assert.deepEqual(await proposals(), []);
    assert.match(await enact(), /id = "hot-payouts"\n.*\n.*\nlimits = \[\n.*max = "80000000000"/);
  });

  await t.test("a threshold changes its amount and its approvals", async () => {
    await choose("Approval threshold", "hot · rule hot-large-1");
    await isRefused({ "Number of approvals": "4" }, /would need 4 signatures from treasury/);
    await submit({ "Approvals are needed above": "90", "Number of approvals": "" });
    await alice.sees("A limit of rule hot-payouts refuses every payment above this amount");
    await page.goBack();
    await submit({ "Approvals are needed above": "2.5", "Number of approvals": "1" });
    assert.match(await enact(), /amount_over = "2.5 SOL" }\nrequire = \[{ group = "treasury", min = 1,/);
  });

  await t.test("a token, two prices and a budget make one proposal, across a restart", async () => {
    await choose("New token", "eth-hot");
    await isRefused({ Symbol: "DAI", "Limit in": "5000", "Approvals are": "100" }, /does not know this token/);
    await isRefused({ Contract: "0x12", Decimals: "18" }, /not a valid address/);
    await isRefused({ Contract: DAI, "Approvals are": "6000" }, /not swapped/);
    assert.deepEqual(await page.locator("[data-unit]").allInnerTexts(), ["DAI", "DAI"]);
    await inspect("edits-token");
    await submit({ "Approvals are": "100" });

    await choose("Price", "DAI");
    await isRefused({ Currency: "USD", "Ceiling price": "0" }, /must be above zero/);
    await submit({ "Ceiling price": "1.05" });
    await choose("Price", "ETH");
    await submit({ "Ceiling price": "6,000" });
    await choose("Budget", "A new budget");
    await isRefused({ Name: "My team", Covers: "eth-hot", "Total in": "20000" }, /^Name: Use small letters/);
    await inspect("edits-budget");
    await submit({ Name: "team", "Group that": "treasury", "Number of approvals": "3" });
    await alice.sees("Budget team cannot count USDC");
    assert.match(await page.innerText("#changes"), /5,000 DAI/);
    await inspect("edits-review");

    // The price depends on the token.
    const review = page.url();
    await alice.open(/^Take out New token/);
    await alice.sees("The policy does not have this any more");
    assert.equal(await page.locator("#decision").count(), 0);

    await page.goto("about:blank");
    await cluster.killCoordinator();
    await cluster.startCoordinator();
    await alice.signIn(review);
    assert.equal(await page.locator("#steps li").count(), 4);
    await until(async () => (await cluster.run("cluster status").catch(() => null))?.nodes.every((/** @type {any} */ node) => node.connected));
    const document = await enact();
    assert.match(document, /prices = { DAI = "1.05 USD", ETH = "6,000 USD" }/);
    assert.match(document, /name = "DAI"\ndecimals = 18/);
    assert.match(document, /max = "5000 DAI"[^]*amount_over = "100 DAI"/);
    assert.match(document, /id = "team"\nmatch = { wallet = "eth-hot" }\nmax = "20000 USD"\nwindow = "1d"\nabove = { require = \[{ group = "treasury", min = 3 }\] }/);
  });

  await t.test("a token that other rules would pay is added only if the author accepts that", async () => {
    await choose("New token", "hot");
    await isRefused({ Symbol: "USDC", "Limit in": "500", "Approvals are": "50" }, /outside the new limit and approvals: settlement-payouts/);
    await submit({ "Let existing rules": "Yes" });
    assert.match(await page.innerText("#steps"), /outside this limit\s+Yes/);
    await page.goto(FORMS);
  });

  await t.test("a double tap, and Back, give one proposal that keeps its signatures", async () => {
    await choose("Budget", "team");
    await submit({ "Total in": "30000" });
    const review = page.url();
    const data = await page.locator("[data-do=proposeChanges]").evaluate((button) => ({ base: button.dataset.base, changes: button.dataset.changes }));
    const [first, second] = await Promise.all([alice.post("policy/changes", data), alice.post("policy/changes", data)]);
    assert.match(first.location, /proposals\/\w{64}$/);
    assert.equal(second.location, first.location);
    await cluster.as("bob", `proposal sign ${first.location.slice(-64)} --yes`);

    await page.reload();
    assert.equal(await page.locator("#cancels").count(), 0);
    await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Propose this" }).dblclick()]);
    await alice.sees("1 of 2 signatures");
    assert.equal((await proposals()).length, 1);
    await alice.open("Sign with", "button");
    await until(async () => (await policy()).document.includes('max = "30000 USD"'));
    await page.goto(review);
    await alice.sees("can no longer propose anything");
    assert.equal(await page.locator("#decision").count(), 0);
  });

  await t.test("a stale page proposes nothing, and its changes can be reviewed again", async () => {
    await page.goto(FORMS);
    await choose("Price", "ETH");
    await submit({ "Ceiling price": "7000" });
    const { version } = await policy();
    const signer = "--yes --person bob --credential key --signing-key c/people/bob.key".split(" ");
    await cluster.run("policy budget team --max", "25000 USD", ...signer);
    await alice.sees(`version ${version + 1} is now in force`);
    await alice.press("Propose this");
    await alice.sees("Nothing was proposed: the policy has changed");
    assert.deepEqual(await proposals(), []);
    await inspect("edits-stale");

    await alice.open("Review your changes against");
    assert.match(await enact(), /ETH = "7000 USD"[^]*max = "25000 USD"/);
  });

  await t.test("the CLI has the same editors", async () => {
    await cluster.run("policy price eth", "8000 USD", "--draft", "draft.toml");
    await cluster.run("policy threshold hot-large-1 --draft draft.toml --above", "3 SOL");
    assert.match(String(cluster.read("draft.toml")), /ETH = "8000 USD"[^]*amount_over = "3 SOL"/);
    await assert.rejects(cluster.run("policy threshold hot-large-1 --draft draft.toml --above 3"), /has no unit/);
    await assert.rejects(cluster.run("policy budget team --draft draft.toml --max", "3 ETH"), /counts in USD/);
  });

  await t.test("a person leaves with their credentials, their place in rules and their own budget", async () => {
    await choose("Remove a person", "carol");
    await isRefused({}, /would need 3 signatures from treasury/);
    await cluster.changePolicy((text) => text.replace("min = 3", "min = 2"));
    await page.goto(`${FORMS}?form=removal&subject=carol`);
    await submit();
    await alice.sees("carol can still sign until this change takes effect");
    assert.equal(await page.getByRole("link", { name: "Suspend carol now" }).getAttribute("href"), "/console/people/suspend?person=carol");
    await inspect("edits-removal");
    assert.doesNotMatch(await enact(), /carol/);
  });

  await t.test("while a version is pending, a loosening waits and a tightening says what it replaces", async () => {
    await cluster.changePolicy((text) => text.replace(/^(loosen.*)"0s"/m, '$1"24h"'));
    await page.goto(FORMS);
    await choose("Limit", "vault");
    await submit({ "New limit": "20" });
    assert.match(await page.innerText("#delay"), /1 day/);
    const loosening = page.url();
    await cluster.changePolicy((text) => text.replace('"80000000000"', '"90000000000"'));

    await page.goto(loosening);
    await alice.sees("cannot be loosened now");
    assert.equal(await page.locator("[data-do=proposeChanges]").count(), 0);
    await page.goto(FORMS);
    await choose("Limit", "vault");
    await submit({ "New limit": "10" });
    await alice.sees("it replaces that version");
    const base = await page.getAttribute("[data-do=proposeChanges]", "data-base");
    assert.equal((await alice.post("policy/changes", { base, changes: "" })).field, "changes");
    assert.equal((await alice.post("policy/changes", { base, changes: ";".repeat(12) })).status, 400);
  });
});
