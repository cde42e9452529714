// Transfers against anvil: the form, batch approvals, chain status, retries, and a server that lies.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { Person, launch } from "./person.js";

const DAY_MS = 86_400_000;
const OTHER_PAYEE = `0x${"1".repeat(40)}`;
const EXPLORER = "https://explorer.example/tx/";
/** Contract code that reverts every call. */
const REVERT = "0x60006000fd";

/** Contract code that answers `balanceOf` and `decimals` like the demo's token, and logs 99% of a `transfer`. @param {string} topic */
const taxedToken = (topic) =>
  [
    "0x36600414605c57", // Jump to the last line if the call has no argument.
    "36602414604f57", // Jump to the line before it if the call has one.
    "60646024350460243503600052", // Store amount - amount / 100.
    `600435337f${topic.slice(2)}60206000a3`, // Log it, with the caller and the recipient.
    "600160005260206000f3", // Return true.
    "5b6004355460005260206000f3", // Return the slot that the argument names.
    "5b600660005260206000f3", // Return 6.
  ].join("");

test("transfers", { timeout: 300_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [waiting, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  for (const id of waiting) await cluster.as("carol", `reject ${id} --yes`);
  const { http, token, ethereum_payee: payee } = cluster.told;
  const config = "c/coordinator/coordinator.toml";
  cluster.write(config, `${cluster.read(config)}\n[explorers]\n"ethereum:31337" = "${EXPLORER}{hash}"\n`);
  // These tests replace the token's code, which a watcher would report.
  cluster.kill("watcher");
  await cluster.killCoordinator();
  await cluster.startCoordinator();
  const [alice, bob] = [await Person.at(browser, http), await Person.at(browser, http, "en-GB", "Asia/Tokyo")];
  const [withAlice, withBob] = [await alice.makePasskey("alice"), await bob.makePasskey("bob")];
  await cluster.changePolicy((text) => withAlice(withBob(text)));
  await Promise.all([alice.signIn(), bob.signIn()]);

  const { rpc } = cluster;
  /** Whole USDC that the payee holds on the chain. */
  const received = async () => BigInt(await rpc("eth_call", { to: token, data: `0x70a08231${payee.slice(2).padStart(64, "0")}` }, "latest")) / 10n ** 6n;
  const backend = "--initiator backend --initiator-key c/client/initiator.key";
  /** @param {string} amount @param {string} key @param {string[]} flags @returns {Promise<string>} */
  const send = async (amount, key, ...flags) =>
    (await cluster.run(`transfer send --wallet eth-hot --to ${payee} --idempotency-key ${key} --wait 0 ${backend}`, `--amount=${amount}`, ...flags)).transfer_id;
  /** @param {Person} who @param {string} state */
  const reaches = (who, state) => who.page.locator("#state", { hasText: state }).waitFor();

  /** @param {string} amount */
  async function fillIn(amount) {
    await alice.page.getByLabel("Pay with").selectOption({ label: "USDC from eth-hot (EVM chain 31337)" });
    await alice.page.getByLabel("Amount").fill(amount);
    await alice.page.getByLabel("Recipient", { exact: true }).fill(`ethereum:${payee.toLowerCase()}@31337?label=${OTHER_PAYEE}\u200b`);
    await alice.page.getByLabel("Note for approvers").fill("Invoice 发票 7");
  }

  await t.test("a transfer from the form is paid once, although the answer is lost and it is reviewed again", async () => {
    await alice.open("New transfer");
    await fillIn("1.2345678");
    await alice.press("Review");
    await alice.sees(/decimal/);
    await fillIn("25");
    await alice.page.locator("#options summary").press("Enter");
    await alice.page.getByLabel("Reference").fill("INV 7&8");
    await alice.inspect("transfer-form");
    await alice.press("Review");
    await alice.sees("You are sending");
    await alice.inspect("transfer-confirmation");
    await alice.page.route("**/console/transfers", (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await alice.press("Send with");
    await alice.sees("may have been submitted");
    const form = alice.page.url();
    await fillIn("26");
    await alice.press("Review");
    await alice.sees("Nothing new is paid");
    await alice.open("25 USDC");
    await reaches(alice, "Paid");
    for (const text of ["Reported by relayer-1", "Fee paid", "required no approval"]) await alice.sees(text);
    assert.match(await alice.page.innerText("h1 .mono"), /^\(0x\w{40}\), on EVM chain 31337, fee up to [\d.]+ ETH$/);
    const hash = await alice.page.innerText("#transaction");
    assert.equal(await alice.page.getByRole("link", { name: "View in explorer" }).getAttribute("href"), EXPLORER + hash);
    await alice.inspect("transfer-paid");
    assert.equal(await received(), 25n);
    await alice.page.goto(form);
    await alice.sees("You have a transfer with the reference INV 7&8");

    const { gasUsed, effectiveGasPrice } = await rpc("eth_getTransactionReceipt", hash);
    for (const text of [hash, "25", "25 usdc"]) {
      const rows = await (await alice.page.request.get("/console/payments.json", { params: { text } })).json();
      const found = rows.map((/** @type {Record<string, string>} */ row) => [row.status, row.vouched_by, row.explorer_url, row.fee_base_units, row.fee_unit]);
      assert.deepEqual(found, [["Paid", "relayer", EXPLORER + hash, String(BigInt(gasUsed) * BigInt(effectiveGasPrice)), "ETH"]], text);
    }
  });

  await t.test("a server cannot change a transfer's recipient, asset or amount", async () => {
    await alice.page.goto("/console/transfer");
    await fillIn("3");
    /** @param {import("playwright-core").Route} route */
    const redirect = async (route) => route.fulfill({ json: { ...(await (await route.fetch()).json()), recipient: OTHER_PAYEE } });
    await alice.page.route("**/transfers/prepare", redirect, { times: 1 });
    await alice.press("Review");
    await alice.sees("something other than this page shows");

    /** @param {import("playwright-core").Route} route */
    const tamper = (route) => route.continue({ postData: route.request().postData()?.replace(Buffer.from("3 USDC").toString("hex"), "392055534443") });
    await alice.page.route("**/console/transfers", tamper, { times: 1 });
    await alice.press("Review");
    await alice.press("Send with");
    await alice.sees(/different challenge/);

    // The page lies about the decimals. The signed text "3 USDC" then contradicts the base units.
    await alice.page.locator("option:checked[data-decimals]").evaluate((option) => option.setAttribute("data-decimals", "9"));
    await alice.press("Review");
    await alice.open("Send with", "button");
    await reaches(alice, "Refused");
    await alice.inspect("transfer-refused");
  });

  await t.test("one prompt approves several payments, and only those shown; an initiator cannot approve", async () => {
    await alice.page.goto("/console/transfer");
    await fillIn("11,000.00");
    await alice.press("Review");
    await alice.open("Send with", "button");
    await alice.sees("0 of 2 approvals");
    assert.equal(await alice.page.locator("#approve").count(), 0);
    const ids = [alice.page.url().slice(-64), await send("12000 USDC", "payroll"), await send("13000 USDC", "rent", "--valid-for=3600")];
    await Promise.all(ids.map((id) => cluster.as("carol", `approve ${id} --yes`)));

    await bob.page.goto("/");
    await bob.sees("36,000 USDC");
    assert.match(await bob.page.title(), /^\(3\) /);
    assert.match(await bob.page.innerText("#mine li:first-child"), /13,000 USDC/, "it expires first");
    await bob.press("Select all");
    await bob.inspect("inbox-selected");
    await bob.open("Review selected", "button");
    const later = await send("14000 USDC", "later");
    await bob.inspect("batch");
    const { text: unseen } = await bob.post("statements", { action: "approve", subject: later });
    const prompts = bob.assertions;
    /** @type {((texts: string[]) => string[])[]} */
    const lies = [
      (texts) => [...texts, unseen],
      (texts) => [unseen, ...texts.slice(1)],
      (texts) => texts.map((text) => text.replace("13,000", "31,000")),
    ];
    for (const lie of lies) {
      /** @param {import("playwright-core").Route} route */
      const answer = async (route) => route.fulfill({ json: { texts: lie((await (await route.fetch()).json()).texts) } });
      await bob.page.route("**/approvals/statements", answer, { times: 1 });
      await Promise.all([bob.page.waitForResponse("**/approvals/statements"), bob.press("Approve 3")]);
      await bob.sees("something other than this page shows");
    }
    assert.equal(bob.assertions, prompts);

    /** @param {import("playwright-core").Route} route */
    const append = (route) => {
      const { texts, answer } = route.request().postDataJSON();
      return route.continue({ postData: JSON.stringify({ texts: [...texts, unseen], answer }) });
    };
    await bob.page.route("**/approvals/signatures", append, { times: 1 });
    await bob.press("Approve 3");
    await bob.sees(/different challenge/);
    await bob.press("Approve 3");
    await bob.sees("You have approved 3 payments");
    assert.equal(bob.assertions, prompts + 2);
    await until(async () => (await received()) === 36_025n);

    await bob.page.goto(`/console/requests/${later}`);
    await bob.sees("0 of 2 approvals");
    await bob.sees(/GMT\+9|JST/);
    await bob.page.setViewportSize({ width: 375, height: 740 });
    const button = await bob.page.locator("#approve").boundingBox();
    assert.ok(button && button.y + button.height < 740, "Approve is in view on a phone");
    await bob.inspect("transfer-waiting");
    await bob.press("Reject");
    await bob.page.getByLabel("Reason").fill("<b>重复</b> = 100% + tax");
    await bob.inspect("rejection");
    await bob.press("Reject with");
    await bob.sees("<b>重复</b> = 100% + tax");
    await bob.inspect("rejected");
  });

  /** Sends a transfer that stays in no block, and opens its page. @param {string} amount @param {string} key */
  async function sendUnmined(amount, key) {
    await rpc("evm_setIntervalMining", 0);
    await rpc("evm_setAutomine", false);
    const id = await send(amount, key);
    await alice.page.goto(`/console/requests/${id}`);
    await reaches(alice, "Sent");
    return id;
  }

  /** Mines the transfer on display so that it reverts. */
  async function revert() {
    const code = await rpc("eth_getCode", token, "latest");
    await rpc("anvil_setCode", token, REVERT);
    await rpc("anvil_mine", 8);
    await reaches(alice, "Needs checking");
    await rpc("anvil_setCode", token, code);
    await rpc("evm_setAutomine", true);
  }

  await t.test("a passkey requests the retry of a reverted transfer, and its approver sees the nonce to look up", async () => {
    const before = await received();
    const id = await sendUnmined("7 USDC", "reverted");
    await revert();
    for (const text of ["Do not start a new one", "The relayer reports a problem", "Next step"]) await alice.sees(text);
    const { from, nonce } = await rpc("eth_getTransactionByHash", await alice.page.innerText("#transaction"));
    /** @param {Person} who */
    const keyShownTo = async (who) => (await who.page.locator("#lookup code").allInnerTexts()).join().toLowerCase();
    assert.equal(await keyShownTo(alice), `${from},${Number(nonce)}`);
    await alice.inspect("transfer-unknown");
    await bob.page.goto("/");
    assert.match(await bob.page.innerText("#unresolved"), /7 USDC to exchange-eth/);

    const prepared = await alice.post(`transfers/${id}/retry`, { note: "" });
    const [own, other] = ["reverted", "repeated"].map((key) => Buffer.from(key).toString("hex"));
    const falseKey = { conflict_key: `${prepared.conflict_key}0` };
    /** @param {object} lie */
    async function requestWith(lie) {
      await alice.page.route("**/retry", (route) => route.fulfill({ json: { ...prepared, ...lie } }), { times: 1 });
      await alice.press("Request a retry");
      await alice.press("Request with");
    }
    const prompts = alice.assertions;
    for (const lie of [falseKey, { transfer: prepared.transfer.replace(own, other) }]) {
      await requestWith(lie);
      await alice.sees("something other than this page shows");
    }
    assert.equal(alice.assertions, prompts);

    await alice.press("Request a retry");
    await alice.page.getByLabel("Note for approvers").fill("The token works again 好");
    await alice.inspect("retry-request");
    await alice.press("Request with");
    await alice.sees("You have requested a retry");
    await alice.open("Review the retry");
    assert.equal(await alice.page.locator("#approve").count(), 0);
    await bob.open("Retry: 7 USDC");
    for (const text of ["This payment may already be paid", "The token works again 好", `that round used nonce ${Number(nonce)} of`]) await bob.sees(text);
    assert.equal(await keyShownTo(bob), `${from},${Number(nonce)}`);
    await bob.inspect("retry");
    await bob.press("Approve");

    // A passkey alone does not approve a retry.
    const status = () => cluster.run(`transfer status ${id}`);
    await until(async () => JSON.stringify(await status()).includes("all its approvals are passkeys"));
    assert.equal(await received(), before);
    await cluster.as("carol", `approve ${(await status()).retry_id} --yes`);
    await until(async () => (await received()) === before + 7n);
  });

  await t.test("a signed transfer that is told to stop is not shown as unpaid, and cannot be retried", async () => {
    await sendUnmined("8 USDC", "stopped");
    await alice.press("Stop this transfer");
    await alice.sees("already signed can still pay");
    await alice.inspect("transfer-stop");
    await alice.press("Reject with");
    await alice.page.locator("#reject").waitFor({ state: "detached" });
    await reaches(alice, "Sent");
    await revert();
    await alice.sees("The transfer is stopped, but a signed transaction may have paid it");
    assert.doesNotMatch(await alice.page.innerText("#request"), /Request a retry|transfer retry|Nonce|could not be signed/);
    await alice.inspect("transfer-stopped");
  });

  await t.test("a payment shows the amount received if the token takes a fee", async () => {
    await rpc("anvil_setCode", token, taxedToken(await rpc("web3_sha3", `0x${Buffer.from("Transfer(address,address,uint256)").toString("hex")}`)));
    await rpc("evm_setIntervalMining", 1);
    await alice.page.goto(`/console/requests/${await send("100 USDC", "taxed")}`);
    await alice.sees("The recipient received 99 USDC");
    await alice.inspect("transfer-taxed");
    await alice.open("Payments");
    assert.match(await alice.page.getByRole("row").filter({ hasText: "taxed" }).innerText(), /100 USDC\s+Received\s+99 USDC/);
    await alice.inspect("payments-on-chain");
    const [row] = await (await alice.page.request.get("/console/payments.json?text=taxed")).json();
    assert.deepEqual([row.amount, row.amount_received, row.received_base_units], ["100", "99", "99000000"]);
  });

  await t.test("limits are named by rule, and one chart follows the selection", async () => {
    await alice.open("Overview");
    assert.match(await alice.page.getByRole("row").filter({ hasText: "gas-top-ups" }).innerText(), /deposits\s+.* in 1 day/);
    await alice.page.getByRole("img", { name: /The highest bar is [\d,]+ USDC/ }).waitFor();
    await Promise.all([alice.page.waitForEvent("load"), alice.page.getByRole("row").filter({ hasText: "100 ETH in 1 day" }).getByRole("link").click()]);
    await alice.page.getByRole("img", { name: /The highest bar is (≈\s)?[\d.]+ ETH/ }).waitFor();
    assert.equal(await alice.page.locator(".chart").count(), 1);
  });

  await t.test("the default lifetime outlasts a delay, and a chosen one is kept", async () => {
    await cluster.as("alice", "tighten delay 48h --wallet eth-hot");
    /** Sends a transfer from the form, and returns its state and lifetime. @param {string} days */
    async function sendValidFor(days) {
      await alice.page.goto("/console/transfer");
      await fillIn("4");
      await alice.page.locator("#options summary").press("Enter");
      if (days) await alice.page.locator("[name=days]").selectOption(days);
      await alice.press("Review");
      await alice.open("Send with", "button");
      const { state, created_ms, expires_ms } = await cluster.run(`transfer status ${alice.page.url().slice(-64)}`);
      return [state, Math.round((expires_ms - created_ms) / DAY_MS)];
    }
    assert.deepEqual(await sendValidFor(""), ["waiting", 3]);
    assert.deepEqual(await sendValidFor("7"), ["waiting", 7]);
  });

  assert.deepEqual([...alice.faults, ...bob.faults], []);
});
