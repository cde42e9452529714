/** The public side of a wallet's key. */
export interface WalletKey {
  /** For example `solana:devnet`. */
  readonly chain: string;
  /** `bip340`, `ecdsa` or `ed25519`. */
  readonly scheme: string;
  /** At the wallet's path: 32 bytes for Ed25519, 33 for secp256k1, before any taproot tweak. */
  readonly publicKey: Uint8Array;
  /** No address vouches for it: derive addresses only from a wallet with `childrenPinned`. */
  readonly chainCode: Uint8Array;
}

/**
 * Verifies signatures and puts them into the transaction. `claimed` is the service's signed transaction, of which
 * nothing is taken but a blockhash that was left open.
 */
export type Assemble = (signatures: Uint8Array[], claimed: Uint8Array) => Uint8Array;

/** What differs between chains. Each function throws on what it cannot read. */
export interface Chain {
  address(key: WalletKey): string;
  /** A text as a request holds it. */
  message(text: Uint8Array): Uint8Array;
  /** The nonce or outputs that a transaction uses. The chain confirms at most one of two that share a key. */
  conflictKeys(raw: Uint8Array): string[];
  /** Reads as much of an unsigned transaction as verifying takes. What it does is for the nodes to judge. */
  plan(key: WalletKey, raw: Uint8Array): Assemble;
}
