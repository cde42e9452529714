import { messageOf } from "../error.js";
import { FetchClient } from "../worker/http.js";
import { serve } from "../worker/serve.js";
import { IndexedDbSlot } from "./slot.js";

const receive = serve({
  module: (url) => fetch(url ?? new URL("../../wasm/quorate_device_bg.wasm", import.meta.url)),
  http: ({ url, credentials }) => new FetchClient(url, credentials),
  slot: ({ store = "quorate-wallet", name }) => new IndexedDbSlot(store, name),
  respond: (response) => postMessage(response),
});
addEventListener("message", (event) => receive(event.data));
// A trap inside an asynchronous call would otherwise leave it pending, with its lock.
addEventListener("unhandledrejection", (event) => postMessage({ code: "closed", reason: messageOf(event.reason) }));
