// Adding and suspending people, enrolment, sessions that end, and stops while nodes are down.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { Person, launch } from "./person.js";

test("people join and leave", { timeout: 600_000 }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [, browser] = await Promise.all([cluster.start(), launch()]);
  t.after(() => browser.close());
  const alice = await Person.at(browser, cluster.told.http);
  const dave = await Person.at(browser, cluster.told.http);
  const erin = await Person.at(browser, cluster.told.http);
  await cluster.changePolicy(await alice.makePasskey("alice"));
  await alice.signIn("/console/policy");

  /** Inspects a page in Chinese, then in English. @param {Person} who @param {string} name */
  async function inspectBoth(who, name) {
    await who.open("中文", "button");
    await who.inspect(`${name}-zh`);
    await who.open("English", "button");
    await who.inspect(name);
  }

  /** @param {string} person @param {string[]} [groups] @returns {Promise<string>} */
  const invite = async (person, groups) => (await alice.post("invitations", { person, groups })).link;

  /** @param {Person} who @param {string} link */
  async function enrol(who, link) {
    await who.page.goto("about:blank");
    await who.page.goto(link);
    await who.press("Create the passkey");
    await who.sees("Waiting for your colleagues");
  }

  /** Signs the only open proposal with two key files. */
  async function signProposal() {
    const [{ subject }] = await (await alice.page.request.get("/console/quorums.json")).json();
    for (const person of ["alice", "bob"]) await cluster.as(person, `proposal sign ${subject} --yes`);
  }

  /** @returns {Promise<string[]>} */
  async function suspended() {
    /** @type {{ person: string, credential: string }[]} */
    const all = (await cluster.run("cluster status")).suspended;
    return all.map(({ person, credential }) => `${person}/${credential}`).sort();
  }

  await t.test("a reload keeps the entry and the check code of a passkey without a link", async () => {
    await erin.makePasskey("erin");
    const entry = await erin.page.textContent("#entry");
    const code = await erin.page.innerText("#made .code");
    await erin.page.reload();
    await erin.sees(code);
    assert.equal(String(await erin.download("Download passkey.toml")), entry);
    await erin.cdp.send("WebAuthn.clearCredentials", { authenticatorId: erin.authenticatorId });
  });

  await t.test("a person is added, from the empty form to the policy in force", async () => {
    await inspectBoth(alice, "people");
    await alice.open("Add a person");
    await alice.sees(/Members can .*approve payments, .*sign policy changes, freeze payments/);
    await alice.sees("Adding a person requires 2 signatures");
    await inspectBoth(alice, "new-person");
    await alice.page.getByLabel("Name").fill("bob");
    await alice.press("Create the link");
    await alice.sees("Choose at least one group");
    await alice.page.getByLabel("treasury").check();
    await alice.press("Create the link");
    await alice.sees("The policy already has this name");
    await alice.page.getByLabel("Name").fill("dave");
    await alice.press("Create the link");
    await alice.sees("add dave to the policy, as a member of treasury");
    await alice.inspect("new-person-link");
    const link = await alice.page.innerText("#link");

    // The link's holder can change neither the name nor the groups.
    for (const altered of [link.replace("=dave", "=bob"), link.replace("/treasury", ""), link.replace("/treasury", "/treasury/other")]) {
      await dave.page.goto("about:blank");
      await dave.page.goto(altered);
      await dave.sees("is for somebody else");
    }

    // The first answer is lost.
    await dave.page.goto("about:blank");
    await dave.page.goto(link);
    await dave.page.route("**/console/enrolments", (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await dave.press("Create the passkey");
    await dave.sees("The server did not answer");
    await dave.page.reload();
    await dave.sees("Waiting for your colleagues");
    const code = await dave.page.innerText("#code");
    await dave.page.goto("about:blank");
    await dave.page.goto(link);
    await dave.sees(code);

    // Somebody else gets neither a proposal nor the code from the used link.
    await erin.page.goto(link);
    await erin.sees("This link has been used");
    const proposals = await (await alice.page.request.get("/console/quorums.json")).json();
    assert.equal(proposals.length, 1);
    await alice.page.goto(`/console/proposals/${proposals[0].subject}`);
    await alice.sees(code);
    await alice.press("Sign with");
    await alice.sees("1 of 2 signatures");
    await cluster.as("bob", `proposal sign ${proposals[0].subject} --yes`);
    await dave.open("Sign in with", "button");
    await dave.sees("Signed in as dave");
    assert.match((await cluster.run("policy show")).document, /id = "dave"\ngroups = \["treasury"\]/);
  });

  await t.test("an invitee learns that the proposal has lapsed, or that the link no longer fits", async () => {
    const second = await invite("erin", ["treasury"]);
    await enrol(erin, await invite("erin", ["treasury"]));
    await cluster.changePolicy((text) => text);
    await erin.sees("Another policy change came first");
    await inspectBoth(erin, "enrol-ended");

    await erin.cdp.send("WebAuthn.clearCredentials", { authenticatorId: erin.authenticatorId });
    await enrol(erin, await invite("erin", ["treasury"]));
    await signProposal();
    await erin.sees("Your passkey is ready");
    await erin.page.goto(second);
    await erin.sees("This link no longer fits the policy");
  });

  await t.test("a removed person is not told to wait", async () => {
    await cluster.changePolicy((text) => text.replace(/\[\[person\]\]\nid = "erin"\n[^]*?credential_id.*\n(synced.*\n)?/, ""));
    await erin.page.goto("/");
    await erin.press("Sign in with");
    await erin.sees("it has been removed");
  });

  await t.test("one action suspends a person's passkey and key file, and an interrupted one names what still works", async () => {
    await enrol(erin, await invite("carol"));
    await signProposal();
    await alice.page.goto("/console/policy");
    await alice.open("Suspend carol");
    await inspectBoth(alice, "suspend");

    const asked = alice.assertions;
    /** @param {import("playwright-core").Route} route */
    async function swapLast(route) {
      const isLast = route.request().postDataJSON().subject === "carol/passkey";
      await route.continue(isLast ? { postData: { action: "suspend", subject: "bob/key" } } : {});
    }
    await alice.page.route("**/console/statements", swapLast);
    await alice.press("Suspend with");
    await alice.sees(/Suspended for carol: Key file\. Still working: Passkey\..*something other than this page shows/);
    assert.equal(alice.assertions, asked + 1, "a statement that the page does not show is not signed");
    assert.deepEqual(await suspended(), ["carol/key"]);
    await alice.inspect("suspend-interrupted");
    await alice.page.unrouteAll({ behavior: "wait" });
    await alice.press("Suspend with");
    await alice.sees("carol is suspended");
    await alice.page.reload();
    await alice.sees("Suspended for carol: Key file, Passkey. They have no other credential.");
    await inspectBoth(alice, "suspend-done");
    assert.deepEqual(await suspended(), ["carol/key", "carol/passkey"]);
  });

  await t.test("the CLI names what still works and suspends all of it, and the passkey's owner is told", async () => {
    const key = generateKeyPairSync("ed25519").publicKey.export({ format: "der", type: "spki" }).subarray(-32).toString("hex");
    const entry = `[[person.credential]]\nid = "key"\nkind = "ed25519"\nkey = "${key}"\n`;
    await cluster.changePolicy((text) => text.replace(/^id = "dave"\ngroups.*\n/m, `$&${entry}`));
    assert.deepEqual((await cluster.as("alice", "suspend dave passkey")).active, ["key"]);
    assert.deepEqual((await cluster.as("alice", "suspend dave --all")).active, []);
    assert.deepEqual(await suspended(), ["carol/key", "carol/passkey", "dave/key", "dave/passkey"]);
    await dave.page.waitForURL(/sign-in/);
    await dave.press("Sign in with");
    await dave.sees("This passkey is suspended");
  });

  await t.test("a pending version is named as the reason why nobody can be invited", async () => {
    await cluster.changePolicy((text) => text.replace(/^(loosen.*)"0s"/m, '$1"24h"'));
    const unused = await invite("frank", ["treasury"]);
    await enrol(erin, await invite("bob"));
    await signProposal();
    await erin.sees("Your colleagues have signed");
    await erin.page.goto(unused);
    await erin.sees("while a policy version is pending");
    await alice.page.goto("/console/policy");
    await alice.press("Add a passkey alice");
    await alice.sees("while a policy version is pending");
    await alice.page.goto("/console/people/suspend?person=bob");
    await alice.sees(/Pending version \d+ gives bob a new credential/);
    await cluster.changePolicy((text) => text);
    await erin.page.goBack();
    await erin.sees("The change was withdrawn");
  });

  await t.test("the CLI warns of a credential that a pending version gives to a suspended person", async () => {
    const key = generateKeyPairSync("ed25519").publicKey.export({ format: "der", type: "spki" }).subarray(-32).toString("hex");
    const entry = `[[person.credential]]\nid = "spare"\nkind = "ed25519"\nkey = "${key}"\n`;
    await cluster.changePolicy((text) => text.replace(/^id = "dave"\ngroups.*\n/m, `$&${entry}`));
    const [pending] = (await cluster.as("alice", "suspend dave --all")).pending;
    assert.deepEqual(pending.credentials, ["spare"]);
    assert.match(pending.veto[0], new RegExp(`^quorate policy edit veto-${pending.version}.toml`));
    await cluster.changePolicy((text) => text);
    assert.deepEqual((await cluster.as("alice", "suspend dave --all")).pending, []);
  });

  await t.test("a restart ends links and sessions, and pages and actions say so", async () => {
    const link = await invite("frank", ["treasury"]);
    // The page stays as it is, as on a phone that was asleep.
    await alice.page.route("**/console/freeze", (route) => (route.request().headers()["x-background"] ? route.abort() : route.continue()));
    await alice.page.goto("/console/freeze");
    await cluster.killCoordinator();
    await cluster.startCoordinator();
    await erin.page.goto(link);
    await erin.sees("because the server was restarted");

    const asked = alice.assertions;
    await alice.press("Freeze with");
    await alice.sees("That action was not carried out");
    assert.equal(alice.assertions, asked);
    await alice.page.unrouteAll({ behavior: "wait" });
    await alice.page.waitForURL(/sign-in/);
    await alice.sees("That action was not carried out");
    await alice.page.goto("/console/policy");
    await alice.page.goto("/console/freeze");
    await alice.sees("Your session has ended. Sign in again to continue.");
    await inspectBoth(alice, "session-ended");
    await alice.open("Sign in with", "button");
    await alice.sees("Freeze all payments");
    await inspectBoth(alice, "freeze-forms");
  });

  await t.test("a freeze that two nodes lack is reported as what it is", async () => {
    await until(async () => (await cluster.run("cluster status")).nodes.every((/** @type {{ connected: boolean }} */ node) => node.connected));
    cluster.kill("node");
    cluster.kill("node");
    await alice.press("Freeze with");
    await alice.page.locator("#alert-text", { hasText: "The freeze is recorded, but not in force" }).waitFor();
    await alice.sees(/are not known to be frozen, and are enough to sign: Node \d, Node \d/);
    assert.doesNotMatch(await alice.page.innerText("body"), /did not work|Nothing is signed|send it again/);
    await inspectBoth(alice, "freeze-unconfirmed");
  });

  const link = await invite("frank", ["treasury"]);

  await t.test("a suspension that two nodes lack is an error, and the page keeps a warning", async () => {
    await alice.page.goto("/console/people/suspend?person=bob");
    await alice.press("Suspend with");
    await alice.page.locator("#alert-text", { hasText: "The suspension is recorded, but not in force" }).waitFor();
    assert.equal(await alice.page.textContent("#notice"), "");
    await alice.page.goto("/console/freeze");
    await alice.page.goto("/console/people/suspend?person=bob");
    await alice.sees("The suspension of bob is recorded, but not confirmed");
    await alice.sees(/not known to have the suspension, and are enough to sign: Node \d, Node \d/);
    await alice.page.goto("/console/freeze");
  });

  await t.test("a person who suspends themselves from Freeze sees the result after the session ends", async () => {
    await alice.page.getByLabel("Person").selectOption("alice");
    await alice.open("Continue", "button");
    await alice.sees("It is suspended last");
    await alice.press("Suspend with");
    await alice.page.waitForURL(/sign-in/);
    await alice.page.locator("#alert-text", { hasText: "The suspension is recorded, but not in force" }).waitFor();
    assert.deepEqual((await suspended()).slice(0, 2), ["alice/key", "alice/passkey"]);
  });

  await t.test("a link expires after a day", async () => {
    await cluster.killCoordinator();
    process.env.QUORATE_CLOCK_AHEAD = "25h";
    await cluster.startCoordinator();
    delete process.env.QUORATE_CLOCK_AHEAD;
    await erin.page.goto(link);
    await erin.sees("This link has expired");
  });

  assert.deepEqual([...alice.faults, ...dave.faults, ...erin.faults], []);
});
