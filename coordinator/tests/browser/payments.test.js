// The payment list against anvil: statuses, a cancelled transfer, the search, a sweep and the export's totals.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { Person, launch } from "./person.js";

const CUSTOMER = "0x5a17c0de00000000000000000000000000b09f0e";
const BACKEND = "--initiator backend --initiator-key c/client/initiator.key";

/** @param {string} ether */
function wei(ether) {
  const [whole, fraction = ""] = ether.split(".");
  return BigInt(whole + fraction.padEnd(18, "0"));
}

test("payments", { timeout: 420_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [waiting, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  const { rpc } = cluster;
  const { http, ethereum_payee: payee } = cluster.told;
  const alice = await Person.at(browser, http);
  await cluster.changePolicy(await alice.makePasskey("alice"));
  await alice.signIn();
  const { page } = alice;

  /** @param {string} address */
  const balance = async (address) => BigInt(await rpc("eth_getBalance", address, "latest"));
  /** @param {string} key @param {string} amount @param {number} wait @returns {Promise<string>} */
  const send = async (key, amount, wait) =>
    (await cluster.run(`transfer send --wallet eth-hot --to ${payee} --idempotency-key ${key} --wait ${wait} ${BACKEND}`, `--amount=${amount}`)).transfer_id;
  /** @param {string} id */
  const statusOf = (id) => cluster.run(`transfer status ${id}`);
  /** Returns the text of each row. @param {string} query */
  async function list(query) {
    await page.goto(`/console/payments?${query}`);
    return page.locator("#rows tbody tr").allInnerTexts();
  }
  /** @param {string} query @returns {Promise<Record<string, string>[]>} */
  const exported = async (query) => (await page.request.get(`/console/payments.json?${query}`)).json();
  /** Returns the rows of a statement. Its cells have no commas here. @param {string} wallet */
  async function statement(wallet) {
    const csv = await (await page.request.get(`/console/books/statement.csv?balance=${wallet}/native`)).text();
    const [head, ...lines] = csv.trim().split("\r\n").map((line) => line.split(","));
    return lines.map((cells) => Object.fromEntries(head.map((name, at) => [name, cells[at]]))).filter((row) => row.line === "row");
  }
  /** @param {string} name */
  async function inspectInBothLanguages(name) {
    await alice.inspect(name);
    await alice.open("简体中文", "button");
    await alice.inspect(`${name}-chinese`);
    await alice.open("English", "button");
  }

  const { main_address: main, addresses } = await cluster.run("key address --wallet deposits --count 2");
  await rpc("anvil_impersonateAccount", CUSTOMER);
  await rpc("anvil_setBalance", CUSTOMER, `0x${wei("10").toString(16)}`);
  await rpc("eth_sendTransaction", { from: CUSTOMER, to: addresses[1].address, value: `0x${wei("2").toString(16)}` });
  const payeeBefore = await balance(payee);
  await send("november-rent", "0.25 ETH", 60);
  await send("december-rent", "0.3 ETH", 60);
  await cluster.as("carol", `reject ${waiting[0]} --yes`);

  await rpc("evm_setIntervalMining", 0);
  await rpc("evm_setAutomine", false);
  const stopped = await send("mistake", "0.4 ETH", 0);
  await until(async () => (await statusOf(stopped)).state === "sent");
  const { transaction_hash: unmined } = await statusOf(stopped);
  await cluster.as("carol", `reject ${stopped} --yes`);

  await t.test("a stopped transfer that can still pay does not read as ended", async () => {
    assert.match((await list("text=mistake")).join(), /Sent\s+Stopped, but can still pay/);
    assert.equal((await list("status=sent")).length, 1);
    await list("");
    await inspectInBothLanguages("payments-stopped");
  });

  // The cancellation has replaced the payment once the chain's node forgets that.
  await until(async () => (await rpc("eth_getTransactionByHash", unmined)) === null);
  await rpc("anvil_mine", 8);
  await rpc("evm_setIntervalMining", 1);
  /** @type {string} */
  const cancellation = await until(async () => (await statusOf(stopped)).cancellation_hash);

  await t.test("a cancellation is no payment, and its hash finds the transfer that it replaced", async () => {
    assert.doesNotMatch((await list("sweeps=show")).join(), /attempt:/);
    assert.match((await list(`text=${cancellation}`)).join("|"), /^[^|]*mistake[^|]*(Needs checking|Failed)\s+Replaced by a cancellation\s*$/);
    const [row] = await exported("text=mistake");
    assert.deepEqual(
      [row.transaction_hash, row.cancellation_hash, row.block, row.fee, row.amount_paid, row.block_time, row.row_id],
      [unmined, cancellation, "", "", "", "", ""],
    );
  });

  await t.test("each status of the filter lists exactly the payments that show it", async () => {
    await list("");
    const choices = await page.locator("select[name=status] option:not([value=''])").evaluateAll((options) => options.map((option) => [option.getAttribute("value"), option.textContent]));
    assert.equal(new Set(choices.map(([, label]) => label)).size, 15);
    const all = await exported("");
    for (const [status, label] of choices) {
      const expected = all.filter((row) => row.status === label).map((row) => row.request);
      assert.deepEqual((await exported(`status=${status}`)).map((row) => row.request), expected, String(status));
    }
    await page.locator("summary", { hasText: "Filters" }).press("Enter");
    await page.getByLabel("Status").selectOption({ label: "Paid" });
    await alice.open("Apply", "button");
    assert.deepEqual(await page.locator("#rows .reference").allInnerTexts(), ["december-rent", "november-rent"]);
    await alice.sees("Dates go by request time");
    await inspectInBothLanguages("payments-paid");
  });

  await t.test("the export's paid amounts are what the chain paid, and match the statement's rows", async () => {
    await until(async () => (await statement("eth-hot")).some((row) => row.transaction_hash === cancellation));
    const rows = await exported("wallet=eth-hot&asset=ethereum:31337/native");
    const paid = rows.filter((row) => row.amount_paid);
    assert.equal(paid.reduce((sum, row) => sum + wei(row.amount_paid), 0n), (await balance(payee)) - payeeBefore);
    assert.deepEqual(paid.map((row) => row.amount_paid), ["0.3", "0.25"]);

    const booked = await statement("eth-hot");
    for (const row of paid) {
      const line = booked.find((other) => other.row_id === row.row_id);
      const { timestamp } = await rpc("eth_getBlockByNumber", `0x${BigInt(row.block).toString(16)}`, false);
      const blockMs = Number(timestamp) * 1000;
      assert.deepEqual([line?.amount, Date.parse(`${line?.time_utc}Z`), Date.parse(row.block_time)], [`-${row.amount}`, blockMs, blockMs]);
    }
    await page.goto("/console/books/statement?balance=eth-hot/native");
    await alice.sees("Periods go by block time");
    await inspectInBothLanguages("statement-dates");
  });

  await t.test("the search finds the start of a word, the ends of an address, and a deposit's sender", async () => {
    const toPayee = (await list(`text=${payee}`)).length;
    assert.ok(toPayee >= 3);
    const found = {
      novem: 1,
      "REN dec": 1,
      ember: 0,
      [payee.slice(-4)]: toPayee,
      [`${payee.slice(0, 6)}...${payee.slice(-4)}`]: toPayee,
      [CUSTOMER]: 1,
      "0x5A17": 1,
      b09f0e: 1,
      "0x5a18…9f0e": 0,
      "0x5a17…9f0e": 1,
    };
    for (const [text, count] of Object.entries(found)) assert.equal((await list(`text=${encodeURIComponent(text)}`)).length, count, text);
    await alice.sees("Words match from their first 3 characters");
    await inspectInBothLanguages("payments-sender");
    assert.deepEqual(await list(`text=${CUSTOMER}&wallet=eth-hot`), []);
  });

  await t.test("a swept deposit is one deposit and one sweep, and no payment to an outsider", async () => {
    const before = await balance(main);
    await cluster.run(`transfer send --wallet deposits/1 --idempotency-key sweep-1 --wait 60 ${BACKEND}`, "--amount=1.5 ETH");
    assert.equal((await balance(main)) - before, wei("1.5"));

    assert.match((await list("wallet=deposits")).join("|"), /^[^|]*deposits\/1\s+\+2 ETH\s+Deposited\s*$/);
    const [sweep] = await list("wallet=deposits&sweeps=show&status=paid");
    assert.match(sweep, /Sweep to deposits\s+sweep-1\s+deposits\/1\s+1\.50 ETH\s+Paid/);
    await alice.inspect("payments-sweep");
    const row = await until(async () => (await exported("text=sweep-1")).find((other) => other.row_id));
    const lines = (await statement("deposits")).filter((line) => line.kind === "sweep");
    assert.deepEqual([row.category, row.recipient, lines.map((line) => line.amount).sort()], ["sweep", main, ["-1.5", "1.5"]]);
    assert.equal(lines.find((line) => line.row_id === row.row_id)?.wallet, "deposits/1");
  });

  assert.deepEqual(alice.faults, []);
});
