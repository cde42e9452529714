// The watcher's books against anvil: totals, deposits among the payments, sweeps and statements.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { appendPage } from "./pages.js";
import { Person, launch } from "./person.js";

const CUSTOMER = `0x${"5".repeat(40)}`;
const MARKUP = "<img src=x><b>发票</b>";
/** 0.100363636005090904 ETH. */
const ODD_WEI = 100_363_636_005_090_904n;
const DEPOSITS = 30;
/** More than the 25 rows of a page. */
const SWEEPS = 26;
/** Sweeps of tokens need approval. The rule has the limit of the rule for top-ups. */
const TOKEN_SWEEPS = `
[[rule]]
id = "token-sweeps"
effect = "allow"
match = { wallet = "deposits", kind = "erc20_transfer", to = "allowlist", initiator = "backend" }
require = [{ group = "treasury", min = 2 }]
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "10 ETH" }]
`;
const REVIEWED_PAYMENTS = `
[[rule]]
id = "reviewed-payments"
effect = "allow"
match = { wallet = "deposits", kind = ["transfer", "erc20_transfer"], to = "any", initiator = "backend" }
require = [{ group = "treasury", min = 2 }]
limits = [{ scope = "wallet", window = "24h", asset = "native", max = "5000 ETH" }]
`;
const BACKEND = "--initiator backend --initiator-key c/client/initiator.key";

/** @param {string | bigint} value */
const word = (value) => BigInt(value).toString(16).padStart(64, "0");
/** @param {string} text An exact amount on a page. @param {number} decimals */
function baseUnits(text, decimals) {
  const [whole, fraction = ""] = text.replace("−", "-").replace(/[^-\d.]/g, "").split(".");
  return BigInt(whole + fraction.padEnd(decimals, "0"));
}

test("the books", { timeout: 420_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  const { rpc } = cluster;
  const { http, token, ethereum_payee: payee } = cluster.told;
  const alice = await Person.at(browser, http);
  const withPasskey = await alice.makePasskey("alice");
  await alice.inspect("passkey-made");
  await cluster.changePolicy(withPasskey);
  await alice.signIn();
  const { page } = alice;
  /** @type {string[]} */
  const addresses = (await cluster.run("key address --wallet deposits --count 10")).addresses.map((/** @type {{address: string}} */ it) => it.address);
  const main = (await cluster.run("key address --wallet deposits --count 1")).main_address;
  const walletsPage = await (await page.request.get("/console/wallets")).text();
  assert.ok(walletsPage.includes("quorate key address --wallet deposits") && !walletsPage.includes(main));
  /** @param {string | RegExp} hasText */
  const row = (hasText) => page.getByRole("row").filter({ hasText });
  const coinsOnChain = async () => (await Promise.all([main, ...addresses].map((it) => rpc("eth_getBalance", it, "latest")))).reduce((sum, it) => sum + BigInt(it), 0n);
  /** @param {string} query */
  const list = (query) => page.goto(`/console/payments?${query}`);
  const listed = () => page.locator("#rows tbody tr").evaluateAll((rows) => rows.map((it) => [it.id, it.querySelector("time")?.dateTime ?? ""]));

  await rpc("anvil_impersonateAccount", CUSTOMER);
  await rpc("anvil_setBalance", CUSTOMER, `0x${word(10n ** 21n)}`);
  await rpc("anvil_setStorageAt", token, `0x${word(CUSTOMER)}`, `0x${word(10n ** 12n)}`);
  /** @param {number} child @param {bigint} wei @returns {Promise<string>} */
  const deposit = (child, wei) => rpc("eth_sendTransaction", { from: CUSTOMER, to: addresses[child], value: `0x${wei.toString(16)}` });
  for (let number = 1; number < DEPOSITS - 1; number++) await deposit(3 + (number % 7), BigInt(number) * 37n * 10n ** 15n);
  await rpc("eth_sendTransaction", { from: CUSTOMER, to: token, data: `0xa9059cbb${word(addresses[2])}${word(8_227_500_000n)}` });
  await cluster.run(`transfer send --wallet eth-hot --to ${payee} --idempotency-key wd-1041 ${BACKEND}`, "--amount=1250.5 USDC", `--note=${MARKUP}`);
  const hash = await deposit(1, ODD_WEI);
  await cluster.run(`transfer send --wallet deposits/2 --idempotency-key sweep-2 ${BACKEND}`, "--amount=8000 USDC");

  await t.test("totals include deposit addresses, and their source is stated once", async () => {
    await alice.open("Overview");
    const total = page.locator('[id="asset-ethereum:31337/native"] tr', { hasText: /^\s*deposits/ }).locator("td.last .exact > bdi");
    await until(async () => baseUnits((await total.allTextContents()).join(), 18) === (await coinsOnChain()));
    assert.match(await page.locator('[id^="asset-ethereum:31337/erc20"] tr', { hasText: /^\s*deposits/ }).innerText(), /227\.50 USDC\s+8,227\.50 USDC/);
    await alice.sees("Reconciled through");
    assert.equal((await page.innerText("main")).match(/watcher-1|relayer-1/g)?.length, 1);
    await alice.inspect("overview");
  });

  await t.test("deposits and requests are one list, paged in time order", async () => {
    await alice.open("Payments");
    assert.match(await row("wd-1041").innerText(), /exchange-eth[^]*<img src=x><b>发票<\/b>[^]*1,250\.50 USDC\s+Paid/);
    assert.equal(await row(/sweep-2|Top-up/).count(), 0);
    await alice.inspect("payments-default");
    await page.getByLabel("Include all sweeps and top-ups").check();
    await alice.open("Search", "button");
    assert.match(await row("sweep-2").innerText(), /Sweep to deposits[^]*deposits\/2/);
    assert.match(await row("Top-up").innerText(), /deposits\/2/);
    assert.equal(await page.locator("main img, main b").count(), 0);
    await alice.inspect("payments-merged");
    const all = await listed();
    await alice.open("Older");
    all.push(...(await listed()));
    assert.equal(await page.locator("#older").count(), 0);
    const requests = await (await page.request.get("/console/payments.json")).json();
    assert.equal(new Set(all.map(([id]) => id)).size, requests.length + DEPOSITS);
    const times = all.map(([, time]) => Date.parse(time));
    assert.deepEqual(times, times.toSorted((a, b) => b - a));
    assert.equal(times.length, requests.length + DEPOSITS);
  });

  await t.test("filters and the search apply to deposits, whose senders are never suggested", async () => {
    const found = {
      [`text=${hash}`]: 1,
      [`text=${addresses[1].toLowerCase()}`]: 1,
      [`recipient=${addresses[2]}`]: 1,
      [`recipient=${addresses[2]}&sweeps=show`]: 2,
      "text=sweep-2": 1,
      "text=8,227.5": 1,
      [`direction=in&asset=ethereum:31337/native&min_amount=1`]: 1,
      "direction=in&wallet=eth-hot": 0,
      "direction=out&wallet=deposits": 0,
      "direction=out&wallet=deposits&sweeps=show": 2,
      "direction=in&until=2001-01-01": 0,
      "wallet=deposits&status=refused": 0,
    };
    for (const [query, count] of Object.entries(found)) {
      await list(query);
      assert.deepEqual([(await listed()).length, await page.locator("#fault").count()], [count, 0], query);
    }
    assert.equal((await (await page.request.get("/console/payments?sweeps=1")).json()).field, "sweeps");
    for (const path of ["/console/payments", "/console/transfer"]) {
      await page.goto(path);
      assert.doesNotMatch(await page.innerHTML("datalist"), new RegExp(CUSTOMER));
    }
  });

  await t.test("a rounded amount unfolds to its exact value", async () => {
    await list(`text=${hash}`);
    await alice.sees(CUSTOMER);
    assert.doesNotMatch(await page.innerText("td.amount"), /0\.100363/);
    await page.locator("summary", { hasText: /≈\s\+0\.1004 ETH/ }).press("Enter");
    await alice.sees("+0.100363636005090904 ETH");
    await page.locator(".transaction summary").press("Enter");
    await alice.sees(hash);
    await alice.inspect("payments-exact");
  });

  await t.test("an export tells a sweep and a top-up from a withdrawal, and has no deposits", async () => {
    const rows = await (await page.request.get("/console/payments.json?wallet=deposits")).json();
    const routes = rows.map((/** @type {Record<string, string>} */ it) => [it.wallet, it.category, it.sender_wallet, it.sender, it.recipient]);
    assert.deepEqual(routes, [
      ["deposits", "top_up", "deposits", main, addresses[2]],
      ["deposits", "sweep", "deposits/2", addresses[2], main],
    ]);
    const [withdrawal] = await (await page.request.get("/console/payments.json?text=wd-1041")).json();
    assert.equal(withdrawal.category, "withdrawal");
    assert.equal((await (await page.request.get("/console/payments.csv?direction=in")).json()).field, "direction");
  });

  await t.test("a statement adds up to the chain's balance, and downloads", async () => {
    await alice.open("Statements");
    await alice.inspect("statement-empty");
    await page.getByLabel("Wallet and asset").selectOption("deposits · ETH (EVM chain 31337)");
    await alice.open("Show", "button");
    const amounts = (await page.locator("#summary td.last").allTextContents()).map((it) => baseUnits(it, 18));
    const closing = amounts.pop();
    assert.deepEqual([closing, closing], [await coinsOnChain(), amounts.reduce((sum, it) => sum + it)]);
    await alice.inspect("statement");
    assert.match(String(await alice.download("Download CSV")), new RegExp(`^\ufeff[^]*${hash}`));

    await page.getByLabel("Month").selectOption({ index: 1 });
    await page.getByLabel("Deposit address").fill("1");
    await alice.open("Show", "button");
    assert.equal(baseUnits(await page.innerText("#closing .last"), 18), ODD_WEI);
    await page.getByLabel("First day").fill("2026-01-01");
    await alice.open("Show", "button");
    await alice.sees("choose a month or dates, not both");
    for (const field of ["balance", "child", "month", "from", "until", "colour"]) {
      const refused = await page.request.get("/console/books/statement.csv", { params: { balance: "deposits/native", [field]: "'--" } });
      assert.deepEqual([refused.status(), (await refused.json()).field], [400, field]);
    }
  });

  await t.test("a sweep that waits stays in view behind more than a page of routine ones", async () => {
    await cluster.changePolicy((policy) => policy + TOKEN_SWEEPS);
    /** @param {string} flags @param {string} amount */
    const sweep = (flags, amount) => cluster.run(`transfer send ${flags} ${BACKEND}`, `--amount=${amount}`);
    await sweep("--wallet deposits/2 --idempotency-key token-sweep --wait 0", "100 USDC");
    // One certificate may have only a few connections at a time.
    for (let first = 0; first < SWEEPS; first += 8) {
      const numbers = Array.from({ length: Math.min(8, SWEEPS - first) }, (_, offset) => first + offset);
      await Promise.all(numbers.map((number) => sweep(`--wallet deposits/9 --idempotency-key coin-sweep-${number} --wait 120`, "0.001 ETH")));
    }
    await until(async () => {
      await list("direction=out&wallet=deposits&sweeps=show");
      return (await row("coin-sweep").count()) === 25 && (await row("token-sweep").count()) === 0;
    });

    await list("direction=out&wallet=deposits");
    assert.deepEqual([(await listed()).length, await row("token-sweep").count(), await page.locator("#older, #partial").count()], [1, 1, 0]);
    await list("");
    const all = await listed();
    assert.equal(all.length, 25);
    await alice.inspect("payments-waiting-sweep");
    await alice.open("Older");
    all.push(...(await listed()));
    /** @type {Record<string, string>[]} */
    const requests = await (await page.request.get("/console/payments.json")).json();
    const expected = requests.length - SWEEPS - 2 + DEPOSITS;
    assert.deepEqual([all.length, new Set(all.map(([id]) => id)).size], [expected, expected]);
  });

  await t.test("rules with the same limit share a row", async () => {
    await alice.open("Overview");
    assert.match(await row("gas-top-ups").innerText(), /gas-top-ups, token-sweeps\s+deposits\s+10 ETH in 1 day/);
    assert.equal(await row("token-sweeps").count(), 1);
    await alice.inspect("overview-limits");
  });

  await t.test("a waiting payment shows its sender's balance, its limits and its recipient's history", async () => {
    await cluster.changePolicy((policy) => policy + REVIEWED_PAYMENTS);
    let sent = 0;
    /** @param {string} flags @param {string} amount @returns {Promise<string>} */
    const show = async (flags, amount) => {
      const { transfer_id: id } = await cluster.run(`transfer send ${flags} --idempotency-key invoice-${++sent} --wait 0 ${BACKEND}`, `--amount=${amount}`);
      await page.goto(`/console/requests/${id}`);
      return id;
    };
    const tokenBalance = () => page.locator("#context .balance").first().innerText();

    // Of the wallet's 8,227.50 USDC, only the swept part is at the address that pays.
    const rejected = await show(`--wallet deposits --to ${payee}`, "8100 USDC");
    assert.equal(await tokenBalance(), "8,000 USDC");
    await alice.sees("balance in the books is less than this payment");
    assert.match(await page.innerText("#paid-before"), /^1 payment\s+Latest: 1,250\.50 USDC/);
    assert.match(await page.innerText("#limits"), /Limit left\s+≈\s[\d,.]+ ETH/);
    for (const box of ["#context", "#limits"]) assert.match(await page.innerText(box), /not verified by the nodes/);
    await alice.inspect("request-shortfall");
    await alice.open("简体中文", "button");
    await alice.inspect("request-shortfall-chinese");
    await alice.open("English", "button");

    await cluster.as("carol", `reject ${rejected} --yes`);
    await show(`--wallet deposits --to ${payee}`, "8000 USDC");
    assert.match(await page.innerText("#paid-before"), /^1 payment/);
    assert.match(await page.innerText("#signed-before"), /^1 payment\s+Latest: 950 USDC/, "only the demo's raw request");
    assert.equal(await page.locator(".shortfall").count(), 0);

    await show("--wallet deposits/2", "200 USDC");
    assert.equal(await tokenBalance(), "227.50 USDC");

    const exact = "1,198.478009852725007231";
    await show(`--wallet deposits --to ${CUSTOMER}`, `${exact.replace(",", "")} ETH`);
    await alice.sees("No confirmed ETH payment found");
    await page.setViewportSize({ width: 375, height: 740 });
    const amountOnScreen = await page.locator("h1 [data-line]").evaluate((line, length) => {
      const range = new Range();
      range.setStart(line.childNodes[0], 0);
      range.setEnd(line.childNodes[0], length);
      return { text: range.toString(), lines: range.getClientRects().length };
    }, exact.length);
    assert.deepEqual(amountOnScreen, { text: exact, lines: 1 });
    await page.locator("#limits summary").first().press("Enter");
    await alice.inspect("request-long-amount");
  });

  await t.test("held funds and unexplained differences are warned of, also if they cancel", async () => {
    cluster.kill("watcher");
    /** @param {number} child @param {string} kind @param {bigint} wei */
    const change = (child, kind, wei) => ({ kind, wallet: `deposits/${child}`, address: addresses[child], asset: "native", amount: String(wei) });
    await appendPage(cluster, [
      ...Array.from({ length: 100 }, () => change(3, "deposit", 1n)),
      change(4, "unexplained", 5n),
      change(5, "unexplained", -5n),
      change(6, "held", 3n * 10n ** 18n),
      { ...change(7, "deposit", 10n ** 18n), marks: ["unscreened"] },
      { ...change(8, "deposit", 1n), counterparty: `${CUSTOMER.slice(0, 20)}00${CUSTOMER.slice(22)}`, marks: ["lookalike"] },
    ]);
    await alice.open("Overview");
    for (const text of ["unexplained differences at 2 addresses. Their sum, 0 ETH,", "Wallet deposits has 3 ETH that is held"]) await alice.sees(text);
    await alice.inspect("overview-warnings");
    await alice.open("Show the statement");
    await alice.sees("This statement has unexplained differences");
    // Which page has the row depends on how many sweeps the watcher booked before it stopped.
    const unexplained = page.getByText("Unexplained", { exact: true }).first();
    do await alice.open("Later rows");
    while (!(await unexplained.isVisible()));
    await alice.open("Payments");
    for (const text of ["Held", "Not screened", "Lookalike address", "+0.000000000000000001 ETH"]) await alice.sees(text);
    await alice.inspect("payments-marked");
    await alice.open("简体中文", "button");
    await alice.inspect("payments-chinese");
    await alice.open("总览");
    await alice.inspect("overview-chinese");
    await page.goto(`/console/books/statement?balance=deposits/erc20:${token}`);
    await alice.sees("期末余额");
    await alice.inspect("statement-chinese");
    await alice.open("English", "button");
  });

  await t.test("a chain without books has the relayer's balances, and the page says what they lack", async () => {
    await appendPage(cluster, [], { chains: [] });
    await alice.open("Overview");
    for (const text of ["as reported by relayer-1", "Deposit addresses are missing", "Not included"]) await alice.sees(text);
    assert.equal(await page.locator("#balances").getByRole("link", { name: "deposits" }).count(), 2, "once for each asset");
    await alice.inspect("overview-reported");
  });

  assert.deepEqual(alice.faults, []);
});
