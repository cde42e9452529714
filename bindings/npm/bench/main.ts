// Prints the package's requests, bytes and times in Node and Chromium, and its speed beside dkls23. Needs Linux.
//
//   npm run bench [-- RUNS]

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
import { median, RUNS } from "./runs.js";
import { slowDown } from "./throttle.js";

interface Platform {
  open(): Promise<{ wallet: Device; elapsedMs?: number }>;
  roundTripMs: number;
}

interface Sample {
  requests: number;
  up: number;
  down: number;
  totalMs: number;
  /** Without the server's time and the added delay. */
  deviceMs: number;
}

async function measure({ open, roundTripMs }: Platform): Promise<Map<string, Sample[]>> {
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
  for (let run = 0; run < RUNS; run++) await time("Ed25519, open channel", sign("ed25519"));
  for (let run = 0; run < RUNS / 3; run++) {
    await device.wallet.close();
    device = await open();
    await time("ECDSA generation and backup", create("ecdsa"));
  }
  await confirm(device.wallet);
  for (let run = 0; run < RUNS; run++) {
    await device.wallet.disconnect();
    await time("ECDSA, new channel", sign("ecdsaKeccak256"));
    await time("ECDSA, open channel", sign("ecdsaKeccak256"));
    await device.wallet.prepare();
    await time("ECDSA, prepared", sign("ecdsaKeccak256"));
  }
  return samples;
}

const inNode = await measure({ open: async () => ({ wallet: await Wallet.open(newDevice()) }), roundTripMs: 0 });
// A private window would keep IndexedDB in memory.
const [profile, site] = [
  await chromium.launchPersistentContext(join(folder, "profile"), launchOptions),
  await servePage(),
];
const tab = new Tab(await profile.newPage(), site);
const open = (): Promise<Tab> => tab.open(newDevice());
// Tracing costs time, so it has runs of its own, with the wallet that `measure` leaves open.
const traceSigning = (): Promise<number> =>
  longestTaskMs(tab.page, async () => {
    for (let run = 0; run < RUNS; run++) {
      await tab.wallet.disconnect();
      await tab.wallet.sign([{ scheme: "ecdsaKeccak256", preimage: MESSAGE }], { idempotencyKey: crypto.randomUUID() });
    }
  });
const inChromium = await measure({ open, roundTripMs: 0 });
const taskMs = await traceSigning();
const slowed = await slowDown(profile, () => measure({ open, roundTripMs: 100 }));
const slowedTaskMs = await slowDown(profile, traceSigning);
await Promise.all([profile.close(), site.close()]);

console.log(
  "| Operation | Requests | kB up / down | Node, ms | Chromium, ms | Slowed, ms |\n|---|--:|--:|--:|--:|--:|",
);
for (const name of inNode.keys()) {
  const of = (field: keyof Sample, results = inNode): number => median(results.get(name)?.map((it) => it[field]) ?? []);
  const times = [inNode, inChromium, slowed].map(
    (it) => `${of("deviceMs", it).toFixed(1)} (${of("totalMs", it).toFixed(0)})`,
  );
  console.log(
    `| ${name} | ${of("requests")} | ${(of("up") / 1e3).toFixed(1)} / ${(of("down") / 1e3).toFixed(1)} | ${times.join(" | ")} |`,
  );
}
console.log(
  `\nLongest main-thread task in ${RUNS} ECDSA signatures on new channels: ${taskMs.toFixed(1)} ms; slowed, ${slowedTaskMs.toFixed(1)} ms.`,
);
console.log(
  `\nThe module has ${Math.round(gzipSync(readFileSync("wasm/quorate_device_bg.wasm")).length / 1e3)} kB gzipped.\n`,
);
await comparePeers();
