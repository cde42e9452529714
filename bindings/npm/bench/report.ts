export interface Times {
  /** Without the server's time and the added delay. */
  deviceMs: number;
  totalMs: number;
}

/** The time for one party. */
export interface PeerComparison {
  name: string;
  quorateMs: number;
  dkls23Ms: number;
}

/** The output of `--json`. Times are medians of wall-clock time. */
export interface Report {
  versions: Record<"node" | "chromium" | "rustc", string | undefined>;
  runs: number;
  slowedRuns: number;
  operations: {
    name: string;
    requests: number;
    upBytes: number;
    downBytes: number;
    node: Times;
    chromium: Times;
    slowed: Times;
  }[];
  /** On the page's main thread, during ECDSA signatures on new channels. */
  longestTaskMs: { chromium: number; slowed: number };
  moduleGzipBytes: number;
  peers: PeerComparison[];
}

function printRow(cells: (string | number)[]): void {
  console.log(`| ${cells.join(" | ")} |`);
}

export function printReport({ operations, longestTaskMs, moduleGzipBytes, peers }: Report): void {
  printRow(["Operation", "Requests", "kB up / down", "Node, ms", "Chromium, ms", "Slowed, ms"]);
  console.log("|---|--:|--:|--:|--:|--:|");
  for (const { name, requests, upBytes, downBytes, node, chromium, slowed } of operations) {
    const traffic = [upBytes, downBytes].map((it) => (it / 1e3).toFixed(1)).join(" / ");
    const times = [node, chromium, slowed].map((it) => `${it.deviceMs.toFixed(1)} (${it.totalMs.toFixed(0)})`);
    printRow([name, requests, traffic, ...times]);
  }

  const [task, slowedTask] = [longestTaskMs.chromium.toFixed(1), longestTaskMs.slowed.toFixed(1)];
  console.log(`\nLongest main-thread task in ECDSA signatures on new channels: ${task} ms; slowed, ${slowedTask} ms.`);
  console.log(`\nThe module has ${Math.round(moduleGzipBytes / 1e3)} kB gzipped.\n`);

  printRow(["Per party", "Quorate, ms", "dkls23, ms", "Ratio"]);
  console.log("|---|--:|--:|--:|");
  for (const { name, quorateMs, dkls23Ms } of peers) {
    printRow([name, ...[quorateMs, dkls23Ms, dkls23Ms / quorateMs].map((it) => it.toFixed(1))]);
  }
}
