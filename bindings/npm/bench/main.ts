// Prints the package's requests, bytes and times in Node and Chromium, and its speed beside dkls23. Needs Linux.
//
//   npm run bench [-- [RUNS] [--json]]

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { chromium } from "playwright-core";
import { type KeyType, type Scheme, Wallet } from "quorate-wallet";
import { launchOptions, servePage, Tab } from "../test/support/browser.js";
import { folder, intercept, newDevice } from "../test/support/server.js";
import { confirm, type Device, guardians, MESSAGE } from "../test/support/wallets.js";
import { longestTaskMs } from "./main-thread.js";
import { comparePeers } from "./peers.js";
import { printReport, type Report } from "./report.js";
import { IS_JSON, median, RUNS } from "./runs.js";
import { slowDown } from "./throttle.js";

/** The slowed browser takes about five times as long. */
const SLOWED_RUNS = Math.ceil(RUNS / 5);

interface Platform {
  open(): Promise<{ wallet: Device; elapsedMs?: number }>;
  roundTripMs: number;
  runs: number;
}

interface Sample {
  requests: number;
  up: number;
  down: number;
  totalMs: number;
  /** Without the server's time and the added delay. */
  deviceMs: number;
}

async function measure({ open, roundTripMs, runs }: Platform): Promise<Map<string, Sample[]>> {
  const samples = new Map<string, Sample[]>();
  let device = await open();
  async function time(name: string, call: () => Promise<unknown>): Promise<void> {
    const started = performance.now();
    const all = await intercept(call, () => roundTripMs && sleep(roundTripMs));
    const totalMs = device.elapsedMs ?? performance.now() - started;
    const sum = (value: (it: (typeof all)[number]) => number): number =>
      all.reduce((total, it) => total + value(it), 0);
    const [up, down] = [sum((it) => it.request.length), sum((it) => it.reply.length)];
    const sample = {
      requests: all.length,
      up,
      down,
      totalMs,
      deviceMs: totalMs - sum((it) => it.serverMs + roundTripMs),
    };
    samples.set(name, [...(samples.get(name) ?? []), sample]);
  }
  const sign = (scheme: Scheme) => () =>
    device.wallet.sign([{ scheme, preimage: MESSAGE }], { idempotencyKey: crypto.randomUUID() });
  const create = (keyType: KeyType) => () => device.wallet.create(keyType, guardians);

  await create("ed25519")();
  await confirm(device.wallet);
  await device.wallet.prepare();
  for (let run = 0; run < runs; run++) await time("Ed25519, open channel", sign("ed25519"));
  for (let run = 0; run < runs / 3; run++) {
    await device.wallet.close();
    device = await open();
    await time("ECDSA generation and backup", create("ecdsa"));
  }
  await confirm(device.wallet);
  for (let run = 0; run < runs; run++) {
    await device.wallet.disconnect();
    await time("ECDSA, new channel", sign("ecdsaKeccak256"));
    await time("ECDSA, open channel", sign("ecdsaKeccak256"));
    await device.wallet.prepare();
    await time("ECDSA, prepared", sign("ecdsaKeccak256"));
  }
  return samples;
}

const openInNode = async (): Promise<{ wallet: Device }> => ({ wallet: await Wallet.open(newDevice()) });
const inNode = await measure({ open: openInNode, roundTripMs: 0, runs: RUNS });
// A private window would keep IndexedDB in memory.
const [profile, site] = [
  await chromium.launchPersistentContext(join(folder, "profile"), launchOptions),
  await servePage(),
];
const tab = new Tab(await profile.newPage(), site);
const open = (): Promise<Tab> => tab.open(newDevice());
// Tracing costs time, so it has runs of its own, with the wallet that `measure` leaves open.
const traceSigning = (runs: number): Promise<number> =>
  longestTaskMs(tab.page, async () => {
    for (let run = 0; run < runs; run++) {
      await tab.wallet.disconnect();
      await tab.wallet.sign([{ scheme: "ecdsaKeccak256", preimage: MESSAGE }], { idempotencyKey: crypto.randomUUID() });
    }
  });
const inChromium = await measure({ open, roundTripMs: 0, runs: RUNS });
const taskMs = await traceSigning(RUNS);
const slowed = await slowDown(profile, () => measure({ open, roundTripMs: 100, runs: SLOWED_RUNS }));
const slowedTaskMs = await slowDown(profile, () => traceSigning(SLOWED_RUNS));
const chromiumVersion = profile.browser()?.version();
await Promise.all([profile.close(), site.close()]);

function operation(name: string): Report["operations"][number] {
  const of = (field: keyof Sample, results = inNode): number => median(results.get(name)?.map((it) => it[field]) ?? []);
  const times = (results: typeof inNode) => ({ deviceMs: of("deviceMs", results), totalMs: of("totalMs", results) });
  const traffic = { requests: of("requests"), upBytes: of("up"), downBytes: of("down") };
  return { name, ...traffic, node: times(inNode), chromium: times(inChromium), slowed: times(slowed) };
}

const wasm = readFileSync("wasm/quorate_device_bg.wasm");
const [producers] = WebAssembly.Module.customSections(new WebAssembly.Module(wasm), "producers");
const rustc = /rustc.(\d+\.\d+\.\d+)/s.exec(new TextDecoder().decode(producers))?.[1];
const report: Report = {
  versions: { node: process.versions.node, chromium: chromiumVersion, rustc },
  runs: RUNS,
  slowedRuns: SLOWED_RUNS,
  operations: [...inNode.keys()].map(operation),
  longestTaskMs: { chromium: taskMs, slowed: slowedTaskMs },
  moduleGzipBytes: gzipSync(wasm).length,
  peers: await comparePeers(),
};
if (IS_JSON) console.log(JSON.stringify(report, undefined, 2));
else printReport(report);
