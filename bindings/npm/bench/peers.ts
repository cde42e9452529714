import { readFileSync } from "node:fs";
import type { PeerComparison } from "./report.js";
import { median, RUNS } from "./runs.js";

/** Times two calls that each run both parties. They take turns, so that both meet the same load. */
function compare(name: string, runs: number, calls: (() => unknown)[]): PeerComparison {
  const rounds = Array.from({ length: runs }, () =>
    calls.map((call) => {
      const started = performance.now();
      call();
      return (performance.now() - started) / 2;
    }),
  );
  const [quorateMs = 0, dkls23Ms = 0] = calls.map((_, index) => median(rounds.map((round) => round[index] ?? 0)));
  return { name, quorateMs, dkls23Ms };
}

export async function comparePeers(): Promise<PeerComparison[]> {
  const { initSync, QuorateKey, DklsKey } = await import(new URL("../peers/wasm_peers.js", import.meta.url).href);
  initSync({ module: readFileSync("build/peers/wasm_peers_bg.wasm") });
  const contestants: { generate(): { sign(): void } }[] = [QuorateKey, DklsKey];

  // dkls23 takes seconds for a key, so each is timed once. Only Quorate's time is short enough to need a warm-up.
  QuorateKey.generate();
  const keys: { sign(): void }[] = [];
  const generators = contestants.map((it) => () => keys.push(it.generate()));
  const generation = compare("Key generation with pair setup", 1, generators);

  const signers = keys.map((it) => () => it.sign());
  return [compare("ECDSA signature", RUNS, signers), generation];
}
