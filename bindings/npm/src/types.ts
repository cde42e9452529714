export type KeyType = "ecdsa" | "ed25519" | "taproot";

/** A signature algorithm, with the hash function that it applies to a preimage. */
export type Scheme =
  "ecdsaKeccak256" | "ecdsaSha256" | "ecdsaDoubleSha256" | "ed25519" | "taprootKeyPath" | "taprootScriptPath";

export interface WalletOptions {
  /** The wallet's name on the server: 1 to 64 characters from `a-z`, `0-9`, `-` and `_`. */
  name: string;
  /** The wallet server. It must use HTTPS, unless it is on this machine. */
  url: string;
  /** The server's identity key, in hexadecimal. Ship it with the application. */
  serverKey: string;
  /**
   * The account's login. A function is asked before each call that uses the server. It must not await `close` or
   * `disconnect`, which wait for that call.
   */
  headers?: Record<string, string> | (() => Record<string, string> | Promise<Record<string, string>>);
  /**
   * 32 random bytes that encrypt the store, such as those of `passkeySecret`. Node requires them. Without them, a
   * browser uses a non-extractable key, which does not protect a copy of its profile.
   */
  secret?: Uint8Array | undefined;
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

export interface WalletInfo {
  keyType: KeyType;
  /** Rises with each refresh, recovery and change of guardians. */
  epoch: number;
  /** Identifies the wallet in a recovery. The user gives it directly to each guardian. */
  card: string;
  guardians: Guardians;
  /** True from the first confirmed rehearsal, or a recovery. Before, there is no address and no signature. */
  isRecoverable: boolean;
}

export interface PendingRecovery {
  /** The server's Unix time from which a veto can be too late. */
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
