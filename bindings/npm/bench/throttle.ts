// DevTools slows only a page's own thread. To slow its worker too, the browser's renderer processes are stopped for
// three of every four milliseconds.

import { isMainThread, Worker, workerData } from "node:worker_threads";
import type { BrowserContext } from "playwright-core";

function signal(processes: number[], name: NodeJS.Signals): void {
  for (const id of processes) {
    try {
      process.kill(id, name);
    } catch {
      // A spare renderer has ended.
      processes.splice(processes.indexOf(id), 1);
    }
  }
}

export async function slowDown<T>(profile: BrowserContext, action: () => Promise<T>): Promise<T> {
  const session = await profile.browser()?.newBrowserCDPSession();
  if (!session) throw new Error("the profile has no browser; update Playwright");
  const { processInfo } = await session.send("SystemInfo.getProcessInfo");
  const renderers = processInfo.filter((it) => it.type === "renderer").map((it) => it.id);
  const worker = new Worker(new URL(import.meta.url), { workerData: renderers });
  try {
    return await action();
  } finally {
    await worker.terminate();
    signal(renderers, "SIGCONT");
  }
}

const never = new Int32Array(new SharedArrayBuffer(4));
while (!isMainThread) {
  const started = performance.now();
  signal(workerData, "SIGCONT");
  Atomics.wait(never, 0, 0, 1);
  signal(workerData, "SIGSTOP");
  Atomics.wait(never, 0, 0, 3 * (performance.now() - started));
}
