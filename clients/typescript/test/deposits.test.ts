// Tests deposit addresses against vectors from third-party libraries.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { Client, depositAddress, localKey } from "../src/index.js";
import { childrenOf } from "../src/pins.js";
import { childPath, parseChildRange, parseSelector } from "../src/selector.js";
import { plan, readWallet, selectWallet, type WalletAnswer } from "../src/wallet.js";
import { WALLETS } from "../src/wallets.js";

interface Case {
  range: string;
  wallet: Required<WalletAnswer>;
  addresses: Record<string, string>;
  outside: number[];
  sweep_from_7?: { raw_tx: string; signature: string; signed_tx: string };
}

const file = new URL("../../../../tests/vectors/client/deposits.json", import.meta.url);
const { selectors, cases } = JSON.parse(readFileSync(file, "utf8")) as {
  selectors: { valid: string[]; invalid: string[] };
  cases: Case[];
};

test("selectors have one spelling", () => {
  for (const text of selectors.valid) parseSelector(text);
  for (const text of selectors.invalid) assert.throws(() => parseSelector(text), { field: "wallet" }, text);
});

test("a deposit key is taken as the CLI prints it", () => {
  for (const { range, wallet, addresses } of cases) {
    const { publicKey, chainCode, ...rest } = readWallet("deposits", wallet).depositKey ?? assert.fail(range);
    const printed = { ...rest, public_key: bytesToHex(publicKey), chain_code: bytesToHex(chainCode) };
    for (const [index, address] of Object.entries(addresses)) {
      assert.equal(depositAddress(printed, Number(index)), address);
    }
    assert.throws(() => depositAddress({ ...printed, chain_code: "zz" }, rest.first), { field: "deposit_key" });
  }
});

test("deposit addresses are derived within the range only", () => {
  for (const { range, wallet: answer, addresses, outside } of cases) {
    const wallet = readWallet("deposits", answer);
    const { depositKey } = wallet;
    assert.ok(depositKey);
    const { parent_path: parentPath, first, last, suffix = [] } = childrenOf(answer) ?? assert.fail(range);
    assert.deepEqual(parseChildRange(range), { parentPath, first, last, suffix });
    assert.equal(["m", ...childPath(parseChildRange(range), 7)].join("/"), range.replace(/\*|\d+-\d+/, "7"));
    for (const [index, address] of Object.entries(addresses)) {
      assert.equal(depositAddress(depositKey, Number(index)), address);
      assert.equal(selectWallet(wallet, `deposits/${index}`).address, address);
      assert.equal(selectWallet(wallet, `deposits/to/${index}`).address, wallet.address);
    }
    for (const index of [...outside, -1, 7.5, Number.NaN]) {
      assert.throws(() => depositAddress(depositKey, index), { field: "child" });
    }
  }
});

test("a signature verifies under the sending child's key only", () => {
  for (const { wallet, sweep_from_7: sweep } of cases) {
    if (!sweep) continue;
    const assemble = (selector: string) =>
      plan(selectWallet(readWallet("deposits", wallet), selector), hexToBytes(sweep.raw_tx))(
        [hexToBytes(sweep.signature)],
        hexToBytes(sweep.signed_tx),
      );
    assert.equal(bytesToHex(assemble("deposits/7")), sweep.signed_tx);
    for (const other of ["deposits", "deposits/8", "deposits/to/7"]) assert.throws(() => assemble(other));
  }
});

test("an address beyond the watched range is not handed out, but can sign", async () => {
  const [{ wallet, addresses }] = cases as [Case];
  const pins = {
    format: 1,
    cluster_id: "c-01",
    threshold: 2,
    nodes: ["01".repeat(32), "02".repeat(32)],
    wallets: { deposits: { ...wallet, ...wallet.key } },
    watcher_keys: [],
  };
  let lastWatched: number | undefined;
  const client = new Client({
    url: "http://127.0.0.1:1",
    initiator: "backend",
    key: await localKey("11".repeat(32)),
    pins,
    fetch: async () => Response.json({ ...wallet, last_watched_index: lastWatched }),
  });

  assert.equal((await client.wallet("deposits/7")).address, addresses[7]);
  lastWatched = 6;
  await assert.rejects(client.wallet("deposits/7"), { field: "child", message: /watch\.lookahead/ });
  assert.equal((await client[WALLETS].pinned("deposits/7")).address, addresses[7]);
  lastWatched = 7;
  assert.equal((await client.wallet("deposits/7")).address, addresses[7]);
});

test("a pin covers the key, the chain, the path and the range", () => {
  for (const { wallet, addresses } of cases) {
    const { key } = wallet;
    const field = wallet.children ? "children" : "suffixed_children";
    const children = wallet[field] ?? assert.fail(field);
    const pin = { ...wallet, ...key };
    const read = (changes: Partial<WalletAnswer> = {}) => readWallet("deposits", { ...wallet, ...changes }, pin);
    assert.equal(selectWallet(read(), "deposits/7").address, addresses[7]);
    for (const changes of [
      { chain: `${wallet.chain}0` },
      { key_id: "00".repeat(32) },
      { path: [...wallet.path, 0] },
      // The pinned values are repeated where they are not used.
      { path: [...wallet.path, 0], key: { ...wallet, ...key } },
      { chain: `${wallet.chain}0`, key: { ...wallet, ...key } },
      { key: { ...key, chain_code: "00".repeat(32) } },
      { [field]: { ...children, parent_path: [...children.parent_path, 9] } },
      { [field]: { ...children, suffix: [...(children.suffix ?? []), 0] } },
      { children, suffixed_children: { ...children, suffix: [9] } },
    ]) {
      assert.throws(() => read(changes), { code: "wrong_key", message: /quorate wallet pins/ });
    }
    assert.throws(() => read({ key: { ...key, root_chain_code: "00".repeat(32) } }), { name: "StopError" });

    assert.deepEqual(read({ [field]: { ...children, first: 0, last: 2 ** 31 - 1 } }).depositKey, read().depositKey);
    assert.throws(() => selectWallet(read({ [field]: { ...children, last: 6 } }), "deposits/7"), { field: "child" });
    assert.equal(readWallet("deposits", wallet, { ...pin, [field]: null }).depositKey, undefined);
  }
});

test("the coordinator cannot drop a pinned suffix", () => {
  for (const { wallet } of cases) {
    const { suffixed_children: pinned, ...rest } = wallet;
    if (!pinned) continue;
    const children = { parent_path: pinned.parent_path, first: pinned.first, last: pinned.last };
    for (const changes of [{ children }, { suffixed_children: children }]) {
      const read = () => readWallet("deposits", { ...rest, ...changes }, { ...wallet, ...wallet.key });
      assert.throws(read, { code: "wrong_key", message: /its pin in children/ });
    }
  }
});
