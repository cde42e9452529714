// The messages between a page and its worker. No response has a share, a nonce or a key of the store.

import type { ErrorCode } from "./error.js";
import type { WalletOptions } from "./types.js";

export type DeviceSettings = Omit<WalletOptions, "headers">;

/** The name of a command of the WebAssembly module, or an object with that name and the arguments. */
export type Command = string | Record<string, object>;

export type WorkerRequest =
  | { kind: "openDevice"; settings: DeviceSettings }
  | { kind: "openGuardian"; seed: Uint8Array }
  | { kind: "run"; command: Command; headers?: Record<string, string> }
  | { kind: "disconnect" }
  | { kind: "close" };

export interface Failure {
  code: ErrorCode;
  reason: string;
}

/** Each request gets one response, in order. After the code `closed`, the worker must be stopped. */
export type WorkerResponse = { value: unknown } | Failure;

export interface WorkerHandle {
  post(request: WorkerRequest): void;
  /** An idle worker must not keep Node running. */
  setBusy?(isBusy: boolean): void;
  terminate(): void;
}
