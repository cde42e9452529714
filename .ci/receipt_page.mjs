// Tests the page that `quorate receipt page` writes, with receipts from a real cluster. receipt_page.sh runs this.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash, generateKeyPairSync, sign } from "node:crypto";
import { mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";

const require = createRequire(new URL("../coordinator/tests/browser/", import.meta.url));
const { QUORATE, CHROMIUM, SCREENSHOTS } = process.env;
const VECTORS = fileURLToPath(new URL("../vectors/receipts", import.meta.url));
const CLUSTER = join(VECTORS, "cluster.toml");

const quorate = (...words) => JSON.parse(execFileSync(QUORATE, [...words, "--json", "--cluster", CLUSTER], { encoding: "utf8" }));
const vector = (name) => JSON.parse(readFileSync(join(VECTORS, `${name}.json`), "utf8"));

const folder = mkdtempSync(join(tmpdir(), "receipt-page-"));
const address = pathToFileURL(quorate("receipt", "page", "--out", join(folder, "verify.html")).file).href;
const { fingerprint } = quorate("receipt", "fingerprint");
const browser = await require("playwright-core").chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu"] });
after(async () => {
  await browser.close();
  rmSync(folder, { recursive: true });
});

const page = await browser.newPage({ viewport: { width: 1100, height: 900 } });
const faults = [];
page.on("request", (request) => request.url() === address || faults.push(`asked for ${request.url()}`));
page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
page.on("pageerror", (error) => faults.push(error.message));
page.on("dialog", (dialog) => (faults.push("a dialog opened"), dialog.dismiss()));
await page.goto(address);

/** Selects a file and returns the verdict. */
async function choose(content) {
  const buffer = Buffer.isBuffer(content) ? content : Buffer.from(JSON.stringify(content));
  await page.setInputFiles("#receipt", { name: "receipt.json", mimeType: "application/json", buffer });
  return (await page.waitForSelector('#verdict:not([data-state="busy"])')).getAttribute("data-state");
}

async function screenshot(name) {
  if (SCREENSHOTS) await page.screenshot({ path: join(SCREENSHOTS, `${name}.png`), fullPage: true });
}

test("trust comes from the verifier", async () => {
  const good = vector("solana-late");
  assert.equal(await choose(good), "consistent");
  assert.match(await page.innerText("#signature"), new RegExp(fingerprint));
  await screenshot("consistent");
  await page.setInputFiles("#cluster", CLUSTER);
  assert.equal(await choose(good), "verified");
  const other = readFileSync(CLUSTER, "utf8").replace(good.cluster.nodes[2], "11".repeat(32));
  await page.setInputFiles("#cluster", { name: "cluster.toml", mimeType: "text/plain", buffer: Buffer.from(other) });
  assert.equal(await choose(good), "refused");
  await page.setInputFiles("#cluster", []);
  for (const [typed, verdict] of [["0".repeat(64), "refused"], ["abc", "refused"], [fingerprint.toUpperCase(), "verified"]]) {
    await page.fill("#fingerprint", typed);
    assert.equal(await choose(good), verdict, typed);
  }
  await screenshot("verified");
});

test("the page agrees with the CLI on every receipt", async () => {
  const names = readdirSync(VECTORS).filter((file) => file.endsWith(".json"));
  assert.ok(names.length >= 10);
  for (const file of names) {
    const [receipt, told] = [vector(file.slice(0, -5)), quorate("receipt", "verify", join(VECTORS, file))];
    assert.equal(await choose(receipt), file === "ethereum-typed.json" ? "partly" : "verified", `${file}: ${await page.innerText("#meaning")}`);
    assert.deepEqual(await page.locator("#lines li").allTextContents(), told.lines.slice(-receipt.lines.length), file);
    assert.deepEqual(await page.locator("#votes strong").allTextContents(), told.approvals.map(({ person }) => person), file);
    const counts = await page.locator("#logs td:last-child").allTextContents();
    assert.deepEqual(counts.map((text) => Number.parseInt(text) || 0), [...told.attestations, told.release].map(({ cosigners }) => cosigners.length));
    if (file === "ethereum-typed.json") continue;
    // Without the coordinator's entry, only the page's own verification can detect a forged signature.
    const [first, ...others] = receipt.signatures;
    const forged = first.slice(0, 100) + (first[100] === "0" ? "1" : "0") + first.slice(101);
    const signed_tx = receipt.signed_tx.replace(first.slice(80, 120), forged.slice(80, 120));
    assert.notEqual(signed_tx, receipt.signed_tx);
    assert.equal(await choose({ ...receipt, release: null, signatures: [forged, ...others], signed_tx }), "refused", file);
    assert.match(await page.innerText("#meaning"), /signatures: a signature does not verify/, file);
  }
});

test("distrusted nodes are not counted", async () => {
  const good = vector("solana");
  const verdicts = [];
  for (const typed of ["1", "2", "3", "one", ""]) {
    await page.fill("#distrust", typed);
    verdicts.push(await choose({ ...good, attestations: good.attestations.slice(0, 2) }));
  }
  assert.deepEqual(verdicts.slice(0, 3).sort(), ["refused", "refused", "verified"]);
  assert.deepEqual(verdicts.slice(3), ["refused", "verified"]);
});

/** Re-attests the receipt with two generated nodes; the second has `details` in its log entry. */
function attestedAnew(receipt, details) {
  const bytes = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));
  const sha256 = (...parts) => createHash("sha256").update(bytes(...parts)).digest();
  const unhex = (text) => Buffer.from(text, "hex");
  const sized = (field) => bytes(unhex(Buffer.byteLength(field).toString(16).padStart(16, "0")), field);
  const { cluster, key } = receipt;
  const genuine = JSON.parse(JSON.parse(Buffer.from(/^extra (.*)$/m.exec(receipt.attestations[0])[1], "base64")).entry);
  const tag = sha256("quorate/link/key/v1");
  const record = sha256(tag, tag, ...[cluster.id, key.name, unhex(key.id), key.scheme, unhex(key.public_key), unhex(key.chain_code)].map(sized));
  const nodes = [{}, details].map((changed, at) => {
    const { publicKey, privateKey } = generateKeyPairSync("ed25519");
    const [raw, signed] = [publicKey.export({ type: "spki", format: "der" }).subarray(-32), (message) => sign(null, bytes(message), privateKey)];
    const [name, entry] = [`quorate/${cluster.id}/node-${at + 1}`, JSON.stringify({ ...genuine, details: { ...genuine.details, ...changed } })];
    const origin = `${name}/${"0".repeat(32)}`;
    const body = `${origin}\n1\n${sha256([0], entry).toString("base64")}\n`;
    const keys = [`${name} ${raw.toString("base64")} ${signed(sha256(`quorate/log-key/v1\n${name}\n`, raw)).toString("base64")}`];
    const note = bytes(sha256(origin, "\n", [1], raw).subarray(0, 4), signed(body)).toString("base64");
    const proof = `c2sp.org/tlog-proof@v1\nextra ${bytes(JSON.stringify({ entry, keys })).toString("base64")}\nindex 0\n\n${body}\n— ${origin} ${note}\n`;
    return { identity: raw.toString("hex"), proof, confirmation: { node: at + 1, signature: signed(record).toString("hex") } };
  });
  const all = (field) => nodes.map((node) => node[field]);
  return { ...receipt, cluster: { ...cluster, nodes: all("identity") }, key: { ...key, confirmations: all("confirmation") }, attestations: all("proof"), release: null };
}

test("neither the risk gate nor a single node can establish an approver", async () => {
  await page.fill("#fingerprint", "");
  const good = vector("ethereum-replacement");
  assert.equal(await choose(attestedAnew(good, {})), "consistent", await page.innerText("#meaning"));
  for (const details of [{ approvers: [] }, { replaces: null }]) {
    assert.equal(await choose(attestedAnew(good, details)), "refused");
    assert.match(await page.innerText("#meaning"), /too few nodes have counted/);
  }
  assert.equal(await choose(vector("gate/ask")), "consistent", await page.innerText("#meaning"));
  assert.deepEqual(await page.locator("#votes strong").allTextContents(), ["alice"]);
  await page.fill("#fingerprint", fingerprint);
});

/** Yields copies of the value with one change each, covering every field. */
function* changes(value) {
  if (typeof value === "string") {
    for (const at of new Set([value.length >> 1, value.length - 1, Math.max(0, value.length - 40)])) {
      yield value.slice(0, at) + (value[at] === "0" ? "1" : "0") + value.slice(at + 1);
    }
  } else if (typeof value === "number" || value === null) {
    yield value + 1;
  } else {
    for (const [name, part] of Object.entries(value)) {
      for (const changed of changes(part)) yield Object.assign(structuredClone(value), { [name]: changed });
    }
  }
}

test("no field can be changed, and nothing of a refused receipt is shown", async () => {
  const [good, replacement] = [vector("solana-late"), vector("ethereum-replacement")];
  const [first] = good.attestations;
  const misplaced = [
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
  const others = [...changes(replacement.replaced), null].map((replaced) => ({ ...replacement, replaced }));
  for (const changed of [...changes(good), ...misplaced, ...others, Buffer.from(""), Buffer.from([0xff, 0]), null]) {
    const fields = Object.keys(good).filter((name) => JSON.stringify(changed?.[name]) !== JSON.stringify(good[name]));
    assert.equal(await choose(changed), "refused", `${fields}`);
  }
  assert.ok(await page.isHidden("#result"));
  await choose({ ...good, lines: good.lines.with(2, "transfer 1 lamport") });
  await screenshot("refused");
});

test("user input is rendered as text, in any file encoding", async () => {
  const text = `\ufeff${JSON.stringify(vector("ethereum-text"), null, 2).replaceAll("\n", "\r\n")}`;
  for (const encoding of ["utf8", "utf16le"]) assert.equal(await choose(Buffer.from(text, encoding)), "verified");
  assert.match(await page.innerText("#lines"), /<img src=x/);
  assert.equal(await page.locator("img").count(), 0);
});

test("the page makes no requests and is accessible", async () => {
  assert.deepEqual(faults, []);
  await choose(vector("solana-late"));
  await page.evaluate(require("axe-core").source);
  for (const [colorScheme, width] of [["light", 1100], ["dark", 420]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    const { violations } = await page.evaluate("axe.run({ preload: false })");
    assert.deepEqual(violations.map(({ id }) => id), []);
  }
  await screenshot("phone");
});
