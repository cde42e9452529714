// The encryption of stores and of guardians' data: `u8 1 | nonce 12 | AES-256-GCM ciphertext and tag`.

export const VERSION = 1;
const NONCE_LENGTH = 12;
const CIPHER = { name: "AES-GCM", length: 256 };
const USAGES: KeyUsage[] = ["encrypt", "decrypt"];

/** Derives a non-extractable key, and wipes `secret`. */
export async function deriveKey(secret: Uint8Array, purpose: string): Promise<CryptoKey> {
  const material = await crypto.subtle.importKey("raw", secret as BufferSource, "HKDF", false, ["deriveKey"]);
  secret.fill(0);
  const info = new TextEncoder().encode(purpose);
  return crypto.subtle.deriveKey(
    { name: "HKDF", hash: "SHA-256", salt: new Uint8Array(), info },
    material,
    CIPHER,
    false,
    USAGES,
  );
}

export function generateKey(): Promise<CryptoKey> {
  return crypto.subtle.generateKey(CIPHER, false, USAGES);
}

export async function encrypt(
  key: CryptoKey,
  plaintext: BufferSource,
  additionalData: BufferSource = new Uint8Array(),
): Promise<Uint8Array<ArrayBuffer>> {
  const iv = crypto.getRandomValues(new Uint8Array(NONCE_LENGTH));
  const ciphertext = await crypto.subtle.encrypt({ name: CIPHER.name, iv, additionalData }, key, plaintext);
  const bytes = new Uint8Array(1 + NONCE_LENGTH + ciphertext.byteLength);
  bytes.set([VERSION, ...iv]);
  bytes.set(new Uint8Array(ciphertext), 1 + NONCE_LENGTH);
  return bytes;
}

/** Returns `undefined` for another key or altered bytes. The caller checks the version. */
export async function decrypt(
  key: CryptoKey,
  bytes: Uint8Array<ArrayBuffer>,
  additionalData: BufferSource = new Uint8Array(),
): Promise<Uint8Array | undefined> {
  const [iv, ciphertext] = [bytes.subarray(1, 1 + NONCE_LENGTH), bytes.subarray(1 + NONCE_LENGTH)];
  try {
    return new Uint8Array(await crypto.subtle.decrypt({ name: CIPHER.name, iv, additionalData }, key, ciphertext));
  } catch {
    return undefined;
  }
}
