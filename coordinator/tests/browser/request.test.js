// The page of one request against anvil: budgets and holds, rejections, low funds, a retry, and the keyboard.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { Person, launch } from "./person.js";

const PHONE = { width: 375, height: 740 };
const PAYEE = `0x123${"4".repeat(33)}5678`;
const LOOKALIKE = `0x123${"9".repeat(33)}5678`;
const STRANGER = `0x${"7".repeat(40)}`;
/** Contract code that reverts every call. */
const REVERT = "0x60006000fd";

/** The backend may pay anybody, and needs one approval above 1 ETH in 30 seconds. @param {string} group */
const controls = (group) => `
[[rule]]
id = "anybody"
effect = "allow"
match = { wallet = "eth-hot", kind = "transfer", to = "any", initiator = "backend" }

[[budget]]
id = "petty-cash"
match = { wallet = "eth-hot" }
max = "1 ETH"
window = "30s"
other_assets = "ignore"
above = { require = [{ group = "${group}", min = 1 }] }
`;

test("the request page", { timeout: 600_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [waiting, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  for (const id of waiting) await cluster.as("carol", `reject ${id} --yes`);
  const { http, token, ethereum_payee: listed } = cluster.told;
  // A test replaces the token's code, which a watcher would report.
  cluster.kill("watcher");
  const [alice, bob] = [await Person.at(browser, http), await Person.at(browser, http)];
  const [withAlice, withBob] = [await alice.makePasskey("alice"), await bob.makePasskey("bob")];
  await cluster.changePolicy((text) => withAlice(withBob(text)) + controls(/require = \[\{ group = "([\w-]+)"/.exec(text)?.[1] ?? ""));
  await alice.signIn();

  const { rpc } = cluster;
  /** @param {string} amount @param {string} to @returns {Promise<string>} */
  async function send(amount, to) {
    const signer = "--initiator backend --initiator-key c/client/initiator.key";
    return (await cluster.run(`transfer send --wallet eth-hot --to ${to} --idempotency-key test-${++cluster.payments} --wait 0 ${signer}`, `--amount=${amount}`)).transfer_id;
  }
  /** @param {string} id */
  const status = (id) => cluster.run(`transfer status ${id}`);
  /** @param {string} id */
  const show = (id) => alice.page.goto(`/console/requests/${id}`);
  /** @param {string} state */
  const reaches = (state) => alice.page.locator("#state", { hasText: state }).waitFor();
  /** @param {string} address */
  const milliether = async (address) => BigInt(await rpc("eth_getBalance", address, "latest")) / 10n ** 15n;
  const usdc = async () => BigInt(await rpc("eth_call", { to: token, data: `0x70a08231${listed.slice(2).padStart(64, "0")}` }, "latest")) / 10n ** 6n;
  /** @param {string} name */
  async function inspect(name) {
    await alice.inspect(name);
    await alice.open("简体中文", "button");
    await alice.inspect(`${name}-chinese`);
    await alice.open("English", "button");
  }
  /** Sends a transfer that stays in no block, and opens its page. @param {string} amount */
  async function sendUnmined(amount) {
    await rpc("evm_setIntervalMining", 0);
    await rpc("evm_setAutomine", false);
    const id = await send(amount, listed);
    await show(id);
    await reaches("Sent");
    return id;
  }

  await t.test("a payment to a lookalike is held across a refill and a restart; another says when it goes on", async () => {
    await cluster.run(`transfer status ${await send("0.01 ETH", PAYEE)} --until included --wait 60`);
    await cluster.run(`transfer status ${await send("0.9 ETH", LOOKALIKE)} --until included --wait 60`);
    const held = await send("0.3 ETH", LOOKALIKE);
    const plain = await send("0.2 ETH", STRANGER);
    const { reasons, budgets } = await status(held);
    await show(plain);
    const promise = await alice.page.locator(".budget-note").allInnerTexts();

    await cluster.killCoordinator();
    await cluster.startCoordinator();
    await alice.signIn();
    await until(async () => (await milliether(STRANGER)) === 200n);
    assert.equal(await milliether(LOOKALIKE), 900n);
    assert.deepEqual([reasons[0].code, budgets[0].refills_ms], ["recipient_warning", null]);
    assert.match(promise.join(), /it goes on by itself on .*\d\d:\d\d/);
    const later = await status(held);
    assert.deepEqual([later.state, later.attempts.length], ["waiting", 0]);

    await show(held);
    await alice.sees("it does not go on when the budget refills");
    assert.doesNotMatch(await alice.page.innerText("#request"), /Fits from|by itself/);
    await inspect("request-held");
    await alice.press("Approve with");
    await until(async () => (await milliether(LOOKALIKE)) === 1200n);
  });

  await t.test("a payment above the whole budget never fits, which a phone shows above Approve", async () => {
    await alice.page.setViewportSize(PHONE);
    await show(await send("1.5 ETH", STRANGER));
    await alice.sees("It can never fit");
    const button = await alice.page.locator("#approve").boundingBox();
    for (const reason of ["#waits-for", ".budget-note"]) {
      const box = await alice.page.locator(reason).boundingBox();
      assert.ok(box && button && box.y + box.height < button.y, reason);
    }
    await inspect("request-never-fits");
  });

  await t.test("a refused transfer names who rejected it, and says that it is safe to pay again", async () => {
    const id = await send("1.6 ETH", STRANGER);
    await cluster.as("carol", `reject ${id} --yes`);
    await show(id);
    await reaches("Refused");
    const ending = await alice.page.innerText(".ending");
    assert.match(ending, /^carol rejected it\. .* If nobody has paid this in another way, it is safe to pay again/);
    assert.ok(ending.endsWith(`use the reference test-${cluster.payments}-2.`), ending);
    assert.equal((await status(id)).attempts.length, 0);
    await inspect("request-refused");
  });

  await t.test("one whole approval takes only Tab and Enter, with the focus in view", async () => {
    const recipient = `0x${"5".repeat(40)}`;
    const id = await send("1.7 ETH", recipient);
    const { page } = bob;
    /** Tabs to a control and presses Enter. @param {RegExp} name */
    async function tabTo(name) {
      for (let stops = 0; stops < 40; stops++) {
        await page.keyboard.press("Tab");
        const focus = page.locator(":focus");
        if (!(await focus.count())) continue;
        const { text, isMarked } = await focus.evaluate((element) => {
          const { top, bottom } = element.getBoundingClientRect();
          return { text: element.textContent ?? "", isMarked: getComputedStyle(element).outlineStyle !== "none" && bottom > 0 && top < innerHeight };
        });
        assert.ok(isMarked, `the focus on ${text} is not visible`);
        if (name.test(text)) return page.keyboard.press("Enter");
      }
      assert.fail(`Tab does not reach ${name}`);
    }

    await page.goto("/");
    for (const name of [/Sign in with/, /1\.70? ETH/]) await Promise.all([page.waitForEvent("load"), tabTo(name)]);
    await tabTo(/Approve with/);
    await bob.sees("You have approved it");
    await cluster.run(`transfer status ${id} --until included --wait 60`);
    assert.equal(await milliether(recipient), 1700n);
  });

  await t.test("a transfer that is stopped after it was sent can still pay, and does", async () => {
    const before = await usdc();
    await sendUnmined("8 USDC");
    // The relayer would otherwise race the transaction with a cancellation.
    const relayer = cluster.pids.find((pid) => readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("\0relayer\0"));
    assert.ok(relayer);
    process.kill(relayer, "SIGSTOP");
    try {
      await alice.press("Stop this transfer");
      await alice.press("Reject with");
      await alice.sees("may still be paid");
      assert.doesNotMatch(await alice.page.innerText("#request"), /Ended|Rejected|safe to pay again/);
      await inspect("request-stopped");
    } finally {
      await rpc("anvil_mine", 8);
      await rpc("evm_setIntervalMining", 1);
      process.kill(relayer, "SIGCONT");
    }
    await reaches("Paid");
    assert.match(await alice.page.innerText(".ending"), /^alice rejected it\. .* paid anyway/);
    assert.equal(await usdc(), before + 8n);
  });

  await t.test("a reverted transfer is retried from its page until it reads Paid", async () => {
    const before = await usdc();
    const id = await sendUnmined("7 USDC");
    const code = await rpc("eth_getCode", token, "latest");
    await rpc("anvil_setCode", token, REVERT);
    await rpc("anvil_mine", 8);
    await reaches("Needs checking");
    await rpc("anvil_setCode", token, code);
    await rpc("evm_setIntervalMining", 1);

    await alice.press("Request a retry");
    await alice.press("Request with");
    await alice.sees("You have requested a retry");
    await cluster.as("carol", `approve ${(await status(id)).retry_id} --yes`);
    await reaches("Paid");
    assert.equal(await usdc(), before + 7n);
    assert.equal(await alice.page.locator("#earlier li").count(), 1);
  });

  await t.test("a transfer that lacks funds gives the balance in its unit", async () => {
    const { from } = await rpc("eth_getTransactionByHash", await alice.page.innerText("#transaction"));
    await rpc("anvil_setBalance", from, `0x${(10n ** 16n).toString(16)}`);
    await rpc("anvil_mine", 8);
    await show(await send("0.02 ETH", listed));
    await alice.sees("balance is too low");
    assert.match(await alice.page.innerText("#problem"), /has 0\.01 ETH left and needs 0\.02 ETH/);
    await inspect("request-no-funds");
  });

  await t.test("a held payment whose budget becomes a hard cap can only be rejected", async () => {
    await send("0.9 ETH", LOOKALIKE);
    const held = await send("0.3 ETH", LOOKALIKE);
    await cluster.changePolicy((text) => text.replace(/(id = "petty-cash"[^]*?)above = .*\n/, "$1"));
    await until(async () => (await status(held)).reasons.length === 1);
    await show(held);
    await alice.sees("It can no longer be approved");
    assert.deepEqual([await alice.page.locator("#approve").count(), await alice.page.locator("#reject").count()], [0, 1]);
    await inspect("request-unapprovable");
  });

  assert.deepEqual([...alice.faults, ...bob.faults], []);
});
