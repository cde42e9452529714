export type KeyType = "ecdsa" | "ed25519" | "taproot";

/** A signature algorithm, with the hash function that it applies to a preimage. */
export type Scheme =
  "ecdsaKeccak256" | "ecdsaSha256" | "ecdsaDoubleSha256" | "ed25519" | "taprootKeyPath" | "taprootScriptPath";

/** An object of HTTP headers, or pairs such as those of a `Headers` object. */
export type LoginHeaders = Record<string, string> | Iterable<readonly [string, string]>;

/** The locations of the package's files, for a bundler or a policy with which the defaults fail. */
export interface WorkerOptions {
  /** Starts a new `Worker` that runs `quorate-wallet/worker`. The package stops it. */
  worker?: (() => { terminate(): unknown }) | undefined;
  /** The location of `quorate-wallet/wasm`. In Node, a `file:` URL. */
  wasmUrl?: string | URL | undefined;
}

export interface WalletOptions extends WorkerOptions {
  /** The wallet's name on the server: 1 to 64 characters from `a-z`, `0-9`, `-` and `_`. */
  name: string;
  /** The wallet server. It must use HTTPS, unless it is on this machine. */
  url: string;
  /** The server's identity key, in hexadecimal. Ship it with the application. */
  serverKey: string;
  /**
   * The account's login. A function is asked before each call that uses the server. It must not await `close` or
   * `disconnect`, which wait for that call. Its error becomes the `cause` of a `loginRequired`.
   */
  headers?: LoginHeaders | (() => LoginHeaders | Promise<LoginHeaders>);
  /** As in `fetch`. Pass `include` to send a browser's cookies to a server on another origin. */
  credentials?: "include" | "omit" | "same-origin" | undefined;
  /**
   * 32 random bytes that encrypt the store, such as those of `passkeySecret`. Node requires them. Without them, a
   * browser uses a non-extractable key, which does not protect a copy of its profile.
   */
  secret?: Uint8Array | undefined;
  /**
   * 32 random bytes that encrypt the server's copy of this device's share, such as those of `passkeyCopySecret`. Never
   * a password: with the server, they give the key. They are not stored.
   */
  copySecret?: Uint8Array | undefined;
  /** In a browser, the name of the IndexedDB database; `quorate-wallet` by default. Node requires a folder. */
  store?: string;
}

/** A guardian's public keys. The user must have `did` directly from the guardian. */
export interface Guardian {
  did: string;
  contact: string;
}

/** Up to 16 guardians, of which `threshold` can recover a wallet. */
export interface Guardians {
  threshold: number;
  members: readonly Guardian[];
}

/** A wallet's card as a guardian keeps it, with the list of guardians that its rehearsal has verified. */
export interface GuardianCard {
  card: string;
  guardians: Guardians;
  /** The guardian's name for the wallet's owner. */
  owner?: string | undefined;
}

/** Everything that a guardian must keep. */
export interface GuardianData {
  /** The 32 bytes of `GuardianKey.open`. */
  seed: Uint8Array;
  cards: readonly GuardianCard[];
}

export interface WalletInfo {
  keyType: KeyType;
  /** Rises with each refresh, recovery and change of guardians. */
  epoch: number;
  /** Identifies the wallet in a recovery. The user gives it directly to each guardian. */
  card: string;
  guardians: Guardians;
  /** True from the first confirmed rehearsal, or a recovery. Before, there is no address and no signature. */
  isRecoverable: boolean;
  /**
   * True from a recovery that was cancelled after its release until the next change of guardians. Its requester may
   * have the guardians' parts, and with them and the server, the key.
   */
  shouldChangeGuardians?: boolean;
  /** True if the server keeps a copy of this share, which `importCopy` can fetch. */
  hasCopy?: boolean;
  /**
   * True if a call gave `staleShare` because another device has changed the guardians. Ask the owner whether they did
   * that, then call `importCopy`.
   */
  hasNewGuardians?: boolean;
  /** In a browser, whether it has granted persistent storage. If false, it may delete the share without asking. */
  isPersistent?: boolean;
}

export interface PendingRecovery {
  /** The server's Unix time from which the recovery can finish. */
  readyAtMs: number;
  /** False for a change of guardians. */
  replacesDevice: boolean;
}

export interface RecoveryRequest {
  /** May reach the guardians by any route. */
  request: string;
  /** The user tells it to each guardian, in person or by phone. */
  code: string;
}

export interface KeyOptions {
  /** A non-hardened derivation path; `m` by default. */
  path?: string | undefined;
}

export interface Item extends KeyOptions {
  scheme: Scheme;
  /** The message before it is hashed. The server reads it. */
  preimage: Uint8Array;
  /** For `taprootKeyPath`, the root of the script tree. */
  merkleRoot?: Uint8Array | undefined;
}

export interface SignOptions {
  /** Names one payment, in 1 to 64 bytes. The server charges it once. By default, a hash of the items. */
  idempotencyKey?: string;
  /** Data that the server needs to decide, such as the transaction behind a Bitcoin preimage. */
  context?: Uint8Array;
}

export interface Signature {
  /** 64 bytes; `r || s` for ECDSA. */
  bytes: Uint8Array;
  /** For ECDSA. */
  recoveryId?: number;
}
