import { Worker } from "node:worker_threads";
import { messageOf } from "../error.js";
import type { WorkerHandle, WorkerResponse } from "../messages.js";
import type { WorkerOptions } from "../types.js";

export function spawn(receive: (response: WorkerResponse) => void, create: WorkerOptions["worker"]): WorkerHandle {
  // Some options of the main script, such as --input-type, would make the worker fail.
  const worker = create ? (create() as Worker) : new Worker(new URL("./worker.js", import.meta.url), { execArgv: [] });
  worker.on("message", receive);
  worker.on("error", (error) => receive({ code: "closed", reason: messageOf(error) }));
  worker.on("exit", (status) => receive({ code: "closed", reason: `exit status ${status}` }));
  return {
    post: (request) => worker.postMessage(request),
    setBusy: (isBusy) => (isBusy ? worker.ref() : worker.unref()),
    terminate: () => void worker.terminate(),
  };
}
