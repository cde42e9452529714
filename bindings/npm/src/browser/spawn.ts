import { messageOf, WalletError } from "../error.js";
import type { WorkerHandle, WorkerResponse } from "../messages.js";

export function spawn(receive: (response: WorkerResponse) => void): WorkerHandle {
  if (!globalThis.navigator?.locks) {
    throw new WalletError("unsupported", "Web Locks are missing; use a current browser, and HTTPS or localhost");
  }
  try {
    // Bundlers recognise only this exact form.
    const worker = new Worker(new URL("./worker.js", import.meta.url), { type: "module" });
    worker.onmessage = (event) => receive(event.data);
    worker.onerror = (event) => receive({ code: "closed", reason: event.message ?? "its script did not load" });
    return { post: (request) => worker.postMessage(request), terminate: () => worker.terminate() };
  } catch (error) {
    throw new WalletError(
      "unsupported",
      `the worker did not start (${messageOf(error)}); serve it from the page's origin`,
    );
  }
}
