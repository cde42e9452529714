import { decrypt, deriveKey, encrypt, generateKey, VERSION } from "../cipher.js";
import { WalletError } from "../error.js";

export interface SealedSnapshot {
  /** `u8 1 | nonce 12 | AES-256-GCM ciphertext and tag`. The wallet's name is the associated data. */
  bytes: Uint8Array<ArrayBuffer>;
  /** The non-extractable key of a store without a secret. */
  key?: CryptoKey | undefined;
}

/** Durable storage for one snapshot. */
export interface Slot {
  /** Throws if this platform can never store a snapshot with such a key. Writes nothing. */
  probe?(key: CryptoKey | undefined): Promise<void>;
  read(): Promise<SealedSnapshot | undefined>;
  /** Returns false unless the slot still has what this handle last read or wrote. */
  swap(next: SealedSnapshot): Promise<boolean>;
  /** Keeps other handles out where the platform has locks. Safety rests on `swap` alone. */
  exclusively<T>(operation: () => Promise<T>): Promise<T>;
}

/** A snapshot that does not decrypt is never replaced: the user may still find its secret. */
export class EncryptedStore {
  #storedKey: CryptoKey | undefined;

  private constructor(
    private readonly slot: Slot,
    private readonly additionalData: BufferSource,
    private readonly derivedKey: CryptoKey | undefined,
  ) {}

  static async open(slot: Slot, name: string, secret: Uint8Array | undefined): Promise<EncryptedStore> {
    await slot.probe?.(secret ? undefined : await generateKey());
    const key = secret && (await deriveKey(secret, `quorate/wallet-store/v1/${name}`));
    return new EncryptedStore(slot, new TextEncoder().encode(name), key);
  }

  /** Returns another handle to this store. It needs its own slot, which remembers what it has read. */
  withSlot(slot: Slot): EncryptedStore {
    return new EncryptedStore(slot, this.additionalData, this.derivedKey);
  }

  async load(): Promise<Uint8Array | undefined> {
    const sealed = await this.slot.read();
    if (!sealed) return undefined;
    if (sealed.bytes[0] !== VERSION)
      throw new Error("the store is damaged or newer than this package; update the application");
    // With a secret, a stored key is ignored. Otherwise whoever can write the disk could substitute a wallet.
    if (!this.derivedKey) this.#storedKey = sealed.key;
    const key = this.derivedKey ?? this.#storedKey;
    if (!key) throw new WalletError("locked", "the wallet has a secret; open it with that");
    const snapshot = await decrypt(key, sealed.bytes, this.additionalData);
    if (snapshot) return snapshot;
    throw new WalletError(
      "locked",
      "the wallet does not decrypt; open it as it was created, or recover it in a new store",
    );
  }

  async save(snapshot: Uint8Array<ArrayBuffer>): Promise<boolean> {
    const key = this.derivedKey ?? this.#storedKey ?? (await generateKey());
    const bytes = await encrypt(key, snapshot, this.additionalData);
    return this.slot.swap({ bytes, key: this.derivedKey ? undefined : key });
  }
}
