import initialize, { DeviceHandle, GuardianHandle, type InitInput } from "../../wasm/quorate_device.js";
import { messageOf, WalletError } from "../error.js";
import type { DeviceSettings, Failure, NumberedRequest, WorkerRequest, WorkerResponse } from "../messages.js";
import { unlessLate } from "../timeout.js";
import type { HttpClient } from "./http.js";
import { EncryptedStore, type Slot } from "./store.js";

/** The server forgets an idle channel after two minutes. */
const IDLE_MS = 110_000;
/** A read waits this long for earlier calls, which a stalled server can hold up. */
const READ_WAIT_MS = 1_000;
/** The module `(module (type (func (param v128))))`. */
const SIMD_PROBE = Uint8Array.of(0, 97, 115, 109, 1, 0, 0, 0, 1, 5, 1, 96, 1, 123, 0);

export interface Platform {
  module(url: string | undefined): Promise<InitInput>;
  http(settings: DeviceSettings): HttpClient;
  slot(settings: DeviceSettings): Slot;
  respond(response: WorkerResponse): void;
}

interface OpenDevice {
  handle: DeviceHandle;
  /** Never writes, so it needs no lock and cannot disturb a running call. */
  reader: DeviceHandle;
  http: HttpClient;
  slot: Slot;
}

async function loadModule(url: string | undefined, platform: Platform): Promise<void> {
  if (!WebAssembly.validate(SIMD_PROBE)) {
    throw new WalletError("unsupported", "WebAssembly SIMD is missing; update the browser, or use a newer device");
  }
  await initialize({ module_or_path: platform.module(url) });
}

async function openDevice(settings: DeviceSettings, http: HttpClient, platform: Platform): Promise<OpenDevice> {
  const slot = platform.slot(settings);
  const store = await EncryptedStore.open(slot, settings.name, settings.secret);
  const host = {
    sleep: (durationMs: number) => new Promise((resolve) => setTimeout(resolve, durationMs)),
    post: http.post.bind(http),
    load: store.load.bind(store),
    save: store.save.bind(store),
  };
  const handle = new DeviceHandle(host, settings.name, settings.serverKey, settings.copySecret);
  settings.copySecret?.fill(0);

  // A read's only write is the removal of a replaced share, which the next other call repeats.
  const view = store.withSlot(platform.slot(settings));
  const readerHost = { ...host, load: view.load.bind(view), save: async () => true };
  return { handle, reader: new DeviceHandle(readerHost, settings.name, settings.serverKey), http, slot };
}

/** The module throws a plain `Failure`. After any unknown exception, its state cannot be trusted. */
function failureOf(error: unknown): Failure {
  if (error instanceof WalletError) return { code: error.code, reason: error.message };
  return error instanceof Error ? { code: "closed", reason: messageOf(error) } : (error as Failure);
}

/** Returns the worker's message handler, which runs one read and one other request at a time. */
export function serve(platform: Platform): (request: NumberedRequest) => void {
  let device: OpenDevice | undefined;
  let guardian: GuardianHandle | undefined;
  let idleTimer: ReturnType<typeof setTimeout> | undefined;
  let queue = Promise.resolve();
  let reads = Promise.resolve();

  // Other commands must not keep a channel's secrets in memory, so only its own restart the timer.
  function restartIdleTimer(): void {
    clearTimeout(idleTimer);
    idleTimer = setTimeout(() => {
      queue = queue.then(() => device?.handle.disconnect());
    }, IDLE_MS);
  }

  async function answer(request: WorkerRequest): Promise<unknown> {
    switch (request.kind) {
      case "openDevice": {
        // In Node, the module's loader loads undici, which would change the choice of the client.
        const http = platform.http(request.settings);
        await loadModule(request.moduleUrl, platform);
        device = await openDevice(request.settings, http, platform);
        return;
      }
      case "openGuardian":
        await loadModule(request.moduleUrl, platform);
        guardian = new GuardianHandle(request.seed);
        request.seed.fill(0);
        return;
      case "read":
        return device?.reader.run(request.command);
      case "run": {
        const { command, headers = {} } = request;
        if (!device) return guardian?.run(command);
        const { handle, http, slot } = device;
        http.headers = headers;
        if (typeof command === "object" && (command.sign || command.prepare)) restartIdleTimer();
        return slot.exclusively(() => handle.run(command));
      }
      case "disconnect":
        return device?.handle.disconnect();
      case "close":
        for (const handle of [device?.handle, device?.reader, guardian]) handle?.free();
        device = guardian = undefined;
        throw new WalletError("closed", "close() was called");
    }
  }

  return (request) => {
    const isRead = request.kind === "read";
    const turn = isRead ? Promise.all([reads, unlessLate(queue, READ_WAIT_MS)]) : queue;
    const answered = turn
      .then(() => answer(request))
      .then((value) => ({ value }), failureOf)
      .then((outcome) => platform.respond({ ...outcome, id: request.id }));
    if (isRead) reads = answered;
    else queue = answered;
  };
}
