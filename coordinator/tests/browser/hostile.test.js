// Strangers, replays, a copy of the page, and a server that lies.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text as wholeText } from "node:stream/consumers";
import { test } from "node:test";
import { Cluster } from "./cluster.js";
import { Person, launch } from "./person.js";
import { Rogue } from "./rogue.js";

/** @typedef {{ text: string, ticket: string, answer: Record<string, string> }} Sent */

/** @param {number} number */
const u32 = (number) => Buffer.from(number.toString(16).padStart(8, "0"), "hex");
/** @param {string | Buffer} bytes */
const field = (bytes) => Buffer.concat([u32(Buffer.byteLength(bytes)), Buffer.from(bytes)]);
/** @param {Buffer[]} parts */
const sha256 = (...parts) => createHash("sha256").update(Buffer.concat(parts)).digest();

/** An approval with the digest that its lines have now. @param {string} text */
function wellFormed(text) {
  const lines = [...text.matchAll(/^line: (.*)$/gm)].map(([, line]) => field(line));
  const tag = sha256(Buffer.from("quorate/policy/v1/display"));
  return text.replace(/^display: .*/m, `display: ${sha256(tag, tag, u32(lines.length), ...lines).toString("hex")}`);
}

/** A signed statement as nodes get it. @param {string} person @param {Sent} sent */
function encode(person, { text, answer }) {
  const parts = [answer.authenticator_data, answer.client_data_json, answer.signature].map((hex) => Buffer.from(hex, "hex").toString("base64url"));
  return Buffer.concat([Buffer.of(1), field(text), field(person), field("passkey"), Buffer.of(2), field(`webauthn ${parts.join(" ")}`)]);
}

/** What the page would send to a path when a button is pressed. @param {Person} who @param {string} button @param {string} path */
async function withheld(who, button, path) {
  await who.page.route(`**/console/${path}`, (route) => route.abort(), { times: 1 });
  const [request] = await Promise.all([who.page.waitForRequest(`**/console/${path}`), who.press(button)]);
  await who.sees("The server did not answer");
  return /** @type {Sent} */ (request.postDataJSON());
}

test("hostile surroundings", { timeout: 300_000 }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [, browser] = await Promise.all([cluster.start(), launch()]);
  t.after(() => browser.close());
  const origin = cluster.told.http;
  const [alice, bob] = [await Person.at(browser, origin), await Person.at(browser, origin)];
  // These signatures go to nodes as they are; one of ES256, as in the other tests, would have to be normalised first.
  const [withAlice, withBob] = [await alice.makePasskey("alice", { eddsa: true }), await bob.makePasskey("bob", { eddsa: true })];
  await cluster.changePolicy((text) => withAlice(withBob(text)));
  const payment = await cluster.pay(2);
  const request = `/console/requests/${payment.id}`;
  const { post } = alice;

  await t.test("a stranger reads nothing, and bad input is refused by the name of its field", async () => {
    const paths = ["", "payments", "payments.csv", "payments.json", "overview", "books/statement", "books/statement.csv", "transfer", "approvals", "wallets", "policy", "policy/next.toml", "nodes", "freeze", "quorums.json"];
    for (const path of [request, ...paths.map((path) => `/console/${path}`)]) {
      const answer = await fetch(origin + path, { headers: { cookie: "quorate-session=00", "accept-language": "zh-CN" } });
      assert.match(await answer.text(), /<h1>登录/, path);
      assert.match(answer.headers.get("content-security-policy") ?? "", /^default-src 'none'; script-src 'self';/);
    }
    assert.equal((await post("statements", { action: "freeze", subject: "" })).field, "Cookie");
    const enrolment = { person: "eve", name: "phone", key: "00", credential_id: "00", synced: false };
    const wrong = { person: 'eve"\n[[person]]', name: 7, key: "0000", colour: "red", body: "x".repeat(20_000) };
    for (const [name, value] of Object.entries(wrong)) assert.equal((await post("enrolments", { ...enrolment, [name]: value })).field, name);
  });

  await t.test("an answer signs in once, for its own challenge, with a counter that rises", async () => {
    await alice.page.goto("/");
    const [older, newer] = [await withheld(alice, "Sign in", "sessions"), await withheld(alice, "Sign in", "sessions")];
    assert.match((await post("sessions", { ...newer, ticket: older.ticket })).detail, /challenge/);
    assert.ok((await post("sessions", newer)).csrf_token);
    assert.equal((await post("sessions", newer)).field, "ticket");
    assert.match((await post("sessions", older)).detail, /counter/);
    await alice.signIn("/console/sign-in?next=//elsewhere.localhost");
    assert.equal(alice.page.url(), `${origin}/`, "she stays here");
  });

  await t.test("a session takes calls from its own pages only, is not logged, and ends", async () => {
    const wish = { action: "freeze", subject: "" };
    assert.equal((await post("statements", wish, { "x-csrf-token": "0".repeat(64) })).field, "X-CSRF-Token");
    assert.equal((await post("statements", wish, { origin: "http://localhost" })).field, "Origin");
    const [cookie] = await alice.page.context().cookies();
    assert.deepEqual([cookie.httpOnly, cookie.sameSite], [true, "Strict"]);
    assert.ok(!cluster.read("c/coordinator/log").includes(cookie.value));
    await alice.open("Sign out", "button");
    assert.match((await fetch(origin, { headers: { cookie: `${cookie.name}=${cookie.value}` } })).url, /sign-in/);
    await alice.signIn();
  });

  await t.test("a copy of the page on another origin gets no answer that counts", async (t) => {
    const copy = createServer(async (asked, answer) => {
      const headers = { .../** @type {Record<string, string>} */ (asked.headers), origin };
      const real = await fetch(origin + asked.url, { method: asked.method, headers, body: (await wholeText(asked)) || undefined });
      answer.writeHead(real.status, Object.fromEntries(real.headers)).end(await real.text());
    });
    await once(copy.listen(0, "127.0.0.1"), "listening");
    t.after(() => copy.close().closeAllConnections());
    const { port } = /** @type {import("node:net").AddressInfo} */ (copy.address());
    // Another port has her cookie and her passkey, but the browser writes the origin into what is signed.
    await alice.page.goto(`http://localhost:${port}${request}`);
    await alice.press("Approve");
    await alice.sees(/origin/);
    await alice.page.goto(`http://copy.localhost:${port}/`);
    await alice.press("Sign in");
    await alice.sees("The passkey did not answer");
    // Even a device that gave the same key to the other domain.
    const { authenticatorId } = alice;
    const [stolen] = (await alice.cdp.send("WebAuthn.getCredentials", { authenticatorId })).credentials;
    await bob.cdp.send("WebAuthn.addCredential", { authenticatorId: bob.authenticatorId, credential: { ...stolen, rpId: "copy.localhost" } });
    await bob.page.goto(alice.page.url());
    await bob.press("Sign in");
    await bob.sees(/origin|rp_id/);
    await bob.page.goto("about:blank");
    await alice.page.goto(request);
    await alice.sees("0 of 2 approvals");
  });

  await t.test("somebody in no group only reads, is warned of a copied passkey, and is out once it is removed", async () => {
    const carol = await Person.at(browser, origin);
    const withCarol = await carol.makePasskey("carol");
    await cluster.changePolicy((text) => withCarol(text).replace(/(id = "carol"\ngroups = ).*/, "$1[]"));
    await carol.signIn("/console/freeze");
    await carol.sees("Only members of treasury can freeze");
    assert.match((await carol.post("proposals", { document: "" })).hint, /ask somebody who/);
    assert.match((await carol.post("invitations", { person: "alice" })).hint, /ask somebody who/);

    // As if a copy of her passkey had run ahead.
    const { authenticatorId } = carol;
    const [credential] = (await carol.cdp.send("WebAuthn.getCredentials", { authenticatorId })).credentials;
    await carol.cdp.send("WebAuthn.clearCredentials", { authenticatorId });
    await carol.cdp.send("WebAuthn.addCredential", { authenticatorId, credential: { ...credential, signCount: 0 } });
    await carol.open("Sign out", "button");
    await carol.press("Sign in");
    await carol.sees("its counter has not increased");
    await carol.open("Continue, to freeze", "button");
    await carol.sees("Suspend it, and tell your colleagues");

    await cluster.changePolicy((text) => text.replace(/# under.*"carol"\n.*\n(\w.*\n)+/, ""));
    assert.match((await carol.page.request.get("/")).url(), /sign-in/);
    await carol.page.goto("about:blank").catch(() => {
      // Her page has begun to go to the sign-in page by itself.
    });
  });

  // After all tests that read why a sign-in fails: from here on, failures of this address get 429.
  await t.test("guessing is slowed down and locks nobody out", async () => {
    await alice.open("Sign out", "button");
    const { answer } = await withheld(alice, "Sign in", "sessions");
    const guess = { ...(await post("challenges", {})), answer };
    const guesses = await Promise.all(Array.from({ length: 40 }, () => post("sessions", guess)));
    assert.ok(guesses.some(({ status }) => status === 429));
    await alice.signIn();
    await alice.page.goto(request);
    await alice.sees("0 of 2 approvals");
  });

  await t.test("a server lies about a fact beside the folded details, and nothing is signed", async () => {
    await alice.page.route(`**${request}`, async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, body: (await response.text()).replace(/(data-quoted>)settlement/, "$1hot") });
    });
    await alice.page.reload();
    await alice.press("Approve");
    await alice.sees("something other than this page shows");
    await alice.page.unrouteAll({ behavior: "wait" });
    await alice.page.reload();
  });

  await t.test("a server lies about the recipient, and the approval counts at no node", async (t) => {
    await bob.signIn(request);
    const [alices, bobs] = [await withheld(alice, "Approve", "signatures"), await withheld(bob, "Approve", "signatures")];
    const lie = (/** @type {string} */ text) => text.replaceAll(cluster.told.settlement_to, cluster.told.solana_to).replaceAll("supplier", "exchange");
    await alice.page.route(`**${request}`, async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, body: lie(await response.text()) });
    });
    await alice.page.reload();
    await alice.sees("SOL to exchange");
    const asked = alice.assertions;
    await alice.press("Approve");
    await alice.sees("something other than this page shows");
    assert.equal(alice.assertions, asked, "the true statement behind a false page is not even put to the passkey");

    await alice.page.route("**/console/statements", (route) => route.fulfill({ json: { text: wellFormed(lie(alices.text)) } }));
    const deceived = await withheld(alice, "Approve", "signatures");
    const swapped = { ...deceived, text: alices.text };
    assert.match((await post("signatures", deceived)).detail, /display differs/);
    assert.match((await post("signatures", swapped)).detail, /challenge/);
    await alice.page.unrouteAll({ behavior: "wait" });

    const key = Buffer.from((await cluster.run("key show hot")).key_id, "hex");
    const rogue = new Rogue();
    t.after(() => rogue.server.forceShutdown());
    await rogue.takeOver(cluster);
    /** @param {number[]} nodes @param {Sent} hers */
    const ask = (nodes, hers) => rogue.sign(nodes, key, payment.intent, [encode("alice", hers), encode("bob", bobs)]);
    for (const nodes of [[1, 2], [2, 3]]) {
      for (const { failure } of await ask(nodes, deceived)) assert.match(JSON.stringify(failure), /alice does not count.*display/);
      for (const { failure } of await ask(nodes, swapped)) assert.match(JSON.stringify(failure), /alice does not count.*challenge/);
    }
    for (const frame of await ask([1, 3], alices)) assert.ok(frame.share, `over the true lines it counts: ${JSON.stringify(frame)}`);
  });
});
