// Tests the page that `quorate receipt page` writes, with receipts from a real cluster. receipt_page.sh runs this.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";
import * as fixtures from "./receipt_page.fixtures.mjs";

const require = createRequire(new URL("../../coordinator/tests/browser/", import.meta.url));
const { QUORATE, CHROMIUM, SCREENSHOTS } = process.env;
const VECTORS = fileURLToPath(new URL("../vectors/receipts", import.meta.url));
const CLUSTER = join(VECTORS, "cluster.toml");
const [EXIT_NOT_A_RECEIPT, EXIT_INVALID, EXIT_NO_TRUST_ANCHOR] = [3, 10, 11];

const quorate = (...args) => JSON.parse(execFileSync(QUORATE, [...args, "--json", "--cluster", CLUSTER], { encoding: "utf8" }));
const vector = (name) => JSON.parse(readFileSync(join(VECTORS, `${name}.json`), "utf8"));

const folder = mkdtempSync(join(tmpdir(), "receipt-page-"));
const pageUrl = pathToFileURL(quorate("receipt", "page", "--out", join(folder, "verify.html")).file).href;
const { fingerprint } = quorate("receipt", "fingerprint");
const browser = await require("playwright-core").chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu"] });
after(async () => {
  await browser.close();
  rmSync(folder, { recursive: true });
});

const page = await browser.newPage({ viewport: { width: 1100, height: 900 } });
const errors = [];
page.on("request", (request) => request.url() === pageUrl || errors.push(`requested ${request.url()}`));
page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
page.on("pageerror", (error) => errors.push(error.message));
page.on("dialog", (dialog) => (errors.push("a dialog opened"), dialog.dismiss()));
await page.goto(pageUrl);

/** Selects a file and returns the verdict. */
async function verifyInPage(content) {
  const buffer = Buffer.isBuffer(content) ? content : Buffer.from(JSON.stringify(content));
  await page.setInputFiles("#receipt", { name: "receipt.json", mimeType: "application/json", buffer });
  return (await page.waitForSelector('#verdict:not([data-state="busy"])')).getAttribute("data-state");
}

async function screenshot(name) {
  if (SCREENSHOTS) await page.screenshot({ path: join(SCREENSHOTS, `${name}.png`), fullPage: true });
}

test("a receipt is verified only against a matching fingerprint or cluster file", async () => {
  const good = vector("solana-late");
  assert.equal(await verifyInPage(good), "consistent");
  assert.match(await page.innerText("#signature"), new RegExp(fingerprint));
  await screenshot("consistent");
  await page.setInputFiles("#cluster", CLUSTER);
  assert.equal(await verifyInPage(good), "verified");
  const other = readFileSync(CLUSTER, "utf8").replace(good.cluster.nodes[2], "11".repeat(32));
  await page.setInputFiles("#cluster", { name: "cluster.toml", mimeType: "text/plain", buffer: Buffer.from(other) });
  assert.equal(await verifyInPage(good), "refused");
  await page.setInputFiles("#cluster", []);
  for (const [input, verdict] of [["0".repeat(64), "refused"], ["abc", "refused"], [fingerprint.toUpperCase(), "verified"]]) {
    await page.fill("#fingerprint", input);
    assert.equal(await verifyInPage(good), verdict, input);
  }
  await screenshot("verified");
});

test("the page agrees with the CLI on every receipt", async () => {
  const names = readdirSync(VECTORS).filter((file) => file.endsWith(".json"));
  assert.ok(names.length >= 10);
  for (const file of names) {
    const [receipt, cli] = [vector(file.slice(0, -5)), quorate("receipt", "verify", join(VECTORS, file))];
    assert.equal(await verifyInPage(receipt), file === "ethereum-typed.json" ? "partial" : "verified", `${file}: ${await page.innerText("#explanation")}`);
    assert.deepEqual(await page.locator("#lines li").allTextContents(), cli.lines.slice(-receipt.lines.length), file);
    assert.deepEqual(await page.locator("#approvals strong").allTextContents(), cli.approvals.map(({ person }) => person), file);
    const counts = await page.locator("#logs td:last-child").allTextContents();
    assert.deepEqual(counts.map((text) => Number.parseInt(text) || 0), [...cli.attestations, cli.release].map(({ cosigners }) => cosigners.length));
    if (file === "ethereum-typed.json") continue;
    // Without the coordinator's entry, only the page's own verification can detect a forged signature.
    const [first, ...others] = receipt.signatures;
    const forged = first.slice(0, 100) + (first[100] === "0" ? "1" : "0") + first.slice(101);
    const signed_tx = receipt.signed_tx.replace(first.slice(80, 120), forged.slice(80, 120));
    assert.notEqual(signed_tx, receipt.signed_tx);
    assert.equal(await verifyInPage({ ...receipt, release: null, signatures: [forged, ...others], signed_tx }), "refused", file);
    assert.match(await page.innerText("#explanation"), /signatures: a signature does not verify/, file);
  }
});

test("distrusted nodes are not counted", async () => {
  const good = vector("solana");
  const verdicts = [];
  for (const input of ["1", "2", "3", "one", ""]) {
    await page.fill("#distrust", input);
    verdicts.push(await verifyInPage({ ...good, attestations: good.attestations.slice(0, 2) }));
  }
  assert.deepEqual(verdicts.slice(0, 3).sort(), ["refused", "refused", "verified"]);
  assert.deepEqual(verdicts.slice(3), ["refused", "verified"]);
});

test("nodes that the verifier's policy has retired are not counted", async () => {
  const good = vector("solana");
  const verdicts = [];
  const policies = [1, 2, 3].map((node) => `retired_nodes = [${node}]\n${good.policy}`);
  for (const text of [...policies, good.policy.replace(good.cluster.id, "other"), readFileSync(CLUSTER, "utf8")]) {
    await page.setInputFiles("#policy", { name: "policy.toml", mimeType: "text/plain", buffer: Buffer.from(text) });
    verdicts.push(await verifyInPage({ ...good, attestations: good.attestations.slice(0, 2) }));
  }
  await page.setInputFiles("#policy", []);
  assert.deepEqual(verdicts.slice(0, 3).sort(), ["refused", "refused", "verified"]);
  assert.deepEqual(verdicts.slice(3), ["refused", "refused"]);
});

test("an approval needs a threshold of nodes, and the risk gate is not an approver", async () => {
  await page.fill("#fingerprint", "");
  const good = vector("ethereum-replacement");
  assert.equal(await verifyInPage(fixtures.reattest(good, [{}, {}])), "consistent", await page.innerText("#explanation"));
  for (const details of [{ approvers: [] }, { replaces: null }]) {
    assert.equal(await verifyInPage(fixtures.reattest(good, [{}, details])), "refused");
    assert.match(await page.innerText("#explanation"), /too few nodes have counted/);
  }
  assert.equal(await verifyInPage(vector("gate/ask")), "consistent", await page.innerText("#explanation"));
  assert.deepEqual(await page.locator("#approvals strong").allTextContents(), ["alice"]);
  await page.fill("#fingerprint", fingerprint);
});

test("a receipt from a cluster with two builds shows both versions of the summary", async () => {
  await page.fill("#fingerprint", "");
  assert.equal(await verifyInPage(vector("upgrade/safe-over-limit")), "consistent", await page.innerText("#explanation"));
  assert.ok(await page.isHidden("#older-summary"));
  for (const name of ["upgrade/both-versions", "upgrade/mixed-cluster"]) {
    const good = vector(name);
    assert.equal(await verifyInPage(good), "consistent", await page.innerText("#explanation"));
    assert.deepEqual(await page.locator("#lines-v1 li").allTextContents(), good.lines_v1);
    for (const change of [{ lines_v1: undefined }, { lines_v1: ["another line"] }, { lines: ["another line"] }]) {
      assert.equal(await verifyInPage({ ...good, ...change }), "refused");
    }
  }
  await page.fill("#fingerprint", fingerprint);
});

test("a summary that fewer than a threshold of nodes logged is not verified", async () => {
  const good = vector("solana");
  const lines = ["a payment to somebody else"];
  const liar = { lines_sha256: createHash("sha256").update(`${lines[0]}\n`).digest("hex") };
  const honest = fixtures.reattest(good, [{}, {}]);
  const forged = { ...fixtures.reattest(good, [{}, {}, liar]), lines, lines_v1: good.lines };
  for (const [receipt, verdict] of [[honest, "verified"], [forged, "partial"]]) {
    await page.fill("#fingerprint", "");
    assert.equal(await verifyInPage(receipt), "consistent", await page.innerText("#explanation"));
    await page.fill("#fingerprint", await page.innerText('#signature dt:text-is("Fingerprint") + dd'));
    assert.equal(await verifyInPage(receipt), verdict);
    assert.equal(await page.isHidden("#unattested-summary"), verdict === "verified");
  }
  await page.fill("#distrust", "3");
  assert.equal(await verifyInPage(forged), "refused");
  await page.fill("#distrust", "");
  await page.fill("#fingerprint", fingerprint);
});

/** Replaces text, and fails if that changes nothing. */
function replaceExisting(text, pattern, replacement) {
  const changed = text.replace(pattern, replacement);
  assert.notEqual(changed, text, `${pattern} not found`);
  return changed;
}

/** Asserts that the page and the CLI both accept a receipt, or both reject it and the page gives this reason. Returns the CLI's output. */
async function assertBothAgree(receipt, reason) {
  const file = join(folder, "receipt.json");
  writeFileSync(file, JSON.stringify(receipt));
  const { status, stdout, stderr } = spawnSync(QUORATE, ["receipt", "verify", file, "--json"], { cwd: folder, env: { PATH: process.env.PATH }, encoding: "utf8" });
  assert.ok((reason ? [EXIT_NOT_A_RECEIPT, EXIT_INVALID] : [EXIT_NO_TRUST_ANCHOR]).includes(status), `the CLI exited with ${status}: ${stderr}`);
  const [verdict, explanation] = [await verifyInPage(receipt), await page.innerText("#explanation")];
  assert.equal(verdict, reason ? "refused" : "consistent", explanation);
  if (reason) assert.match(explanation, reason);
  return JSON.parse(stdout);
}

test("the page agrees with the CLI where a library's default differs", async (t) => {
  await page.fill("#fingerprint", "");
  t.after(() => page.fill("#fingerprint", fingerprint));
  const { ed25519Credential, ed25519Key, mixedOrderKey, p256Key, passkeyCredential, rebuild, smallOrderNonceKey, sshCredential } = fixtures;
  const good = vector("bitcoin-taproot");
  const approvedWith = (credential) => rebuild(good, { credential });
  const withPolicy = (pattern, text) => rebuild(good, { editPolicy: (policy) => replaceExisting(policy, pattern, text) });
  // Inserts a field before the first input's spent output.
  const withPsbtField = (field) => rebuild(good, { editRawTx: (hex) => replaceExisting(hex, "01012b", `${field}01012b`) });
  const withProof = (pattern, text) => ({ ...good, attestations: good.attestations.with(0, replaceExisting(good.attestations[0], pattern, text)) });
  const invalid = /statements: a signature does not verify/;
  const cases = [
    ["Ed25519 key of mixed order", approvedWith(ed25519Credential(mixedOrderKey({ needsCofactor: false })))],
    ["Ed25519 signature that needs the cofactor", approvedWith(ed25519Credential(mixedOrderKey({ needsCofactor: true }))), invalid],
    ["Ed25519 R of small order", approvedWith(ed25519Credential(smallOrderNonceKey())), invalid],
    ["SSH Ed25519 R of small order", approvedWith(sshCredential("ssh-ed25519", smallOrderNonceKey())), invalid],
    ["security key R of small order", approvedWith(sshCredential("sk-ssh-ed25519@openssh.com", smallOrderNonceKey()))],
    ["SSH ECDSA with high S", approvedWith(sshCredential("ecdsa-sha2-nistp256", p256Key({ highS: true })))],
    ["security key ECDSA with high S", approvedWith(sshCredential("sk-ecdsa-sha2-nistp256@openssh.com", p256Key({ highS: true })))],
    ["SSH armour of another width", approvedWith(sshCredential("ssh-ed25519", ed25519Key(), { lineWidth: 64 })), /malformed SSH signature/],
    ["passkey enrolled in padded Base64", approvedWith(passkeyCredential({ keyEncoding: "base64" }))],
    ["passkey with high S", approvedWith(passkeyCredential({ highS: true })), invalid],
    ["passkey backed up but not eligible", approvedWith(passkeyCredential({ flags: 0b10101 })), /malformed authenticator data/],
    ["passkey with a null crossOrigin", approvedWith(passkeyCredential({ clientData: { crossOrigin: null } })), /cross-origin/],
    ["passkey with long client data", approvedWith(passkeyCredential({ clientData: { padding: "x".repeat(2048) } })), /too long/],
    ["PSBT with an unreadable key hint", withPsbtField(`2116${"00".repeat(32)}01ff`)],
    ["PSBT with an invalid partial signature", withPsbtField("0202000100")],
    ["TOML 1.1", withPolicy(/tighten = \{ (.*) \}/, 'tighten = {\n  # comment\n  $1,\n}')],
    ["TOML escapes", withPolicy('id = "alice"', '"\\u0069d" = "\\x61lice"')],
    ["TOML with CRLF", withPolicy(/\n/g, "\r\n")],
    ["TOML without a comma", withPolicy("nodes = [1, 2, 3]", "nodes = [1 2 3]"), /policy: it is not valid TOML at line \d+, column \d+\.$/],
    ["upper-case hexadecimal", { ...good, signed_tx: good.signed_tx.toUpperCase() }, /lower-case/],
    ["Base64 without padding", withProof(/=\n/, "\n"), /attestations: /],
    ["a string instead of a list", { ...vector("solana"), statements: "" }, /not a receipt/],
  ];
  for (const [name, receipt, reason] of cases) await t.test(name, () => assertBothAgree(receipt, reason));
});

const LISTED = readdirSync(join(VECTORS, "address-book")).map((file) => `address-book/${file.slice(0, -5)}`).filter((name) => vector(name).address_book);

test("both verifiers check the address book's records", async (t) => {
  await page.fill("#fingerprint", "");
  t.after(() => page.fill("#fingerprint", fingerprint));
  assert.ok(LISTED.length >= 7);
  // A sweep needs no entry, although its rule names a list.
  await assertBothAgree(vector("address-book/sweep"));
  for (const name of LISTED) {
    await t.test(name, async () => {
      const { address_book: records, ...bare } = vector(name);
      await assertBothAgree(vector(name));
      assert.doesNotMatch(await page.innerText("#explanation"), /not compared/);
      assert.equal(await page.locator("#additions tr").count(), records.additions.flatMap(({ entries }) => entries).length);
      await assertBothAgree(bare, /addition of a recipient is missing/);
    });
  }
  const [good, outputs, token] = ["earlier-policy", "bitcoin-outputs", "token-memo"].map((name) => vector(`address-book/${name}`));
  const [addition] = good.address_book.additions;
  const { earlier_policies: policies } = good.address_book;
  const withRecords = (receipt, fields) => ({ ...receipt, address_book: { ...receipt.address_book, ...fields } });
  const withAddition = (receipt, fields) => withRecords(receipt, { additions: [{ ...receipt.address_book.additions[0], ...fields }] });
  const { text, statements } = addition;
  const [unrelated, quorum] = [/not for a recipient of this payment/, /list's quorum/];
  const cases = [
    ["one of two additions", withRecords(outputs, { additions: outputs.address_book.additions.slice(1) }), /missing/],
    ["no addition", withRecords(good, { additions: [] }), /1 to 10000 entries/],
    ["an addition twice", withRecords(good, { additions: [addition, addition] }), /twice/],
    ["another label", withAddition(good, { text: replaceExisting(text, "Acme", "Acne") }), /not a consent/],
    ["too few signatures", withAddition(good, { statements: statements.slice(0, 1) }), quorum],
    ["one signer twice", withAddition(good, { statements: [statements[0], statements[0]] }), quorum],
    ["signatures of another addition", withAddition(good, { statements: outputs.address_book.additions[0].statements }), /not a consent/],
    ["an entry for another recipient", withAddition(good, { entries: [addition.entries[0] + 1] }), unrelated],
    ["an entry for another memo", withAddition(token, { entries: [token.address_book.additions[0].entries[0] + 1] }), unrelated],
    ["an entry with that memo for another recipient and asset", withAddition(token, { entries: [token.address_book.additions[0].entries[0] + 2] }), unrelated],
    ["an entry without the payment's Tron memo", withRecords(vector("address-book/tron-memo"), vector("address-book/tron").address_book), unrelated],
    ["an entry that does not exist", withAddition(good, { entries: [9_999] }), /no entry/],
    ["additions for another chain", withRecords(good, { additions: outputs.address_book.additions }), unrelated],
    ["no earlier policy", withRecords(good, { earlier_policies: policies.slice(0, -1) }), /receipt lacks/],
    ["a needless earlier policy", withRecords(good, { earlier_policies: [...policies, []] }), /no addition needs/],
    ["an altered earlier policy", withRecords(good, { earlier_policies: policies.with(-1, [...policies.at(-1), "#"]) }), /successor names/],
    ["lines that the successor lacks", withRecords(good, { earlier_policies: [[[0, 1e6]]] }), /malformed/],
    ["records that no rule uses", { ...vector("solana"), address_book: good.address_book }, /address_book: /],
  ];
  for (const [name, receipt, reason] of cases) await t.test(name, () => assertBothAgree(receipt, reason));
  for (const changed of mutations(good.address_book)) assert.equal(await verifyInPage({ ...good, address_book: changed }), "refused");

  // One node alone cannot establish the recipients.
  assert.equal(await verifyInPage(fixtures.reattest(good, [{}, { debits: undefined }])), "consistent");
  assert.match(await page.innerText("#explanation"), /not compared with the address book/);
  await verifyInPage(good);
  assert.match(await page.innerText("#additions"), /Acme.*payees.*carol, .*under policy version 1/s);
  await screenshot("address-book");
});

test("both verifiers check the transfers of an attempt", async (t) => {
  await page.fill("#fingerprint", "");
  t.after(() => page.fill("#fingerprint", fingerprint));
  const earlierRounds = {
    observed: "round 0: observed as unpaid by observer",
    "retry-hashes": "round 0: retried at the request of payroll",
    "retry-passkey": "round 0: retried at the request of dana",
    "solana-round-marker": "round 0: retried at the request of payroll",
    waived: "round 0: never signed, as the nodes attest",
  };
  for (const file of readdirSync(join(VECTORS, "transfers"))) {
    const name = file.slice(0, -5);
    await t.test(name, async () => {
      const good = vector(`transfers/${name}`);
      const cli = await assertBothAgree(good);
      await page.fill("#fingerprint", cli.fingerprint);
      const verdict = await verifyInPage(good);
      const texts = (selector) => page.locator(selector).allTextContents();
      const shown = await Promise.all([1, 2, 4].map((column) => texts(`#transfers td:nth-child(${column})`)));
      const approvals = [await texts("#approvals strong"), await texts("#approvals code")];
      assert.equal(await page.locator("img").count(), 0);
      await screenshot(`transfer-${name}`);
      await page.fill("#fingerprint", "");
      assert.equal(verdict, "verified");
      assert.deepEqual(shown, [
        cli.transfers.map((it) => it.transfer_id),
        cli.transfers.map((it) => `${it.initiator}, with idempotency key ${it.idempotency_key}`),
        cli.transfers.map(() => earlierRounds[name] ?? "none"),
      ]);
      assert.deepEqual(approvals, [cli.approvals.map((it) => it.person), cli.approvals.map((it) => it.given_to)]);
      for (const field of ["intent", "signed_tx"]) {
        await assertBothAgree({ ...good, [field]: mutations(good[field]).next().value }, /(intent|signatures): /);
      }
      if (good.statements.length > 0) await assertBothAgree({ ...good, statements: [] }, /missing from the receipt/);
      if (good.address_book) await assertBothAgree({ ...good, address_book: undefined }, /addition of a recipient is missing/);
    });
  }

  // The relayer and the nodes sign each change again, so only the check of the changed part can detect it.
  const rebuilt = (name, options) => fixtures.rebuild(vector(`transfers/${name}`), { signer: name === "bitcoin-batch" ? "scripted-relayer" : "relayer", ...options });
  const hex = (text) => Buffer.from(text).toString("hex");
  const withPayload = (name, pattern, digits) => rebuilt(name, { editRawTx: (raw) => replaceExisting(raw, pattern, digits) });
  const withPolicy = (name, pattern, text) => rebuilt(name, { editPolicy: (policy) => replaceExisting(policy, pattern, text) });
  const withApprovals = (name, pattern, text) => rebuilt(name, { editStatement: (body) => replaceExisting(body, pattern, text) });
  const batch = vector("transfers/bitcoin-batch");
  const cases = [
    ...["bitcoin-batch", "observed", "passkey", "retry-hashes", "retry-passkey"].map((name) => [`${name}, rebuilt`, rebuilt(name)]),
    ["another relayer's attempt", withPolicy("observed", 'id = "relayer"', 'id = "other"'), /not the wallet's relayer/],
    ["another relayer's signature", rebuilt("observed", { signer: "scripted-relayer" }), /intent: a signature does not verify/],
    ["an altered second transfer", withPayload("bitcoin-batch", hex("batch-2"), hex("batch-3")), /not signed by a key of payroll/],
    ["an idempotency key twice", withPayload("bitcoin-batch", hex("batch-2"), hex("batch-1")), /same idempotency key/],
    ["a transfer of another wallet", withPayload("observed", hex("eth-relayed"), hex("sol-relayed")), /another cluster, wallet/],
    ["an altered transfer of a passkey", withPayload("passkey", hex("src=x"), hex("src=y")), /not authorised by a passkey of dana/],
    ["an altered retry of a passkey", withPayload("retry-passkey", hex("retry-1"), hex("retry-2")), /not authorised by a passkey of dana/],
    ["an altered retry", withPayload("retry-hashes", hex("unpaid on"), hex("repaid on")), /not signed by a key of payroll/],
    ["a retry of another transfer", withPayload("retry-hashes", new RegExp(`^(.*)${hex("payment-")}`), (_, head) => head + hex("payment_")), /another transfer or round/],
    ["a forged observation", withPayload("observed", /.{64}$/, "0".repeat(64)), /too few observers/],
    ["an observation of another round", withPayload("observed", new RegExp(`(?<=${hex("observer")}.{64})00`), "01"), /another transfer, round/],
    ["observers that do not count", withPolicy("observed", "observers = 1\n", ""), /too few observers/],
    ["trailing bytes", withPayload("observed", /$/, "00"), /trailing bytes/],
    ["approvals of another request", withApprovals("retry-hashes", /(?<=^request: ).*/m, "0".repeat(64)), /another request/],
    ["approvals of another amount", withApprovals("bitcoin-batch", /(?<=^line: transfer )/m, "9"), /another request/],
  ];
  for (const [name, receipt, reason] of cases) await t.test(name, () => assertBothAgree(receipt, reason));

  // The nodes log one list of approvers, so the page cannot tell which transfer of a batch lacks an approval.
  assert.equal(await verifyInPage({ ...batch, statements: batch.statements.slice(1) }), "consistent");
  assert.equal(await page.locator("#approvals tr").count(), batch.statements.length - 1);
  assert.match(await page.innerText("#transfers"), /0\.1 BTC to bc1q.*0\.2 BTC to bc1q/s);
});

/** Yields copies of the value with one change each, covering every field. */
function* mutations(value) {
  if (typeof value === "string") {
    for (const at of new Set([value.length >> 1, value.length - 1, Math.max(0, value.length - 40)])) {
      yield value.slice(0, at) + (value[at] === "0" ? "1" : "0") + value.slice(at + 1);
    }
  } else if (typeof value === "number" || value === null) {
    yield value + 1;
  } else {
    for (const [name, part] of Object.entries(value)) {
      for (const changed of mutations(part)) yield Object.assign(structuredClone(value), { [name]: changed });
    }
  }
}

test("a change to any field is refused, and a refused receipt's contents are hidden", async () => {
  const [good, replacement] = [vector("solana-late"), vector("ethereum-replacement")];
  const [first] = good.attestations;
  const inconsistent = [
    { attestations: [first] },
    { attestations: [first, first] },
    { attestations: vector("solana").attestations },
    { statements: good.statements.slice(1) },
    { statements: [...good.statements, good.statements[0]] },
    { statements: good.statements.slice(0, -1) },
    { lines: [good.lines.join("\n")] },
    { release: vector("solana").release },
    { paid: true },
  ].map((fields) => ({ ...good, ...fields }));
  const wrongReplaced = [...mutations(replacement.replaced), null].map((replaced) => ({ ...replacement, replaced }));
  for (const changed of [...mutations(good), ...inconsistent, ...wrongReplaced, Buffer.from(""), Buffer.from([0xff, 0]), null]) {
    const fields = Object.keys(good).filter((name) => JSON.stringify(changed?.[name]) !== JSON.stringify(good[name]));
    assert.equal(await verifyInPage(changed), "refused", `${fields}`);
  }
  assert.ok(await page.isHidden("#result"));
  await verifyInPage({ ...good, lines: good.lines.with(2, "transfer 1 lamport") });
  await screenshot("refused");
});

test("user input is rendered as text, in any file encoding", async () => {
  const text = `\ufeff${JSON.stringify(vector("ethereum-text"), null, 2).replaceAll("\n", "\r\n")}`;
  for (const encoding of ["utf8", "utf16le"]) assert.equal(await verifyInPage(Buffer.from(text, encoding)), "verified");
  assert.match(await page.innerText("#lines"), /<img src=x/);
  assert.equal(await page.locator("img").count(), 0);
});

test("the page makes no requests and is accessible", async () => {
  assert.deepEqual(errors, []);
  await verifyInPage(vector("solana-late"));
  await page.evaluate(require("axe-core").source);
  for (const [colorScheme, width] of [["light", 1100], ["dark", 420]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    const { violations } = await page.evaluate("axe.run({ preload: false })");
    assert.deepEqual(violations.map(({ id }) => id), []);
  }
  await screenshot("phone");
});
