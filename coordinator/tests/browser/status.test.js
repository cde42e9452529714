// What Waiting, Overview, Wallets and Nodes say, compared with what the cluster does.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster, QUORATE, until } from "./cluster.js";
import { Person, launch } from "./person.js";

const BACKEND = "--initiator backend --initiator-key c/client/initiator.key";
const SUPPLIER = `0x${"12".repeat(20)}`;
/** It has the ends of the demo's payee. */
const LOOKALIKE = `0x${"e".repeat(6)}${"1".repeat(28)}${"e".repeat(6)}`;

/** @param {string} keyId */
const additions = (keyId) => `
[[wallet]]
id = "cold"
key_id = "${keyId}"
path = "m"
chain = "solana:mainnet"
kinds = ["transfer"]
max_fee = "1000000"

[[address_list]]
id = "suppliers"
chains = "ethereum:31337"
assets = "native"
add = { group = "treasury", min = 1 }
delay = "24h"

[[rule]]
id = "deposits-to-anybody"
effect = "allow"
match = { wallet = "deposits", kind = "transfer", initiator = "backend" }

[[budget]]
id = "daily"
match = { wallet = "deposits" }
max = "10000 ETH"
window = "24h"
above = { require = [{ group = "treasury", min = 2 }] }
`;

test("the status pages", { timeout: 300_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [waiting, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  for (const id of waiting) await cluster.as("carol", `reject ${id} --yes`);
  const { http, ethereum_payee: payee, solana_to: exchange } = cluster.told;
  const alice = await Person.at(browser, http);
  const { page } = alice;
  const withAlice = await alice.makePasskey("alice");
  const { key_id: keyId } = await cluster.run("key create cold");
  const { recovery_key: recoveryKey } = await cluster.run("backup keygen --out recovery.key");
  await cluster.changePolicy((text) => withAlice(text) + additions(keyId));
  await alice.signIn();

  /** @param {string} wallet @param {string} amount @returns {Promise<string>} */
  async function send(wallet, amount, to = payee) {
    const words = `transfer send --wallet ${wallet} --to ${to} --idempotency-key test-${++cluster.payments} --wait 0 ${BACKEND}`;
    return (await cluster.run(words, `--amount=${amount}`)).transfer_id;
  }
  /** @param {string} selector @param {string | RegExp} hasText */
  const shows = (selector, hasText) => page.locator(selector, { hasText }).waitFor();

  /** Checks the current page in Chinese and in English. @param {string} name */
  async function inspect(name) {
    for (const [language, suffix] of [["简体中文", "-chinese"], ["English", ""]]) {
      await alice.open(language, "button");
      assert.doesNotMatch(await page.innerText("main"), /`|docs\/|\.toml|\b[a-z]+_[a-z]+\b|\bnative\b/);
      await alice.inspect(name + suffix);
    }
  }

  /** @param {number} number */
  const nodeConfig = (number) => `c/node-${number}/node.toml`;
  /** @param {number} number */
  async function stopNode(number) {
    const at = cluster.pids.findIndex((pid) => readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(nodeConfig(number)));
    assert.notEqual(at, -1);
    const [pid] = cluster.pids.splice(at, 1);
    process.kill(pid, "SIGKILL");
    await until(() => !existsSync(`/proc/${pid}/fd/0`));
  }
  /** @param {number} number */
  async function turnOnBackups(number) {
    await stopNode(number);
    mkdirSync(join(cluster.dir, `c/node-${number}/saved`), { mode: 0o700 });
    cluster.write(nodeConfig(number), `${cluster.read(nodeConfig(number))}\n[backup]\nfolder = "saved"\nrecipients = "${recoveryKey}"\n`);
    const { pid } = spawn(QUORATE, ["node", "run", "--config", nodeConfig(number)], { cwd: cluster.dir, stdio: "ignore" });
    if (pid) cluster.pids.push(pid);
  }

  await t.test("Waiting lists an approved transfer that lacks funds, until it is paid", async () => {
    await alice.sees("All done");
    const id = await send("deposits", "5000 ETH");
    await shows(`#stuck #item-${id}`, /5,000 ETH to exchange-eth[^]*(balance is too low|too little)/);
    assert.equal(await page.locator("#nothing").count(), 0);
    await inspect("stuck");

    const { main_address: address } = await cluster.run("key address --wallet deposits --count 1");
    await cluster.rpc("anvil_setBalance", address, `0x${(5001n * 10n ** 18n).toString(16)}`);
    await alice.sees("All done");
    assert.equal(await page.locator("#stuck").count(), 0);
  });

  await t.test("Waiting's rows mark a lookalike, an exceeded budget and a low balance", async () => {
    const ids = [await send("eth-hot", "2 ETH"), await send("deposits", "20000 ETH"), await send("deposits", "20000 ETH", LOOKALIKE)];
    await shows(`#item-${ids[2]} .marks`, "Balance too low");
    const marks = await Promise.all(ids.map((id) => page.locator(`#item-${id} .marks .pill`).allInnerTexts()));
    assert.deepEqual(marks, [[], ["Over budget", "Balance too low"], ["Check the recipient", "Held for approval", "Balance too low"]]);
    await inspect("marks");
    for (const id of ids) await cluster.as("carol", `reject ${id} --yes`);
  });

  await t.test("Waiting's total includes the payments that are not listed", async () => {
    for (let batch = 0; batch < 10; batch++) await Promise.all([1, 2, 3, 4].map(() => send("eth-hot", "1.5 ETH")));
    await page.goto("/");
    assert.equal(await page.innerText("#inbox [role=status]"), "40 items need your decision. Payments total 60 ETH.");
    assert.equal(await page.locator("#mine > li").count(), 32);
  });

  await t.test("Wallets lists the address book's recipients", async () => {
    await cluster.as("bob", `address add ${SUPPLIER} --label <b>Acme</b> --yes`);
    await page.goto("/console/wallets");
    assert.match((await page.locator("tr", { hasText: SUPPLIER }).allInnerTexts()).join(), /<b>Acme<\/b>\s+suppliers · [^]*ETH\s+Cooling off/);
  });

  await t.test("Wallets says not to deposit when the CLI withholds the address", async () => {
    const address = () => cluster.run("key address --wallet cold");
    await assert.rejects(address, /only 0 of the 2 shares/);
    await page.goto("/console/wallets");
    assert.match(await page.innerText("#wallet-cold"), /backups of 2 nodes, and it has 0\.[^]*Do not deposit/);
    // A test network needs no backups.
    await cluster.run("key address --wallet hot");
    await shows("#wallet-hot", "Ready");
    await inspect("wallets");

    for (const number of [1, 3]) await turnOnBackups(number);
    await shows("#wallet-cold", "Ready");
    await address();
  });

  await t.test("Overview and Nodes name a stopped node, since when, the remedy and the backups", async () => {
    const beforeMs = Date.now();
    await stopNode(3);
    await page.goto("/console/overview");
    await shows("#node-problems", /Node 3: Not connected[^]*2 of 3 nodes are connected/);
    await shows("#fitness", "Backups cannot be checked on: Node 3.");
    await inspect("overview");

    await alice.open("See what to do");
    await shows("#node-1", "Complete and checked");
    await shows("#node-2", "Off; ask its operator");
    await shows("#node-3", /Ask its operator to start it[^]*Unknown/);
    const sinceMs = Date.parse(String(await page.getAttribute("#node-3 time", "datetime")));
    assert.ok(sinceMs >= beforeMs - 1000 && sinceMs < beforeMs + 10_000, `${sinceMs - beforeMs} ms`);
    const [first, second] = await Promise.all(["#node-1", "#node-2"].map((card) => page.locator(card).boundingBox()));
    assert.ok(first && second && second.x > first.x + first.width, "the cards touch");
    await inspect("nodes");
  });

  await t.test("with a node stopped, what Overview has left of a limit is the most that passes", async () => {
    await page.goto("/console/overview");
    const left = await page.locator("#limits tr", { hasText: "vault-payouts" }).locator("td").nth(4).innerText();
    assert.equal(left, "7.50 SOL");

    /** @param {number} lamports */
    const submit = (lamports) =>
      cluster.run(`request submit --wallet vault --to ${exchange} --lamports ${lamports} --blockhash ${exchange} --idempotency-key left-${lamports} ${BACKEND}`);
    const FEE = 5_000;
    const { state, reasons } = await submit(7.5e9 - FEE + 1);
    assert.equal(state, "denied");
    assert.match(reasons[0].message, /at most 7.5 SOL would pass now/);
    assert.equal((await submit(7.5e9 - FEE)).state, "announced");
  });

  await t.test("after the coordinator's restart, Nodes claims no time for a node that it never saw", async () => {
    await cluster.killCoordinator();
    await cluster.startCoordinator();
    await alice.signIn("/console/nodes");
    await shows("#node-3", "It has not connected since the coordinator started.");
  });
});
