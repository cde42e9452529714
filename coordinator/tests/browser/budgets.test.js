// Three policy recipes against anvil, and their budgets in the CLI and the console.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Cluster, QUORATE } from "./cluster.js";
import { Person, launch } from "./person.js";

const HOUR_MS = 3_600_000;
const PAYEE = `0x${"1".repeat(40)}`;
const MAINNET_USDC = "0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48";
/** The people of the recipes, with their groups. */
const GROUPS = { ann: "traders", ben: "traders", cora: "cfo", fay: "finance", fred: "finance", olga: "owners", omar: "owners" };

/** Splits a policy before each table. @param {string} text */
const tables = (text) => text.split(/^(?=\[)/m);
/** @param {string} table */
const isSpendingControl = (table) => /^\[+(rule|budget|prices)\]/.test(table);
/** @param {string} table */
const isOfAnotherChain = (table) => /^chain = "(solana|bitcoin)/m.test(table);

test("budgets", { timeout: 300_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [waiting, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  for (const id of waiting) await cluster.as("carol", `reject ${id} --yes`);
  const { http, token } = cluster.told;

  let people = (await cluster.run("approver keygen agent --machine")).policy;
  for (const [name, group] of Object.entries(GROUPS)) {
    const { policy } = await cluster.run(`approver keygen ${name}`);
    people += policy.replace("groups = []", `groups = ["${group}"]`);
  }
  const cora = await Person.at(browser, http);
  const withCora = await cora.makePasskey("cora");
  await cluster.changePolicy((text) => withCora(`${text}\n${people}`));
  await cora.signIn();

  /** Replaces the demo's rules by those of a recipe. @param {string} name */
  function adopt(name) {
    const recipe = readFileSync(new URL(`../../../examples/policies/recipes/${name}.toml`, import.meta.url), "utf8");
    const controls = tables(recipe.replaceAll(MAINNET_USDC, token)).filter(isSpendingControl);
    /** @param {string} table */
    const stays = (table) => !isSpendingControl(table) && !isOfAnotherChain(table);
    return cluster.changePolicy((text) => [...tables(text).filter(stays), "\n", ...controls].join(""));
  }
  /** @param {string} initiator @param {string} amount */
  function send(initiator, amount) {
    const signer = `--initiator ${initiator} --initiator-key ${initiator}.key`;
    return cluster.run(`transfer send --wallet eth-hot --to ${PAYEE} --idempotency-key test-${++cluster.payments} --wait 0 ${signer}`, `--amount=${amount}`);
  }
  /** @param {Record<string, any>} transfer */
  const status = (transfer) => cluster.run(`transfer status ${transfer.transfer_id}`);
  /** @param {Record<string, any>} transfer */
  async function isPaid(transfer) {
    const { state, detail } = await cluster.run(`transfer status ${transfer.transfer_id} --until included --wait 60`);
    assert.ok(["included", "final"].includes(state), `${state}: ${detail}`);
  }
  /** @param {string} person @param {Record<string, any>} transfer */
  const approve = (person, transfer) => cluster.run(`approve ${transfer.transfer_id} --yes --person ${person} --credential key --signing-key ${person}.key`);
  /** Returns a command's output for people. @param {string} words */
  const printed = (words) => spawnSync(QUORATE, `${words} --cluster c/cluster.toml`.split(" "), { cwd: cluster.dir, encoding: "utf8" }).stdout;
  const milliether = async () => BigInt(await cluster.rpc("eth_getBalance", PAYEE, "latest")) / 10n ** 15n;

  // This comes first, because the others spend more than its limit of 1 ETH.
  await t.test("an agent spends its allowance, and two owners approve more or another asset", async () => {
    await adopt("agent-allowance");
    const usdc = async () => BigInt(await cluster.rpc("eth_call", { to: token, data: `0x70a08231${PAYEE.slice(2).padStart(64, "0")}` }, "latest")) / 10n ** 6n;
    await isPaid(await send("agent", "60 USDC"));
    const more = await send("agent", "41 USDC");
    assert.deepEqual([more.state, more.budgets[0].left], ["waiting", "40"]);
    await isPaid(await send("agent", "40 USDC"));

    const ether = await send("agent", "0.1 ETH");
    assert.deepEqual([ether.state, ether.budgets[0].bound, ether.budgets[0].asked], ["waiting", "each", null]);
    await cora.page.goto(`/console/requests/${ether.transfer_id}`);
    await cora.sees("The budget cannot determine the value of this payment");
    await cora.inspect("budget-unknown-value");

    await approve("olga", more);
    assert.deepEqual([(await status(more)).state, await usdc()], ["waiting", 100n]);
    await approve("omar", more);
    await isPaid(more);
    assert.equal(await usdc(), 141n);
  });

  await t.test("each trader has a budget in dollars, and the CFO approves beyond it", async () => {
    await adopt("total-per-initiator");
    await isPaid(await send("ann", "1.7 ETH"));
    await isPaid(await send("ben", "0.5 ETH"));
    const large = await send("ann", "1 ETH");
    assert.equal(large.state, "waiting");
    const [{ refills_ms, ...bound }] = large.budgets;
    const counter = { budget: "each-trader", bound: "max", unit: "USD", initiator: "ann", wallet: null, window_ms: 24 * HOUR_MS, hard_cap: false, reduced: null };
    assert.deepEqual(bound, { ...counter, max: "10000", used: "8500", left: "1500", asked: "5000", exceeded: true });
    assert.ok(refills_ms > Date.now() + 23 * HOUR_MS);
    assert.deepEqual((await cluster.run(`request status ${large.transfer_id}`)).budgets, large.budgets);
    assert.match(printed(`transfer status ${large.transfer_id}`), /^budget +each-trader for ann: 5,000 USD exceeds the 1,500 USD left of 10,000 USD in 1d; fits from 2/m);

    await cora.page.goto(`/console/requests/${large.transfer_id}`);
    assert.match(await cora.page.innerText(".budget-note"), /^It exceeds the budget “each-trader”/);
    assert.match(await cora.page.innerText("#why"), /^0 of 1 approvals from cfo/);
    assert.doesNotMatch(await cora.page.innerText("#why"), /exceed a limit/);
    assert.match(await cora.page.innerText("#budgets"), /each-trader · ann\s+10,000 USD in 1 day\s+Exceeded\s+Budget left\s+1,500 USD\s+This payment\s+5,000 USD\s+Fits from/);
    assert.equal(await cora.page.getByText("It expires before then").isVisible(), refills_ms > large.expires_ms);
    await cora.inspect("budget-waiting");
    assert.equal(await milliether(), 2200n);
    await cora.press("Approve with your passkey");
    await isPaid(large);
    assert.equal(await milliether(), 3200n);
    assert.deepEqual((await status(large)).budgets, []);
  });

  await t.test("the approved payment has used no budget, in the status and on the Overview", async () => {
    const { budgets } = await cluster.run("status");
    assert.deepEqual(budgets.map((/** @type {Record<string, string>} */ it) => [it.initiator, it.left]), [["ann", "1500"], ["ben", "7500"]]);
    assert.match(printed("status"), /^budget +each-trader for ben: 7,500 USD left of 10,000 USD in 1d; refills from 2/m);
    await cora.open("Overview");
    const rows = await cora.page.locator("#budgets tbody tr").allInnerTexts();
    assert.equal(rows.length, 2);
    assert.match(rows[0], /each-trader · ann\s+10,000 USD in 1 day[^]*8,500 USD\s+1,500 USD\s+85%/);
    assert.match(rows[1], /each-trader · ben[^]*25%/);
    assert.doesNotMatch(await cora.page.innerText("#limits"), /each-trader/);
    await cora.inspect("budget-overview");

    await cora.open("Policy");
    await cora.page.locator("#rule-each-trader summary").press("Enter");
    assert.match(await cora.page.innerText("#rule-each-trader"), /10,000 USD/);
    await cora.inspect("budget-policy");
  });

  await t.test("two of finance approve, or the CFO", async () => {
    await adopt("either-group");
    const before = await milliether();
    const [first, second] = [await send("ann", "1 ETH"), await send("ann", "2 ETH")];
    await approve("fay", first);
    assert.equal((await status(first)).state, "waiting");
    await approve("cora", second);
    await isPaid(second);
    assert.equal((await milliether()) - before, 2000n);
    await approve("fred", first);
    await isPaid(first);
    assert.equal((await milliether()) - before, 3000n);
  });
});
