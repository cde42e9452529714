// What becomes of proposals: who must sign them, withdrawals, and those that end without effect.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { dirname, join, resolve } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { promisify } from "node:util";
import { Cluster, QUORATE } from "./cluster.js";
import { Person, launch } from "./person.js";

const LABEL = "<b>Acme</b>";

/** @param {number} number */
const account = (number) => `0x${String(number).padStart(4, "0").repeat(10)}`;

/** @param {string} id */
const list = (id) => `
[[address_list]]
id = "${id}"
chains = "ethereum:31337"
assets = "native"
add = { group = "treasury", min = 1 }
delay = "24h"
`;

/** Sets the daily limit for USDC. @param {number} usdc */
const limit = (usdc) => (/** @type {string} */ text) => text.replace(/max = "[5-9]\d{10}"/, `max = "${usdc * 1e6}"`);

/** @param {string} delay */
const looseningDelay = (delay) => (/** @type {string} */ text) => text.replace(/^(loosen.*)"\d+[sh]"/m, `$1"${delay}"`);

test("proposals", async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [, browser] = await Promise.all([cluster.start(), launch()]);
  t.after(() => browser.close());
  const alice = await Person.at(browser, cluster.told.http);
  const bob = await Person.at(browser, cluster.told.http);
  const withAlice = await alice.makePasskey("alice");
  const withBob = await bob.makePasskey("bob");
  await cluster.changePolicy((text) => withAlice(withBob(text)) + list("suppliers") + list("exchanges"));
  for (const who of [alice, bob]) await who.signIn("/console/policy");

  /** @param {Person} who @param {(draft: string) => string} edit @returns {Promise<string>} The proposal's path. */
  async function propose(who, edit) {
    const draft = await (await who.page.request.get("/console/policy/next.toml")).text();
    const answer = await who.post("proposals", { document: edit(draft) });
    assert.ok(answer.location, JSON.stringify(answer));
    return answer.location;
  }

  /** @param {string} address @param {string} label @returns {Promise<string>} The proposal's path. */
  const proposeAddress = async (address, label) =>
    (await alice.post("addresses/add", { list: "suppliers", address, label, chain: "", assets: "", tag: "" })).location;

  /** Keeps a page from refreshing, as on a sleeping phone. @param {Person} who */
  const stopRefreshing = (who) => who.page.route("**/console/**", (route) => (route.request().headers()["x-background"] ? route.abort() : route.fallback()));

  /** Inspects a page in both languages. @param {Person} who @param {string} name */
  async function inspect(who, name) {
    assert.doesNotMatch(await who.page.innerText("main"), /`|docs\/|\{ list|\bschema\b|reinstate/);
    await who.inspect(name);
    await who.open("简体中文", "button");
    await who.inspect(`${name}-chinese`);
    await who.open("English", "button");
  }

  await t.test("a signer without a passkey runs the page's command, and the other proposals lapse with the cause", async () => {
    const rival = await propose(bob, limit(70_000));
    await bob.page.goto("/console/addresses");
    await bob.page.locator("#import").getByLabel("Address list").selectOption("suppliers");
    const buffer = Buffer.from(`address,label\n${account(1)},=Acme\n${account(2)},"Bolt, Ltd"\n`);
    await bob.page.getByLabel("CSV file").setInputFiles({ name: "a.csv", mimeType: "text/csv", buffer });
    await bob.press("Import");
    await bob.sees("Add 2 recipients (=Acme and others) to the list suppliers");
    await bob.page.goto(rival);

    await alice.page.goto(await propose(alice, (text) => looseningDelay("12s")(limit(60_000)(text))));
    await alice.sees("This needs 2 signatures from treasury. It takes effect with the last signature.");
    await alice.sees("Can sign only in a terminal, with a key file: carol.");
    assert.deepEqual(await alice.page.locator("#cancels a").allInnerTexts(), [
      "A change that loosens the policy, proposed by bob",
      "Add 2 recipients (=Acme and others) to the list suppliers, proposed by bob",
    ]);
    await alice.press("Sign with");
    await alice.sees("1 of 2 signatures");
    await inspect(alice, "proposal");

    const command = await alice.page.innerText("#command-carol");
    const home = join(cluster.dir, "carol");
    const env = { PATH: `${dirname(resolve(QUORATE))}:${process.env.PATH}`, HOME: home, XDG_CONFIG_HOME: home };
    const run = promisify(execFile);
    await run(QUORATE, ["login", "carol", "--signing-key", "c/people/carol.key", "--cluster", "c/cluster.toml"], { cwd: cluster.dir, env });
    // The command asks for confirmation, so it needs a terminal.
    const signing = run("script", ["--quiet", "--return", "--command", command, "/dev/null"], { env, timeout: 60_000 });
    signing.child.stdout?.on("data", (text) => text.includes("to sign it:") && signing.child.stdin?.write("sign\n"));
    await signing;
    await alice.sees("This version has taken effect.");
    assert.match((await cluster.run("policy show")).document, /max = "60000000000"/);

    await bob.sees("It lapsed because version 3 of the policy came first.");
    await bob.sees("70,000 USDC");
    assert.equal(await bob.page.locator("#sign, #discard").count(), 0);
    await inspect(bob, "lapsed");
  });

  await t.test("ended proposals outlast a restart, and a lapsed import can be imported again", async () => {
    await alice.page.goto(await proposeAddress(account(3), LABEL));
    await alice.open("Discard", "button");
    assert.match(alice.page.url(), /console\/addresses$/);
    await alice.sees("The proposal is discarded.");
    const forgotten = await propose(alice, limit(80_000));

    for (const who of [alice, bob]) await who.page.goto("about:blank");
    await cluster.killCoordinator();
    const store = new DatabaseSync(join(cluster.dir, "c/coordinator/coordinator.db"));
    store.prepare("UPDATE proposal SET expires_ms = ? WHERE id = unhex(?)").run(Date.now(), forgotten.slice(-64));
    store.close();
    await cluster.startCoordinator();

    await alice.signIn("/console/policy");
    assert.match(await alice.page.innerText(`#ended-${forgotten.slice(-64)}`), /Proposed by alice · It did not get its signatures within 7 days/);
    await bob.signIn("/console/addresses");
    assert.match(await bob.page.innerText("#ended"), /for 7 days[^]*Add <b>Acme<\/b> to the list suppliers\s+Proposed by alice · Discarded by alice/);
    await bob.open(/2 recipients.*lapsed/);
    const buffer = await bob.download("Download the recipients");
    await bob.open("Show the address book");
    await bob.page.locator("#import").getByLabel("Address list").selectOption("suppliers");
    await bob.page.getByLabel("CSV file").setInputFiles({ name: "addresses.csv", mimeType: "text/csv", buffer });
    await bob.press("Import");
    await bob.sees("Now waiting for signatures: 2.");
    await bob.page.locator("#proposals").getByRole("link").press("Enter");
    await bob.page.waitForURL(/proposals/);
    assert.deepEqual(await bob.page.locator("#entries strong").allInnerTexts(), ["=Acme", "Bolt, Ltd"]);
  });

  await t.test("an addition ends when its recipient is removed, and a removal names the list that still allows it", async () => {
    const twice = await proposeAddress(account(4), "Dune");
    assert.equal(await proposeAddress(account(4), "Dune"), twice);
    for (const id of ["suppliers", "exchanges"]) await cluster.as("carol", `address add ${account(4)} --label Dune --list ${id} --yes`);
    await cluster.as("carol", `address remove ${account(2)} --list suppliers --unlisted --yes`);
    await bob.sees("This recipient was removed after this was proposed");
    await bob.page.goto("/");
    await bob.sees("Add Dune to the list exchanges");
    await bob.page.goto(twice);

    await alice.page.goto("/console/addresses?list=suppliers");
    await alice.sees("Allowed elsewhere: the list exchanges");
    await alice.press("Remove Dune");
    await alice.sees("Still allowed by the list exchanges.");
    await bob.sees("It lapsed because its recipients were removed");
    await assert.rejects(cluster.as("carol", `proposal sign ${twice.slice(-64)} --yes`), /no such proposal/);
    await alice.page.goto("/console/addresses");
    await inspect(alice, "addresses");
  });

  await t.test("a withdrawal that is too late says so, and a stale page withdraws no newer version", async () => {
    await bob.page.goto("/console/policy");
    await cluster.changePolicy((text) => looseningDelay("24h")(limit(70_000)(text)));
    await alice.page.goto("/console/policy");
    await bob.page.reload();
    await stopRefreshing(bob);
    await alice.open("Withdraw", "button");
    await alice.sees("Too late: version 4 took effect and was not withdrawn.");
    await alice.open("Show the policy in force");
    assert.match(await alice.page.innerText(".withdrawal"), /Withdrawal of version 4 · Too late/);

    await alice.page.goto(await propose(alice, (draft) => draft));
    await stopRefreshing(alice);
    await cluster.changePolicy(limit(80_000));
    await bob.press("Withdraw");
    await bob.sees("Too late: that version has taken effect, and nothing was withdrawn.");
    await alice.press("Sign with");
    await alice.sees("this has ended or changed since the page was loaded");
    assert.match((await cluster.run("proposal list")).waiting[0].summary, /version 5, a loosening/);
    for (const who of [alice, bob]) await who.page.unrouteAll();
  });

  await t.test("a withdrawal shows what it withdraws and by when, and its result stays", async () => {
    await bob.page.goto("/console/policy");
    await bob.open("Withdraw this version", "button");
    assert.equal(await bob.page.innerText("h1"), "Withdrawal of version 5");
    assert.match(await bob.page.innerText("#withdraws"), /70,000 USDC[^]*80,000 USDC/);
    await bob.page.locator("#deadline", { hasText: /in 23 hrs? 5\d min/ }).waitFor();
    assert.match(await (await alice.page.request.get("/")).text(), /Withdrawal of version 5/);
    await inspect(bob, "withdrawal");

    await bob.open("Sign with", "button");
    await bob.page.reload();
    await bob.sees("Yours was the last signature needed.");
    assert.match(await bob.page.innerText(".withdrawal"), /version 5 · Withdrawn by bob\. Its changes never took effect/);
    assert.match((await cluster.run("policy show")).document, /max = "70000000000"/);
    await inspect(bob, "policy");
    await bob.open("Proposed policy, version 5");
    await bob.sees("80,000 USDC");
  });

  await t.test("a colleague discards a suspended person's proposal, unless that destroys a signature", async () => {
    const paths = [];
    for (const usdc of [81_000, 82_000, 83_000]) paths.push(await propose(bob, limit(usdc)));
    const [inConsole, inTerminal, signedByCarol] = paths;
    await bob.page.goto(inConsole);
    await bob.press("Sign with");
    await bob.sees("1 of 2 signatures");
    await cluster.as("carol", `proposal sign ${signedByCarol.slice(-64)} --yes`);
    /** @param {string} path */
    const discard = (path) => cluster.as("alice", `proposal discard ${path.slice(-64)} --yes`);
    await assert.rejects(discard(inTerminal), /only your own proposal/);

    await alice.page.goto("/console/freeze");
    await alice.page.getByLabel("Credential").selectOption("bob/passkey");
    await Promise.all([alice.page.waitForResponse("**/console/signatures"), alice.press("Suspend with")]);
    await assert.rejects(discard(signedByCarol), /only your own proposal/);
    await discard(inTerminal);
    cluster.write("later.toml", limit(84_000)(await (await alice.page.request.get("/console/policy/next.toml")).text()));
    const [later] = (await cluster.as("bob", "proposal open later.toml --yes")).proposals;
    await assert.rejects(discard(later.id), /before their suspension/);
    await alice.page.goto(inConsole);
    await alice.sees("Can sign only in a terminal, with a key file: bob, carol.");
    await cluster.as("alice", "suspend bob key");
    await alice.page.locator("#quorum", { hasText: "Can sign: alice, carol" }).waitFor();
    await alice.open("Discard", "button");
    assert.equal(await alice.page.locator("#ended li", { hasText: "Proposed by bob · Discarded by alice" }).count(), 2);
  });

  await t.test("a withdrawal that reaches too few nodes keeps its error, and is not shown as done", async () => {
    await alice.page.goto(await propose(alice, limit(90_000)));
    for (const name of ["alice", "carol"]) await cluster.as(name, `proposal sign ${alice.page.url().slice(-64)} --yes`);
    await alice.page.goto("/console/policy");
    await alice.open("Withdraw this version", "button");
    cluster.kill("node");
    cluster.kill("node");
    await alice.press("Sign with");
    await alice.sees("This proposal has all its signatures.");
    await alice.sees("too few nodes have confirmed it");
    await alice.page.reload();
    await alice.sees("too few nodes have confirmed it");
    await alice.open("Show the policy in force");
    assert.match(await alice.page.locator(".withdrawal").first().innerText(), /version 6 · Its withdrawal is signed, but not in force yet/);
    await alice.sees("As soon as enough nodes have confirmed it");
    await alice.inspect("policy-withdrawing");
  });

  assert.deepEqual([...alice.faults, ...bob.faults], []);
});
