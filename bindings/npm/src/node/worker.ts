import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { parentPort } from "node:worker_threads";
import { WalletError } from "../error.js";
import { serve } from "../worker/serve.js";
import { httpClient } from "./http.js";
import { FileSlot } from "./slot.js";

const receive = serve({
  module: (url) => readFile(url ? new URL(url) : new URL("../../wasm/quorate_device_bg.wasm", import.meta.url)),
  http: ({ url }) => httpClient(url),
  slot({ store, secret, name }) {
    if (!store || !secret) {
      throw new WalletError("invalidArgument", "Node has no default store; pass a folder as store, and a secret");
    }
    return new FileSlot(resolve(store, name));
  },
  respond: (response) => parentPort?.postMessage(response),
});
parentPort?.on("message", receive);
