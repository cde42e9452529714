// What people do at the console, in order, on one cluster.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { Cluster } from "./cluster.js";
import { Person, launch } from "./person.js";

const MARKUP = `<img src=x onerror="alert(1)"></li><b>&amp; 发票 exchange`;

test("people at work", async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [[tokens], browser] = await Promise.all([cluster.start(), launch()]);
  t.after(() => browser.close());
  const [alice, bob] = [await Person.at(browser, cluster.told.http), await Person.at(browser, cluster.told.http)];

  /** @param {(draft: string) => string} edit */
  async function choose(edit) {
    await alice.page.goto("/console/policy");
    const buffer = Buffer.from(edit(String(await alice.download("Download a draft"))));
    await alice.page.getByLabel("The next version").setInputFiles({ name: "policy.toml", mimeType: "text/plain", buffer });
  }

  /** @param {Person} who On the page of a proposal. */
  const discard = (who) => who.post(`proposals/${who.page.url().slice(-64)}/discard`);

  await t.test("the first passkey counts only once people have signed it into the policy", async () => {
    const withPasskey = await alice.makePasskey("alice");
    await alice.inspect("enrol-entry");
    await alice.page.goto("/");
    await alice.press("Sign in with");
    await alice.sees("does not have this passkey");
    await alice.inspect("sign-in");
    await cluster.changePolicy((text) => withPasskey(text).replace('"supplier"', '"@<b>supplier</b>"'));
    await alice.signIn("/console/policy");
    await alice.sees("Version 2, in force");
  });

  await t.test("an invited passkey is signed in by one person at the console and one in a terminal", async () => {
    await alice.press("Add a passkey bob");
    await alice.sees("/console/enrol?person=bob#");
    await alice.inspect("invitation");
    const link = await alice.page.innerText("#link");
    await alice.press("Close");
    await bob.page.goto(link.replace("=bob", "=carol"));
    await bob.press("Create the passkey");
    await bob.sees("is for somebody else");
    await bob.page.goto(link);
    await bob.press("Create the passkey");
    await bob.sees("Waiting for your colleagues");
    await bob.inspect("enrol-code");
    assert.equal((await bob.post("invitations/check", { person: "bob", invitation: link.split("#")[1] })).field, "invitation");
    await alice.open("A new passkey for bob");
    await alice.sees(await bob.page.innerText("#code"));
    await alice.press("Sign with");
    await alice.sees("1 of 2 signatures");
    await alice.inspect("proposal-passkey");
    const { proposals } = await cluster.as("carol", `proposal sign ${alice.page.url().slice(-64)} --yes`);
    assert.deepEqual([proposals[0].signed, proposals[0].complete], [["alice", "carol"], true]);
    await bob.open("Sign in with", "button");
  });

  await t.test("markup stays text, and a colleague's approval appears without moving the focus", async () => {
    await assert.rejects(cluster.pay(2, "invoice \u202e0001"), /U\+202E/);
    const { id } = await cluster.pay(2, MARKUP);
    for (const path of ["/", "/console/payments", "/console/wallets", "/console/policy", `/console/requests/${id}`]) {
      await bob.page.goto(path);
      assert.match(String(await bob.page.textContent("main")), /<b>supplier<\/b>/);
      assert.equal(await bob.page.locator("main img, main b").count(), 0);
    }
    for (const folded of ["Signed details", "What each node verified"]) await bob.page.locator("summary", { hasText: folded }).press("Enter");
    await bob.sees(`note by the initiator: ${MARKUP}`);
    await bob.page.getByText("Node 2").press("Enter");
    await bob.page.focus("#approve");
    await alice.page.goto(bob.page.url());
    await alice.press("Approve");
    await bob.sees("1 of 2 approvals");
    await bob.sees("node: 2");
    await bob.page.keyboard.press("Enter");
    await bob.sees("Signed by nodes");
    assert.equal((await cluster.run(`request status ${id}`)).state, "released");
  });

  await t.test("one rejection ends a request", async () => {
    await bob.page.goto(`/console/requests/${tokens}`);
    await bob.press("Reject");
    await bob.press("Reject with");
    await bob.sees("bob rejected it.");
    assert.equal(await bob.page.locator("#approve, #reject").count(), 0);
  });

  await t.test("payments are searched, filtered, paged and exported", async () => {
    for (let count = 0; count < 26; count++) await cluster.pay(0.5, '=SUM(1,"2") batch');
    const rows = () => alice.page.locator("tbody tr").count();
    await alice.open("Payments");
    await alice.page.getByRole("searchbox").fill("batch");
    await alice.open("Search", "button");
    assert.equal(await rows(), 25);
    await alice.open("Older");
    assert.equal(await rows(), 1);

    const [head, ...lines] = String(await alice.download("Export CSV")).split("\r\n").filter(Boolean);
    assert.match(head, /^\ufeffrequest,created,/);
    assert.equal(lines.length, 26);
    for (const line of lines) assert.match(line, /,0\.5\d+,SOL,5\d{8},.*,'@<b>supplier<\/b>,.*,"'=SUM\(1,""2""\) batch",/);
    const exported = JSON.parse(String(await alice.download("Export JSON")));
    assert.deepEqual([exported.length, exported[0].note], [26, '=SUM(1,"2") batch']);

    const found = { "wallet=hot": 3, "status=refused": 2, "recipient=exchange-eth": 2, "text=发票": 1, "text=exchange-eth": 2, "text=0xEeee": 2, "text=25,000": 1, "text=usdc": 2, "until=2001-01-01": 0, "from=2999-01-01": 0 };
    for (const [query, count] of Object.entries(found)) {
      assert.equal((await (await alice.page.request.get(`/console/payments.json?${query}`)).json()).length, count, query);
    }
    for (const field of ["direction", "from", "status", "recipient", "asset", "min_amount", "after", "colour"]) {
      const refused = await alice.page.request.get(`/console/payments.csv?${field}='--`);
      assert.deepEqual([refused.status(), (await refused.json()).field], [400, field]);
    }
    await alice.page.goto("/console/payments?text=exchange");
    for (const text of [MARKUP, "25,000 USDC", "more than 400 days ago"]) await alice.sees(text);
    await alice.page.goto("/console/payments?min_amount=1,000");
    await alice.sees("Lowest amount: choose an asset too");
    await alice.page.getByLabel("Asset").selectOption("USDC (EVM chain 31337)");
    await alice.open("Apply", "button");
    assert.deepEqual(await alice.page.locator("td.amount").allInnerTexts(), ["25,000 USDC"]);
    await alice.inspect("filters");
  });

  await t.test("a recipient's history is bounded, and a signed raw request does not count as paid", async () => {
    const { id } = await cluster.pay(2);
    await alice.page.goto(`/console/requests/${id}`);
    assert.match(await alice.page.innerText("#paid-before"), /No confirmed SOL payment found\s+Only the newest/);
    await alice.page.locator("#signed-before", { hasText: "24 payments" }).waitFor();
    assert.equal(await alice.page.locator(".shortfall, .balance").count(), 0, "this cluster has no books");
    await alice.inspect("request-history");
    await cluster.as("carol", `reject ${id} --yes`);
  });

  await t.test("one person freezes, and two lift it, one of them in a terminal", async () => {
    await alice.open("Freeze");
    await alice.inspect("freeze");
    await alice.press("Freeze with");
    await alice.sees("alice has frozen all payments");
    assert.match(JSON.stringify(await cluster.run("cluster status")), /"frozen":true/);
    await alice.press("Sign to lift");
    await alice.sees("1 of 2 signatures");
    await bob.open("Waiting");
    await bob.open("Lift the freeze");
    assert.equal((await bob.post(`proposals/${await bob.page.getAttribute("#lift", "data-subject")}/discard`)).status, 403);
    await bob.inspect("frozen");
    const subject = await bob.page.getAttribute("#lift", "data-subject");
    await bob.press("Sign to lift");
    await bob.sees("2 of 2 signatures");
    await bob.sees(`quorate proposal sign ${subject}`);
    await cluster.as("bob", `proposal sign ${subject} --yes`);
    await bob.sees("Freeze all payments");
  });

  await t.test("a tightening from a Windows editor takes one signature; a right-to-left label is refused", async () => {
    await choose((draft) => draft.replace("exchange-eth", "exchange\u202e"));
    await alice.press("Propose it");
    await alice.sees(/U\+202E/);
    await choose((draft) => `\ufeff${draft.replace('max = "12000000000"', 'max = "11000000000"').replaceAll("\n", "\r\n")}`);
    await alice.open("Propose it", "button");
    await alice.sees("This tightens the policy");
    const another = async (/** @type {import("playwright-core").Route} */ route) => {
      await route.fulfill({ body: (await (await route.fetch()).text()).replace(/policy: \w+/, `policy: ${"0".repeat(64)}`) });
    };
    await alice.page.route("**/console/statements", another, { times: 1 });
    await alice.press("Sign with");
    await alice.sees("something other than this page shows");
    await alice.open("Sign with", "button");
    await alice.sees("Version 4, in force");
  });

  await t.test("a loosening gathers signatures across a restart, waits, and is withdrawn", async () => {
    await cluster.changePolicy((text) => text.replace(/^(loosen.*)"0s"/m, '$1"24h"'));
    await choose((draft) => draft.replace('max = "50000000000"', 'max = "80000000000"'));
    await alice.open("Propose it", "button");
    await alice.sees("80,000 USDC per wallet in 1 day");
    await alice.inspect("proposal");
    await alice.press("Sign with");
    await alice.sees("1 of 2 signatures");
    await bob.page.goto("about:blank");
    await cluster.killCoordinator();
    await alice.sees("This page may be out of date");
    await cluster.startCoordinator();
    await alice.page.waitForURL(/sign-in/);
    await alice.open("Sign in with", "button");
    await bob.signIn();
    await bob.open("A change that loosens");
    assert.equal((await discard(bob)).status, 403, "it is not his");
    await bob.press("Sign with");
    await bob.sees("2 of 2 signatures");
    await bob.sees("must be made in a terminal");
    const loosening = bob.page.url().slice(-64);
    await bob.page.goto("about:blank");
    await cluster.as("bob", `proposal sign ${loosening} --yes`);
    await bob.page.goto("/console/policy");
    await bob.sees("Version 6 is signed and pending");
    await bob.sees(/in 23 hrs? 5\d min/);
    await bob.inspect("policy-waiting");
    const second = String(await bob.download("Download a draft")).replace('max = "50000000000"', 'max = "90000000000"');
    assert.match((await bob.post("proposals", { document: second })).detail, /version 6 is pending until 2/);
    assert.match(await (await bob.page.request.get("/")).text(), /id="waiting"[^]*Version 6 is signed and pending[^]*Takes effect<.bdi> <time/);
    await bob.open("Withdraw", "button");
    assert.equal((await discard(bob)).status, 403, "it is a withdrawal");
    await bob.open("Sign with", "button");
    await bob.sees("Version 6, in force");
    assert.doesNotMatch((await cluster.run("policy show")).document, /"80000000000"/);
  });

  await t.test("its author discards a proposal, until somebody else has signed", async () => {
    await choose((draft) => draft);
    await alice.open("Propose it", "button");
    await alice.open("Discard", "button");
    assert.equal(await alice.page.locator("#proposals").count(), 0);
    await choose((draft) => draft.replace('max = "50000000000"', 'max = "60000000000"'));
    await alice.open("Propose it", "button");
    await bob.page.goto(alice.page.url());
    await bob.press("Sign with");
    await bob.sees("1 of 2 signatures");
    assert.equal((await discard(alice)).status, 403);
    await alice.page.goto(`/console/requests/${"0".repeat(64)}`);
    await alice.sees("Page not found");
    await alice.inspect("error");
  });

  await t.test("a session ends when its passkey is suspended", async () => {
    await alice.open("Freeze");
    await alice.page.getByLabel("Credential").selectOption("bob/passkey");
    await alice.press("Suspend with");
    await alice.sees("Suspended for bob: Passkey");
    // The open page leaves by itself, which would abort a navigation of the next test.
    await bob.page.waitForURL(/sign-in/);
    assert.match((await bob.page.request.get("/")).url(), /sign-in/);
    assert.doesNotMatch((await alice.page.request.get("/")).url(), /sign-in/);
  });

  await t.test("signers are warned of a late start, a reinstated credential and a new key of any kind", async () => {
    const [{ record }] = (await cluster.run("cluster status")).suspended;
    const key = generateKeyPairSync("ed25519").publicKey.export({ format: "der", type: "spki" }).subarray(-32).toString("hex");
    const head = `not_before = "2099-01-01T00:00:00Z"\nreinstate = ["${record}"]`;
    await choose((draft) => `${draft.replace(/^not_before.*/m, head)}\n[[machine]]\nid = "robot"\nkey = "${key}"\n`);
    await alice.open("Propose it", "button");
    for (const text of ["effect before 2099-01-01", "bob/passkey, which alice has suspended", "can sign as robot"]) await alice.sees(text);
  });

  await t.test("suspended passkeys help to lift a freeze and reinstate where too few others can, and do nothing else", async () => {
    await bob.page.goto("/");
    await bob.press("Sign in with");
    await bob.sees("This passkey is suspended");
    // A suspended credential does not spare its holder's freeze the wait, so carol freezes.
    await cluster.as("carol", "freeze");
    await alice.page.goto("/console/freeze");
    await alice.sees("carol has frozen all payments");
    // That leaves carol, who is enough to tighten, but not to loosen or to lift.
    for (const name of ["bob/key", "alice/key", "alice/passkey"]) {
      await alice.page.getByLabel("Credential").selectOption(name);
      await Promise.all([alice.page.waitForResponse("**/console/signatures"), alice.press("Suspend with")]);
      if (name !== "alice/passkey") await alice.page.reload();
    }
    await alice.page.waitForURL(/sign-in/);
    for (const who of [alice, bob]) await who.signIn();
    await alice.sees("Your passkey is suspended");
    await alice.inspect("suspended");
    for (const path of ["", "payments", "payments.csv", "payments.json", "books/statement", "books/statement.csv", "wallets", "nodes", `requests/${tokens}`]) {
      assert.match((await alice.page.request.get(`/console/${path}`)).url(), /console\/policy$/, path);
    }
    for (const action of ["approve", "reject", "freeze", "suspend"]) {
      assert.match((await alice.post("statements", { action, subject: tokens })).detail, /your passkey is suspended/);
    }
    assert.match((await alice.post("invitations", { person: "alice" })).detail, /your passkey is suspended/);
    const tightening = await alice.post("proposals", { document: String(await alice.download("Download a draft")) });
    assert.equal((await alice.post("statements", { action: "policy", subject: tightening.location.slice(-64) })).status, 409);
    const records = await alice.page.locator("#suspensions code").allTextContents();
    assert.equal(records.length, 4);

    for (const who of [alice, bob]) {
      await who.open("Frozen");
      await who.press("Sign to lift");
      await who.sees(who === alice ? "1 of 2 signatures" : "2 of 2 signatures");
    }
    // Suspended credentials alone lift nothing.
    assert.equal((await cluster.run("cluster status")).frozen, true);
    const link = await bob.page.getByRole("link", { name: "Download the signature" }).first().getAttribute("href");
    cluster.write("alice.lift", await (await bob.page.request.get(String(link))).body());
    await cluster.as("carol", "unfreeze --out carol.lift");
    assert.equal((await cluster.run("unfreeze --statement alice.lift --statement carol.lift")).frozen, false);
    for (const who of [alice, bob]) await who.page.goto("/console/policy");
    await choose((draft) => `reinstate = ${JSON.stringify(records)}\n${draft}`);
    await alice.open("Propose it", "button");
    await alice.sees("by alice/passkey");
    assert.match((await discard(alice)).detail, /your passkey is suspended/);
    await alice.press("Sign with");
    await alice.sees("1 of 2 signatures");
    await bob.page.goto(alice.page.url());
    await bob.press("Sign with");
    await bob.sees("2 of 2 signatures");
    // Suspended credentials alone install nothing.
    cluster.write("back.toml", await bob.download("Download the document"));
    const hers = await bob.page.request.get(`/console/consents/${bob.page.url().slice(-64)}/alice`);
    cluster.write("alice.back", await hers.body());
    await cluster.as("carol", "policy sign back.toml --yes --out carol.back");
    await cluster.run("policy activate back.toml --statement alice.back --statement carol.back");
    await bob.page.goto("/console/policy");
    await bob.sees("Version 7 is signed and pending");
    assert.equal(await bob.page.locator("#withdraw").count(), 0);
  });

  assert.deepEqual([...alice.faults, ...bob.faults], []);
});
