import { type AddressFormat, type AddressOptions, encodeAddress } from "./addresses.js";
import { checkSecret, copyHeaders, copyItems, defaultIdempotencyKey, ensure, serverUrl } from "./arguments.js";
import { WorkerConnection } from "./connection.js";
import { messageOf, WalletError } from "./error.js";
import type { Command } from "./messages.js";
import { unlessLate } from "./timeout.js";
import type {
  Guardians,
  Item,
  KeyOptions,
  KeyType,
  LoginHeaders,
  PendingRecovery,
  RecoveryRequest,
  Signature,
  SignOptions,
  WalletInfo,
  WalletOptions,
} from "./types.js";

const LOGIN_WAIT_MS = 3_000;
const CREDENTIALS = [undefined, "include", "omit", "same-origin"];

/**
 * A device's half of one wallet. Its share stays in a worker and in the encrypted store. Calls take turns, also across
 * tabs, and reject with a `WalletError`. After an error or a reload, repeat the same call.
 */
export class Wallet {
  static {
    // Vue wraps untagged objects in a proxy, through which private fields cannot be read.
    Object.defineProperty(Wallet.prototype, Symbol.toStringTag, { value: "Wallet" });
  }

  readonly #connection: WorkerConnection;
  readonly #headers: WalletOptions["headers"];
  /** Unfinished calls. One that waits for its login is not yet in the worker's queue. */
  readonly #started = new Set<Promise<unknown>>();
  #closing: Promise<void> | undefined;

  private constructor(connection: WorkerConnection, headers: WalletOptions["headers"]) {
    this.#connection = connection;
    this.#headers = headers;
  }

  /** Starts the worker. The store may be empty; `info` tells. */
  static async open(options: WalletOptions): Promise<Wallet> {
    const { name, url, serverKey, headers, credentials, secret, copySecret, store } = options;
    ensure(
      [name, serverKey, store ?? ""].every((it) => typeof it === "string"),
      "invalid name, serverKey or store; pass strings",
    );
    ensure(CREDENTIALS.includes(credentials), "invalid credentials; pass include, omit or same-origin");
    if (secret !== undefined) checkSecret("secret", secret);
    if (copySecret !== undefined) checkSecret("copySecret", copySecret);

    const settings = { name, url: serverUrl(url), serverKey, credentials, secret, copySecret, store };
    return new Wallet(await WorkerConnection.open({ kind: "openDevice", settings }, options), headers);
  }

  /** Describes the wallet on this device. There is none before its creation, or after the browser has evicted it. */
  info(): Promise<WalletInfo | undefined> {
    return withPersistence(this.#start(() => this.#read("info")));
  }

  /** Generates the wallet. It has no address until a rehearsal is confirmed. `exitKey` is in hexadecimal. */
  create(keyType: KeyType, guardians: Guardians, { exitKey }: { exitKey?: string } = {}): Promise<WalletInfo> {
    requestPersistence();
    return withPersistence(this.#remote({ create: { keyType, guardians, exitKey } }));
  }

  /** Returns a challenge for `GuardianKey.rehearse`, and the same one until it is confirmed. */
  rehearse(): Promise<string> {
    return this.#remote("rehearse");
  }

  /** Ends the rehearsal if the threshold of guardians, and at least `required`, have answered. Returns their DIDs. */
  confirmRehearsal(answers: readonly string[], { required = 0 }: { required?: number } = {}): Promise<string[]> {
    return this.#local({ confirmRehearsal: { answers, required } });
  }

  /** Returns a public key. That of a Taproot wallet is the internal key. */
  publicKey({ path = "m" }: KeyOptions = {}): Promise<Uint8Array> {
    return this.#start(() => this.#read({ publicKey: { path } }));
  }

  /** Returns a BIP 341 output key. */
  taprootOutputKey({ path = "m", merkleRoot }: Pick<Item, "path" | "merkleRoot"> = {}): Promise<Uint8Array> {
    return this.#start(() => this.#read({ taprootOutputKey: { path, merkleRoot } }));
  }

  address(format: AddressFormat, options: AddressOptions = {}): Promise<string> {
    return this.#start(async () => {
      const [info, { path = "m" }] = [await this.#read<WalletInfo | undefined>("info"), options];
      if (!info) throw new WalletError("notFound", "this device has no wallet; create or recover it");
      const command = info.keyType === "taproot" ? "taprootOutputKey" : "publicKey";
      return encodeAddress(info.keyType, await this.#read({ [command]: { path } }), format, options);
    });
  }

  /** Connects, and prepares up to 16 ECDSA signatures, so that `sign` takes one request. They last about two minutes. */
  prepare(count = 1): Promise<void> {
    return this.#remote({ prepare: { count } });
  }

  /**
   * Signs 1 to 16 items, all or none, and verifies the signatures. After an error, retry only with the same items and
   * options. Store the signatures before you broadcast them.
   */
  async sign<const T extends readonly Item[]>(
    items: T,
    options: SignOptions = {},
  ): Promise<{ [I in keyof T]: Signature }> {
    const context = options.context ?? new Uint8Array();
    const copies = copyItems(items, context);
    const idempotencyKey = options.idempotencyKey ?? defaultIdempotencyKey(copies);
    return this.#remote({ sign: { idempotencyKey, items: copies, context } });
  }

  /**
   * Completes an interrupted refresh, and replaces a share whose backup a cancelled recovery has released. Call it at
   * every start and after a veto, and show a pending recovery to the user.
   */
  sync(): Promise<PendingRecovery | undefined> {
    return this.#remote("sync", { needsLogin: false });
  }

  /** Replaces both shares, and keeps the addresses. Other stores need `copySecret` to sign again, but can still veto. */
  refresh(): Promise<WalletInfo> {
    return withPersistence(this.#remote("refresh"));
  }

  /**
   * Refreshes the shares, and has the server keep a copy of this one under `copySecret`. A copy under an earlier secret
   * stops working, and so do the stores that have only that secret. It needs a confirmed rehearsal.
   */
  enableCopy(): Promise<WalletInfo> {
    return withPersistence(this.#remote("enableCopy"));
  }

  /** Refreshes the shares without a copy. Every other store stops signing. */
  disableCopy(): Promise<WalletInfo> {
    return withPersistence(this.#remote("disableCopy"));
  }

  /** Opens the server's copy with `copySecret`, into an empty store or over a stale share. Other stores keep working. */
  importCopy(): Promise<WalletInfo> {
    requestPersistence();
    return withPersistence(this.#remote("importCopy"));
  }

  /** Returns the exit kit in base64url, if this device created the wallet with an exit key. */
  exitKit(): Promise<string | undefined> {
    return this.#start(() => this.#read("exitKit"));
  }

  /** Allows signing again after the server failed a check. Call it only on a person's decision. */
  unblock(): Promise<void> {
    return this.#local("unblock");
  }

  /**
   * Requests a recovery on a new device, or a change of guardians on the current one. Take neither argument from the
   * server. Store the result until the last step has succeeded.
   */
  requestRecovery(card: string, next: Guardians): Promise<RecoveryRequest> {
    requestPersistence();
    return this.#remote({ requestRecovery: { card, next } });
  }

  /**
   * Starts the delay, and returns the Unix time of its end in milliseconds. A change of guardians needs approvals from
   * a threshold of the current ones and of the new ones. A recovery that keeps any current guardian gives
   * `wrongWallet` if it adds one or lowers the threshold, so that an outdated list brings back no removed guardian.
   */
  startRecovery(request: string, approvals: readonly string[]): Promise<number> {
    return this.#remote({ startRecovery: { request, approvals } });
  }

  /**
   * Cancels the pending recovery, also after its release. It needs no login, but without one it gives `loginRequired`
   * if nothing is pending, as when it is repeated. After any error, assume that the recovery is still pending.
   */
  vetoRecovery(): Promise<void> {
    return this.#remote("vetoRecovery", { needsLogin: false });
  }

  /** Returns the text for `GuardianKey.release`. The old device can veto until `restore` has succeeded. */
  releaseBackup(request: string): Promise<string> {
    return this.#remote({ releaseBackup: { request } });
  }

  /** Moves the wallet to this device. The old one stops working. */
  restore(request: string, parts: readonly string[]): Promise<WalletInfo> {
    return withPersistence(this.#remote({ restore: { request, parts } }));
  }

  /** Finishes a change of guardians after its delay. */
  changeGuardians(request: string): Promise<WalletInfo> {
    return withPersistence(this.#remote({ changeGuardians: { request } }));
  }

  /** Waits for earlier calls, then wipes the open channel and its prepared signatures. */
  disconnect(): Promise<void> {
    return this.#start(async () => {
      await Promise.allSettled(this.#started);
      await this.#connection.call({ kind: "disconnect" });
    });
  }

  /** Waits for earlier calls and their logins, then wipes the worker's secrets and stops it. The store stays. */
  close(): Promise<void> {
    this.#closing ??= Promise.allSettled(this.#started).then(() => this.#connection.close());
    return this.#closing;
  }

  async #start<T>(call: () => Promise<T>): Promise<T> {
    if (this.#closing) throw new WalletError("closed", "the wallet is closed; open it again");
    const result = call();
    this.#started.add(result);
    try {
      return await result;
    } finally {
      this.#started.delete(result);
    }
  }

  #run<T>(command: Command, headers?: Record<string, string>): Promise<T> {
    return this.#connection.call({ kind: "run", command, headers });
  }

  #read<T>(command: Command): Promise<T> {
    return this.#connection.call({ kind: "read", command });
  }

  #local<T>(command: Command): Promise<T> {
    return this.#start(() => this.#run(command));
  }

  #remote<T>(command: Command, { needsLogin = true } = {}): Promise<T> {
    return this.#start(async () => {
      if (needsLogin) return this.#run(command, await this.#login());

      // A veto must not wait for the login: whoever has started a recovery may also have broken it.
      const [login] = await Promise.allSettled([unlessLate(this.#login(), LOGIN_WAIT_MS)]);
      if (login.status === "fulfilled") return this.#run(command, login.value);
      return this.#run<T>(command).catch((error: WalletError) => {
        // The server knows only that the login is missing, and the failed login knows why.
        throw error.code === "loginRequired" && login.reason.code === "loginRequired" ? login.reason : error;
      });
    });
  }

  async #login(): Promise<Record<string, string>> {
    let headers: LoginHeaders | undefined;
    try {
      headers = await (typeof this.#headers === "function" ? this.#headers() : this.#headers);
    } catch (error) {
      throw new WalletError("loginRequired", `the login failed (${messageOf(error)}); log in again`, { cause: error });
    }
    return copyHeaders(headers);
  }
}

async function withPersistence<T extends WalletInfo | undefined>(call: Promise<T>): Promise<T> {
  const info = await call;
  if (!info || !globalThis.indexedDB) return info;
  return { ...info, isPersistent: (await navigator.storage?.persisted?.().catch(() => false)) ?? false };
}

/** Asks the browser not to evict the store. It may refuse, or wait for the user. */
function requestPersistence(): void {
  globalThis.navigator?.storage?.persist?.().catch(() => {});
}
