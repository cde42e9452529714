// Initiator keys, held in this process, in a KMS or in a device.

import { concatBytes, hexToBytes } from "@noble/hashes/utils.js";
import { base64urlnopad } from "@scure/base";
import { decoding, malformed, QuorateError, RetryError, words } from "./errors.js";
import { checkEd25519 } from "./signatures.js";

/** The prefix before the seed in the PKCS #8 form of an Ed25519 key (RFC 8410). */
const PKCS8 = "302e020100300506032b657004220420";

/** An Ed25519 signer. */
export interface InitiatorKey {
  /** The 32-byte public key, as listed in the policy. */
  readonly publicKey: Uint8Array;
  /**
   * Signs 32 bytes as an RFC 8032 message, not as an Ed25519ph digest.
   *
   * Callers wait indefinitely, so apply your own timeout. Throw a `FixError` if a retry cannot succeed; errors of other
   * libraries become a `RetryError`.
   */
  sign(message: Uint8Array): Promise<Uint8Array>;
}

/** Creates a non-extractable Web Crypto key from a 32-byte seed or the text of a key file. */
export async function localKey(seed: Uint8Array | string): Promise<InitiatorKey> {
  const isSeed = typeof seed === "string" ? /^\s*[0-9a-f]{64}\s*$/i.test(seed) : seed?.length === 32;
  if (!isSeed) throw malformed("key", "must be 32 bytes, or a string of 64 hexadecimal digits");
  const encoded = typeof seed === "string" ? hexToBytes(PKCS8 + seed.trim()) : concatBytes(hexToBytes(PKCS8), seed);
  const load = (extractable: boolean) => crypto.subtle.importKey("pkcs8", encoded, "Ed25519", extractable, ["sign"]);
  try {
    // This is the only way to get the public key from a private key in Web Crypto.
    const { x = "" } = await crypto.subtle.exportKey("jwk", await load(true));
    const key = await load(false);
    return {
      publicKey: base64urlnopad.decode(x),
      sign: async (message) => new Uint8Array(await crypto.subtle.sign("Ed25519", key, new Uint8Array(message))),
    };
  } finally {
    encoded.fill(0);
  }
}

/** An initiator's identity in one cluster. */
export interface Identity {
  /** The cluster's id. Every signature covers it, so it is never read from the service. */
  clusterId: string;
  /** The machine's or person's name in the policy. */
  initiator: string;
  key: InitiatorKey;
}

/** Signs and verifies the result, so that a misconfigured KMS is detected before the cluster refuses it. */
export async function signWith(key: InitiatorKey, message: Uint8Array): Promise<Uint8Array> {
  let signature: Uint8Array;
  try {
    signature = await key.sign(message.slice());
  } catch (cause) {
    if (cause instanceof QuorateError) throw cause;
    throw new RetryError("unavailable", `the initiator's key cannot sign now: ${words(cause)}`, { cause });
  }
  decoding(
    () => checkEd25519(key.publicKey, message, signature),
    () => malformed("key", "gave a signature that does not verify: it is by another key, or not plain Ed25519"),
  );
  return signature;
}
