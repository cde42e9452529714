import { concatBytes } from "@noble/hashes/utils.js";
import { base64urlnopad } from "@scure/base";
import { checkSecret, ensure } from "./arguments.js";
import { decrypt, deriveKey, encrypt, VERSION } from "./cipher.js";
import { WalletError } from "./error.js";
import type { GuardianCard, GuardianData } from "./types.js";

const PURPOSE = "quorate/guardian-data/v1";
const SEED_LENGTH = 32;
const MAX_CARDS_LENGTH = 512 * 1024;
const MAX_TEXT_LENGTH = 1024 * 1024;

function keyOf(secret: Uint8Array): Promise<CryptoKey> {
  checkSecret("secret", secret);
  return deriveKey(new Uint8Array(secret), PURPOSE);
}

function isCard(it: GuardianCard | undefined): boolean {
  return typeof it?.card === "string" && Array.isArray(it.guardians?.members);
}

function decodeText(text: string): Uint8Array<ArrayBuffer> {
  const message = "the guardian's data is damaged or newer than this package; pass the text as it was returned";
  ensure(typeof text === "string" && text.length <= MAX_TEXT_LENGTH, message);
  let bytes: Uint8Array;
  try {
    bytes = base64urlnopad.decode(text.replace(/\s/g, ""));
  } catch {
    throw new WalletError("invalidArgument", message);
  }
  ensure(bytes[0] === VERSION, message);
  return new Uint8Array(bytes);
}

/**
 * Encrypts a guardian's seed and cards to a base64url text, which the application can store anywhere. `secret` is 32
 * random bytes, such as the `passkeySecret` of a sign-in with `passkeyExtensions("guardian")`.
 */
export async function encryptGuardianData(secret: Uint8Array, { seed, cards }: GuardianData): Promise<string> {
  checkSecret("seed", seed);
  ensure(Array.isArray(cards) && cards.every(isCard), "invalid cards; pass an array of { card, guardians }");
  const json = new TextEncoder().encode(JSON.stringify(cards));
  ensure(json.length <= MAX_CARDS_LENGTH, "the cards have more than 512 KiB; use another seed for further wallets");

  const plaintext = concatBytes(seed, json);
  try {
    return base64urlnopad.encode(await encrypt(await keyOf(secret), plaintext));
  } finally {
    plaintext.fill(0);
  }
}

/** Reverses `encryptGuardianData`. Throws `locked` for another secret or an altered text. */
export async function decryptGuardianData(secret: Uint8Array, text: string): Promise<GuardianData> {
  const plaintext = await decrypt(await keyOf(secret), decodeText(text));
  if (!plaintext) throw new WalletError("locked", "the guardian's data does not decrypt; use the secret that made it");
  try {
    const cards = JSON.parse(new TextDecoder().decode(plaintext.subarray(SEED_LENGTH)));
    return { seed: plaintext.slice(0, SEED_LENGTH), cards };
  } finally {
    plaintext.fill(0);
  }
}
