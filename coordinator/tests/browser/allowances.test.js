// Allowances against anvil, with the published bytecode of Permit2 and of OpenZeppelin's tokens.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Cluster, QUORATE, until } from "./cluster.js";
import { permit2Bytecode } from "./permit2.js";
import { Person, launch } from "./person.js";

const PERMIT2 = "0x000000000022D473030F116dDEE9F6B43aC78BA3";
const [ROUTER, SWAPPER, MARKET, STRANGER] = ["1", "2", "3", "4"].map((digit) => `0x${digit.repeat(40)}`);
const UNLIMITED = 2n ** 256n - 1n;
const SELECTORS = {
  approve: "0x095ea7b3",
  allowance: "0xdd62ed3e",
  permit2Approve: "0x87517c45",
  permit2Allowance: "0x927da105",
  setApprovalForAll: "0xa22cb465",
  isApprovedForAll: "0xe985e9c5",
};
const REVOKER = "--initiator revoker --initiator-key revoker.key";

/** @typedef {string | number | bigint} Word */
/** @param {Word[]} words */
const encode = (...words) => words.map((word) => BigInt(word).toString(16).padStart(64, "0")).join("");
/** @param {string} path */
const packaged = (path) => readFileSync(new URL(`node_modules/${path}`, import.meta.url), "utf8");
/** The creation code of a preset, with empty strings as its arguments. @param {string} name */
const preset = (name) => JSON.parse(packaged(`@openzeppelin/contracts/build/contracts/${name}.json`)).bytecode + encode(96, 96, 96, 0);

test("allowances", { timeout: 300_000, skip: !process.env.QUORATE_ANVIL }, async (t) => {
  const cluster = new Cluster();
  t.after(() => cluster.stop());
  const [, browser] = await Promise.all([cluster.start("--chain"), launch()]);
  t.after(() => browser.close());
  const { http, rpc_url, token: usdc } = cluster.told;
  // The demo's watcher would take the transactions below for a theft. The coordinator forgets its reports.
  cluster.kill("watcher");
  await cluster.killCoordinator();
  await cluster.startCoordinator();
  const list = async () => (await cluster.run(`wallet allowance list --wallet eth-hot --rpc ${rpc_url}`)).wallets[0];
  const { address: owner, allowances: initial } = await list();
  assert.deepEqual(initial, []);

  const { rpc } = cluster;
  /** Sends a transaction from the wallet, without the cluster. @param {string | null} to @param {string} data */
  async function transact(to, data) {
    const hash = await rpc("eth_sendTransaction", { from: owner, to, data });
    const receipt = await until(() => rpc("eth_getTransactionReceipt", hash));
    assert.equal(receipt.status, "0x1");
    return receipt;
  }
  /** @param {string} code @returns {Promise<string>} */
  const deploy = async (code) => (await transact(null, code)).contractAddress;
  /** Returns the first word of a call's result. @param {string} to @param {string} selector @param {Word[]} args */
  const read = async (to, selector, ...args) => BigInt((await rpc("eth_call", { to, data: selector + encode(owner, ...args) }, "latest")).slice(0, 66));

  await rpc("anvil_impersonateAccount", owner);
  await rpc("anvil_setCode", PERMIT2, await permit2Bytecode());
  const [collection, unknown] = [await deploy(preset("ERC721PresetMinterPauserAutoId")), await deploy(preset("ERC20PresetMinterPauser"))];
  const expiry = Math.floor(Date.now() / 1000) + 30 * 86_400;
  await transact(usdc, SELECTORS.approve + encode(ROUTER, UNLIMITED));
  await transact(PERMIT2, SELECTORS.permit2Approve + encode(usdc, SWAPPER, 2_500_000_000, expiry));
  await transact(collection, SELECTORS.setApprovalForAll + encode(MARKET, 1));
  await transact(unknown, SELECTORS.approve + encode(STRANGER, 77));
  // An allowance that has expired, and one that was set to zero, are not listed.
  await transact(PERMIT2, SELECTORS.permit2Approve + encode(usdc, STRANGER, 1, 1));
  for (const amount of [1, 0]) await transact(usdc, SELECTORS.approve + encode(STRANGER, amount));
  await rpc("anvil_stopImpersonatingAccount", owner);

  // The policy needs the address with its checksum.
  const nft = (await list()).allowances.find((/** @type {{standard: string}} */ it) => it.standard === "operator").token;
  const [watcher, revoker] = [await cluster.run("approver keygen watcher --machine"), await cluster.run("approver keygen revoker --machine")];
  const granter = await cluster.run("approver keygen granter --machine");
  const revocations = 'wallet = "eth-hot", kind = "erc20_approve", initiator = "revoker"';
  const tables = `
[[guardian]]
id = "watcher"
key = "${watcher.public_key}"

${revoker.policy}
${granter.policy}
[[rule]]
id = "grants"
effect = "allow"
match = { wallet = "eth-hot", kind = "erc20_approve", initiator = "granter", asset = "erc20:${usdc}", to = "any" }
limits = [{ scope = "tx", asset = "erc20:${usdc}", max = "1 USDC" }]

[[asset]]
chain = "ethereum:31337"
asset = "erc20:${nft}"
name = "PUNK"
decimals = 0

[[rule]]
id = "revocations"
effect = "allow"
match = { ${revocations}, asset = ["erc20:${usdc}", "erc20:${nft}"], to = "any" }
limits = [{ scope = "wallet", window = "24h", asset = "erc20:${usdc}", max = "0.000001 USDC" }]

[[rule]]
id = "no-usdc-grants"
effect = "deny"
match = { ${revocations}, asset = "erc20:${usdc}", amount_over = "0 USDC" }

[[rule]]
id = "no-nft-grants"
effect = "deny"
match = { ${revocations}, asset = "erc20:${nft}", amount_over = "0 PUNK" }
`;
  const alice = await Person.at(browser, http);
  const withAlice = await alice.makePasskey("alice");
  await cluster.changePolicy((text) => withAlice(text).replace(/^id = "eth-hot"\n[^]*?^kinds = \[/m, '$&"erc20_approve", ') + tables);
  /** @param {string} spender */
  const row = (spender) => alice.page.getByRole("row").filter({ hasText: spender });

  await t.test("the command lists the current allowances of each standard", async () => {
    const found = (await list()).allowances.map((/** @type {Record<string, any>} */ it) => [it.standard, it.token.toLowerCase(), it.spender, BigInt(it.amount), it.expires_ms, it.known_token]);
    assert.deepEqual(found, [
      ["erc20", usdc.toLowerCase(), ROUTER, UNLIMITED, null, true],
      ["permit2", usdc.toLowerCase(), SWAPPER, 2_500_000_000n, expiry * 1000, true],
      ["operator", collection, MARKET, UNLIMITED, null, true],
      ["erc20", unknown, STRANGER, 77n, null, false],
    ]);
  });

  await t.test("the page shows the watcher's report, without a button for an unknown token", async () => {
    await alice.signIn();
    await alice.open("Wallets");
    await alice.open("Allowances");
    await alice.sees("No watcher has reported");
    const config = cluster.read("c/relayer-1/relayer.toml").toString().replace('"relayer-1"', '"watcher"').replace('"relayer.key"', '"watcher.key"');
    const watch = '[watch]\nallowance_interval = "500ms"\nlookahead = 10\n\n[revoke]\ninitiator = "revoker"\nkey = "revoker.key"\n';
    cluster.write("watcher.toml", config.replaceAll('"../', '"c/').replaceAll('"tls.', '"c/client/tls.').replace(/^\[top_up\]\n(.+\n)*/m, watch));
    const { pid } = spawn(QUORATE, ["watcher", "run", "--config", "watcher.toml"], { cwd: cluster.dir, stdio: "ignore" });
    if (pid) cluster.pids.push(pid);
    await until(async () => (await alice.page.reload()) && (await alice.page.getByText("Reported by watcher").count()) === 2);
    assert.match(await row(ROUTER).innerText(), /USDC[^]*Token allowance[^]*Unlimited/);
    assert.match(await row(SWAPPER).innerText(), /Permit2 allowance[^]*2,500 USDC\s+Expires/);
    assert.match(await row(MARKET).innerText(), /PUNK[^]*Every NFT/);
    assert.match(await row(STRANGER).innerText(), /Not in the policy[^]*77 base units/);
    const buttons = await Promise.all([ROUTER, SWAPPER, MARKET, STRANGER].map((spender) => row(spender).getByRole("button").count()));
    assert.deepEqual(buttons, [1, 1, 1, 0]);
    await alice.inspect("allowances");
  });

  await t.test("the button revokes an allowance on the chain, and the page follows", async () => {
    await rpc("evm_setAutomine", false);
    await rpc("evm_setIntervalMining", 0);
    await alice.press(new RegExp(`^Revoke .*${ROUTER}`));
    await alice.sees("Requested by alice");
    await alice.inspect("allowances-revoking");
    await rpc("evm_setAutomine", true);
    await until(async () => (await rpc("evm_mine")) && (await read(usdc, SELECTORS.allowance, ROUTER)) === 0n);
    await row(ROUTER).waitFor({ state: "detached" });
    assert.equal(await read(PERMIT2, SELECTORS.permit2Allowance, usdc, SWAPPER), 2_500_000_000n);
  });

  await t.test("--all revokes the others within a limit of one base unit, and skips the unknown token", async () => {
    const { revoked, skipped } = await cluster.run(`wallet allowance revoke --wallet eth-hot --all --rpc ${rpc_url} ${REVOKER}`);
    assert.deepEqual([revoked.map((/** @type {{standard: string}} */ it) => it.standard), skipped], [["permit2", "operator"], 1]);
    await until(async () => (await read(collection, SELECTORS.isApprovedForAll, MARKET)) === 0n);
    assert.equal(await read(PERMIT2, SELECTORS.permit2Allowance, usdc, SWAPPER), 0n);
    assert.equal(await read(unknown, SELECTORS.allowance, STRANGER), 77n);
    for (const spender of [SWAPPER, MARKET]) await row(spender).waitFor({ state: "detached" });
    await alice.sees(STRANGER);
  });

  /** Submits a grant of one base unit. @param {string} contract @param {string} selector @param {string} initiator */
  function grant(contract, selector, initiator) {
    // An unsigned EIP-1559 transaction: chain 31337, nonce 100, 1 gwei for each of 100,000 gas, and 68 bytes of data.
    cluster.write("grant.tx", `02f86b827a696401843b9aca00830186a094${contract.slice(2)}80b844${selector.slice(2)}${encode(ROUTER, 1)}c0`);
    return cluster.run(`request submit --wallet eth-hot --tx grant.tx --idempotency-key ${selector} --wait 20 --initiator ${initiator} --initiator-key ${initiator}.key`);
  }

  await t.test("the revoker cannot grant an allowance", async () => {
    for (const [contract, selector, rule] of [[usdc, SELECTORS.approve, "no-usdc-grants"], [nft, SELECTORS.setApprovalForAll, "no-nft-grants"]]) {
      await assert.rejects(grant(contract, selector, "revoker"), new RegExp(`rule.*${rule}`));
    }
  });

  await t.test("unlike a revocation, a signed grant is withheld from the certificate of another name", async () => {
    const answer = await grant(usdc, SELECTORS.approve, "granter").then(JSON.stringify, String);
    assert.match(answer, /gives its signatures only to its initiator and operators/);
  });
});
