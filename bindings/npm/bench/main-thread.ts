// The browser's own long-task reports start at 50 ms, so the tasks come from a trace.

import type { Page } from "playwright-core";

interface TraceEvent {
  name: string;
  pid: number;
  tid: number;
  /** In microseconds. */
  dur?: number;
}

/** Returns the duration of the longest task on a page's main thread during `action`. */
export async function longestTaskMs(page: Page, action: () => Promise<unknown>): Promise<number> {
  const browser = page.context().browser();
  if (!browser) throw new Error("the profile has no browser; update Playwright");
  await browser.startTracing(page, { categories: ["disabled-by-default-devtools.timeline"] });
  // Identifies the page's thread in the trace.
  await page.evaluate(() => console.timeStamp());
  await action();
  const events: TraceEvent[] = JSON.parse(String(await browser.stopTracing())).traceEvents;
  const threadOf = ({ pid, tid }: TraceEvent): string => `${pid}/${tid}`;
  const marker = events.find((it) => it.name === "TimeStamp");
  const tasks = events.filter((it) => it.name === "RunTask" && marker && threadOf(it) === threadOf(marker));
  if (tasks.length === 0) throw new Error("the trace has no task of the page; check its categories");
  return tasks.reduce((longest, it) => Math.max(longest, it.dur ?? 0), 0) / 1e3;
}
