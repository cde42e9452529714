/** The public data of a wallet's key. */
export interface WalletKey {
  /** For example `solana:devnet`. */
  readonly chain: string;
  /** `bip340`, `ecdsa` or `ed25519`. */
  readonly scheme: string;
  /** At the wallet's path: 32 bytes for Ed25519, 33 for secp256k1, before any taproot tweak. */
  readonly publicKey: Uint8Array;
  /** Not covered by the address: derive addresses only from a wallet with `childrenPinned`. */
  readonly chainCode: Uint8Array;
}

/**
 * Verifies signatures and puts them into the transaction. `claimed` is the service's signed transaction; only a late
 * blockhash is read from it.
 */
export type Assemble = (signatures: Uint8Array[], claimed: Uint8Array) => Uint8Array;

/** Chain-specific operations. Each function throws on input that it cannot parse. */
export interface Chain {
  address(key: WalletKey): string;
  /** Encodes a text message as a request payload. */
  message(text: Uint8Array): Uint8Array;
  /** The nonce or outputs that a transaction uses. The chain confirms at most one of two that share a key. */
  conflictKeys(raw: Uint8Array): string[];
  /** Parses enough of an unsigned transaction to verify its signatures. The nodes evaluate its effects. */
  plan(key: WalletKey, raw: Uint8Array): Assemble;
}
