import initialize, { DeviceHandle, GuardianHandle, type InitInput } from "../../wasm/quorate_device.js";
import { messageOf, WalletError } from "../error.js";
import type { DeviceSettings, Failure, WorkerRequest, WorkerResponse } from "../messages.js";
import { HttpClient } from "./http.js";
import { EncryptedStore, type Slot } from "./store.js";

/** The server forgets an idle channel after two minutes. */
const IDLE_MS = 110_000;

export interface Platform {
  module(): Promise<InitInput>;
  slot(settings: DeviceSettings): Slot;
  respond(response: WorkerResponse): void;
}

interface OpenDevice {
  handle: DeviceHandle;
  http: HttpClient;
  slot: Slot;
}

async function openDevice(settings: DeviceSettings, slot: Slot): Promise<OpenDevice> {
  const http = new HttpClient(settings.url);
  const store = await EncryptedStore.open(slot, settings.name, settings.secret);
  const host = {
    sleep: (durationMs: number) => new Promise((resolve) => setTimeout(resolve, durationMs)),
    post: http.post.bind(http),
    load: store.load.bind(store),
    save: store.save.bind(store),
  };
  return { handle: new DeviceHandle(host, settings.name, settings.serverKey), http, slot };
}

/** The module throws a plain `Failure`. After any unknown exception, its state cannot be trusted. */
function failureOf(error: unknown): Failure {
  if (error instanceof WalletError) return { code: error.code, reason: error.message };
  return error instanceof Error ? { code: "closed", reason: messageOf(error) } : (error as Failure);
}

/** Returns the worker's message handler, which runs one request at a time. */
export function serve(platform: Platform): (request: WorkerRequest) => void {
  let device: OpenDevice | undefined;
  let guardian: GuardianHandle | undefined;
  let idleTimer: ReturnType<typeof setTimeout> | undefined;
  let queue = Promise.resolve();

  // Other commands must not keep a channel's secrets in memory, so only its own restart the timer.
  function restartIdleTimer(): void {
    clearTimeout(idleTimer);
    idleTimer = setTimeout(() => {
      queue = queue.then(() => device?.handle.disconnect());
    }, IDLE_MS);
  }

  async function answer(request: WorkerRequest): Promise<unknown> {
    switch (request.kind) {
      case "openDevice":
        await initialize({ module_or_path: platform.module() });
        device = await openDevice(request.settings, platform.slot(request.settings));
        return;
      case "openGuardian":
        await initialize({ module_or_path: platform.module() });
        guardian = new GuardianHandle(request.seed);
        request.seed.fill(0);
        return;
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
        (device?.handle ?? guardian)?.free();
        device = guardian = undefined;
        throw new WalletError("closed", "close() was called");
    }
  }

  return (request) => {
    queue = queue
      .then(() => answer(request))
      .then((value) => ({ value }), failureOf)
      .then(platform.respond);
  };
}
