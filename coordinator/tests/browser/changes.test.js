// How a proposal's changes and the reasons for a loosening read, in both languages.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import { Cluster } from "./cluster.js";
import { Person, launch } from "./person.js";

const MINT = "Es9vMFrzaCERmJfrF4H2FYD4KCoNkY11McCe8BenwNYB";
const INTERNAL = /base units|smallest units|`|\{ list| = "|docs\/|match\.|amount_over|\btx\b/;

/** @param {string} name */
function person(name) {
  const key = generateKeyPairSync("ed25519").publicKey.export({ format: "der", type: "spki" }).subarray(-32).toString("hex");
  return `\n[[person]]\nid = "${name}"\ngroups = ["clerks"]\ncredential = [{ id = "key", kind = "ed25519", key = "${key}" }]\n`;
}

const DORA = person("dora");
const ENTRIES = `
[[rule]]
id = "desk-small"
effect = "allow"
match = { wallet = "settlement", asset = "native", initiator = ["alice", "bob"] }
limits = [{ scope = "wallet", window = "1d", asset = "native", max = "50 SOL" }]

[[rule]]
id = "desk-large"
effect = "allow"
match = { wallet = "settlement", asset = "native", amount_over = "7 SOL", initiator = ["alice", "bob"] }
require = [{ group = "treasury", min = 2 }]
delay = "1h"

[[budget]]
id = "desk"
match = { wallet = "settlement" }
max = "1,000 USD"
window = "1d"

[prices]
SOL = "300 USD"
${DORA}`;

/** @param {string} chain */
const additions = (chain) => `
[[asset]]
chain = "${chain}"
asset = "spl:${MINT}"
name = "EURQ"
decimals = 6

[[address_list]]
id = "vendors"
chains = ["${chain}"]
assets = ["spl:${MINT}"]
add = { group = "treasury", min = 2 }
delay = "1d"

[[rule]]
id = "euros"
effect = "allow"
match = { wallet = "settlement", asset = "spl:${MINT}", to = { list = "vendors" } }
limits = [{ scope = "tx", asset = "spl:${MINT}", max = "2,500 EURQ" }]
hours = { days = "mon-tue", from = "09:00", until = "17:00", zone = "Europe/Berlin", zone_rule = "UTC0" }

[[budget]]
id = "weekly"
match = { wallet = "settlement" }
max = "9,000 USD"
window = "7d"
${person("emil")}`;

test("the description of changes", async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [, browser] = await Promise.all([cluster.start(), launch()]);
  t.after(() => browser.close());
  const alice = await Person.at(browser, cluster.told.http);
  const withPasskey = await alice.makePasskey("alice");
  await cluster.changePolicy((text) => withPasskey(text) + ENTRIES);
  await alice.signIn("/console/policy");
  const chinese = await Person.at(browser, cluster.told.http, "zh-CN");
  await chinese.page.context().addCookies(await alice.page.context().cookies());

  /**
   * Proposes an edit, and checks its page in each language.
   * @param {string} name @param {(draft: string) => string} edit @param {string[]} inEnglish @param {string[]} inChinese
   */
  async function reads(name, edit, inEnglish, inChinese) {
    await alice.page.goto("/console/policy");
    const document = edit(String(await alice.download("Download a draft")));
    const answer = await alice.post("proposals", { document });
    assert.ok(answer.location, JSON.stringify(answer));
    try {
      for (const [reader, language, sentences] of /** @type {const} */ ([[alice, "en", inEnglish], [chinese, "zh", inChinese]])) {
        await reader.page.goto(answer.location);
        const text = (await reader.page.locator(".note, #changes, #reasons").allInnerTexts()).join("\n");
        await reader.inspect(`changes-${name}-${language}`);
        for (const sentence of sentences) assert.ok(text.includes(sentence), `${sentence} is not in:\n${text}`);
        assert.doesNotMatch(text, INTERNAL);
      }
      assert.deepEqual(await chinese.page.locator("#reasons [lang=en]").allInnerTexts(), []);
    } finally {
      await alice.post(`proposals/${answer.location.slice(-64)}/discard`);
    }
    return document;
  }

  await t.test("removing an initiator from two rules names no limit, approval or delay", async () => {
    const edit = (/** @type {string} */ text) => text.replaceAll('initiator = ["alice", "bob"] }', 'initiator = ["alice"] }');
    await reads("initiator", edit, ["No longer: bob"], ["规则 desk-small：不再适用于部分发起人"]);
    const reason = "it no longer applies to some initiators, which another rule may allow without its conditions";
    assert.deepEqual(await alice.page.locator("#reasons li").allInnerTexts(), [`rule desk-small: ${reason}`, `rule desk-large: ${reason}`]);
  });

  await t.test("a changed limit, threshold, budget and price and a removed person read as sentences", async () => {
    const edit = (/** @type {string} */ text) =>
      text.replace(DORA, "").replace('"50 SOL"', '"80 SOL"').replace('"7 SOL"', '"9 SOL"').replace("1,000 USD", "2,000 USD").replace("300 USD", "250 USD");
    const inEnglish = [
      "Changed rule desk-small for wallet settlement",
      "The limit changes from 50 SOL per wallet in 1 day to 80 SOL per wallet in 1 day.",
      "The threshold above which the rule applies changes from 7 SOL to 9 SOL.",
      "The total in 1 day changes from 1,000 USD to 2,000 USD.",
      "changes from 300 USD to 250 USD.",
      "dora leaves the policy with all their credentials.",
      "person dora is removed and can no longer reject payments",
    ];
    await reads("everyday", edit, inEnglish, ["修改钱包 settlement 的规则 desk-small", "由“7 SOL”改为“9 SOL”", "dora 及其全部凭据将从策略中移除"]);
  });

  await t.test("a new token, list, budget, person and working hours are translated", async () => {
    const edit = (/** @type {string} */ text) =>
      text.replace('SOL = "300 USD"', '$&\nEURQ = "1.2 USD"') + additions(String(text.match(/solana:\w+/)));
    const inEnglish = [
      "New token EURQ on Solana",
      "2,500 EURQ per payment",
      "Address list vendors",
      "Budgets count 1 EURQ as 1.2 USD.",
      "Payments fit this budget up to 9,000 USD in 7 days.",
      "emil joins the policy.",
    ];
    await reads("new", edit, inEnglish, ["周一、周二 09:00 至 17:00", "规则 euros 的签名时段标注为 Europe/Berlin 时间"]);
  });

  await t.test("a limit without a unit is not shown as a harmless tightening", async () => {
    const edit = (/** @type {string} */ text) => text.replace('"50 SOL"', '"80"');
    const document = await reads("unit", edit, ["0.00000008 SOL. If 80 SOL was meant, do not sign"], ["如果本意是 80 SOL"]);
    assert.equal(await alice.page.getAttribute("#direction", "class"), "note wait");

    cluster.write("unit.toml", document);
    const signed = await cluster.as("bob", "policy sign unit.toml --yes --out unit.bob");
    assert.match(JSON.stringify(signed), /if 80 SOL was meant, write it with its unit/);
  });
});
