import { readFileSync } from "node:fs";
import { median, RUNS } from "./runs.js";

/** Times two calls that each run both parties. They take turns, so that both meet the same load. */
function compare(name: string, runs: number, calls: (() => unknown)[]): void {
  const rounds = Array.from({ length: runs }, () =>
    calls.map((call) => {
      const started = performance.now();
      call();
      return (performance.now() - started) / 2;
    }),
  );
  const [ours = 0, theirs = 0] = calls.map((_, index) => median(rounds.map((round) => round[index] ?? 0)));
  console.log(`| ${name} | ${ours.toFixed(1)} | ${theirs.toFixed(1)} | ${(theirs / ours).toFixed(1)} |`);
}

export async function comparePeers(): Promise<void> {
  const { initSync, QuorateKey, DklsKey } = await import(new URL("../peers/wasm_peers.js", import.meta.url).href);
  initSync({ module: readFileSync("build/peers/wasm_peers_bg.wasm") });
  const contestants: { generate(): { sign(): void } }[] = [QuorateKey, DklsKey];
  const keys = contestants.map((it) => it.generate());
  console.log("| Per party | Quorate, ms | dkls23, ms | Ratio |\n|---|--:|--:|--:|");
  compare(
    "ECDSA signature",
    RUNS,
    keys.map((it) => () => it.sign()),
  );
  compare(
    "Key generation with pair setup",
    Math.ceil(RUNS / 3),
    contestants.map((it) => () => it.generate()),
  );
}
