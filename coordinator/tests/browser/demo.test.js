// `quorate demo --console`, as a newcomer goes through it.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { QUORATE } from "./cluster.js";
import { Person, launch } from "./person.js";

test("a newcomer opens the address, makes a passkey, approves the payment and sees it signed", async (t) => {
  const demo = spawn(QUORATE, ["demo", "--console"], { stdio: ["ignore", "pipe", "pipe"] });
  demo.stderr.on("data", (said) => demo.killed || t.diagnostic(String(said)));
  t.after(() => demo.kill());
  let address = "";
  for await (const line of createInterface(demo.stdout)) {
    address = line.trim();
    if (address.startsWith("http://localhost:")) break;
  }
  const browser = await launch();
  t.after(() => browser.close());
  const carol = await Person.at(browser, address);
  await carol.page.goto(address);
  await carol.inspect("enrol");
  await carol.press("Create the passkey");
  await carol.sees("Your passkey is ready");
  await carol.open("Sign in with", "button");

  const bytes = await carol.page.evaluate(() => performance.getEntries().reduce((sum, one) => sum + (one.toJSON().decodedBodySize ?? 0), 0));
  t.diagnostic(`the first page has ${bytes} bytes in all`);
  assert.ok(bytes > 20_000 && bytes < 100_000);
  await carol.sees("1 of 2 approvals");
  await carol.inspect("inbox");

  await carol.open("25,000 USDC to exchange-eth");
  await carol.sees("Verified by 3 of 3 nodes");
  await carol.sees("1 of 2 approvals from treasury");
  await carol.sees("50,000 USDC per wallet in 1 day");
  await carol.inspect("request");
  await carol.press("Approve");
  await carol.sees("Signed is not paid");
  await carol.inspect("signed");

  for (const section of ["Overview", "Payments", "Statements", "Wallets", "Policy", "Nodes"]) {
    await carol.open(section);
    await carol.inspect(section.toLowerCase());
  }
  await carol.sees("3 of 3 nodes are connected");

  const menu = carol.page.getByRole("navigation");
  assert.deepEqual([await menu.getByRole("link").count(), await menu.getByRole("button").count()], [8, 0]);
  await carol.page.setViewportSize({ width: 375, height: 740 });
  assert.equal(await menu.getByRole("link").count(), 4);
  await carol.press("More");
  // The menu stays open while the page refreshes.
  await carol.page.waitForResponse(/console\/nodes/);
  for (const control of await menu.locator("a, button").all()) {
    const box = await control.boundingBox();
    assert.ok(box && box.width >= 64 && box.height >= 44 && box.x >= 0 && box.x + box.width <= 375, await control.innerText());
  }
  await carol.inspect("menu");
  await carol.page.setViewportSize({ width: 375, height: 740 });
  await carol.open("Wallets");
  await carol.open("Statements");
  await carol.sees("There are no books yet");
  await carol.open("简体中文", "button");
  await carol.open("待办");
  await carol.open("5 SOL");
  await carol.sees("3 个节点中有 3 个已核验");
  await carol.inspect("request-chinese");
  await carol.press("拒绝");
  await carol.press("使用通行密钥拒绝");
  await carol.sees("carol 已拒绝此请求");
  await carol.open("待办");
  await carol.sees("全部处理完毕");
  await carol.inspect("inbox-empty-chinese");
});
