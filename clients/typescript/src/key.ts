// The key of an initiator, wherever it is kept: in this process, in a key service, in a device.

import { concatBytes, hexToBytes } from "@noble/hashes/utils.js";
import { base64urlnopad } from "@scure/base";
import { decoding, malformed, QuorateError, RetryError, words } from "./errors.js";
import { checkEd25519 } from "./signatures.js";

/** What stands before the seed in the PKCS #8 form of an Ed25519 key (RFC 8410). */
const PKCS8 = "302e020100300506032b657004220420";

/** An Ed25519 key that signs when asked. */
export interface InitiatorKey {
  /** The 32 bytes that the policy has. */
  readonly publicKey: Uint8Array;
  /**
   * Signs 32 bytes as a whole message by RFC 8032; they are no digest for Ed25519ph.
   *
   * Callers wait for as long as this takes, so give up by yourself. Throw a `FixError` where asking again is of no
   * use; errors of other libraries become a `RetryError`.
   */
  sign(message: Uint8Array): Promise<Uint8Array>;
}

/** A key from its 32 bytes or the text of its file. Web Crypto holds it, and does not give it out again. */
export async function localKey(seed: Uint8Array | string): Promise<InitiatorKey> {
  const isSeed = typeof seed === "string" ? /^\s*[0-9a-f]{64}\s*$/i.test(seed) : seed?.length === 32;
  if (!isSeed) throw malformed("key", "must be 32 bytes, or a string of 64 hexadecimal digits");
  const encoded = typeof seed === "string" ? hexToBytes(PKCS8 + seed.trim()) : concatBytes(hexToBytes(PKCS8), seed);
  const load = (extractable: boolean) => crypto.subtle.importKey("pkcs8", encoded, "Ed25519", extractable, ["sign"]);
  try {
    // Web Crypto has no other way from a private key to its public half.
    const { x = "" } = await crypto.subtle.exportKey("jwk", await load(true));
    const key = await load(false);
    return {
      publicKey: base64urlnopad.decode(x),
      sign: async (message) => new Uint8Array(await crypto.subtle.sign("Ed25519", key, message)),
    };
  } finally {
    encoded.fill(0);
  }
}

/** Who asks, and where. */
export interface Identity {
  /** The cluster's id. It is part of all that is signed, so it is never taken from the service. */
  clusterId: string;
  /** The machine's or person's name in the policy. */
  initiator: string;
  key: InitiatorKey;
}

/** A signature that verifies. A key service that is set up wrongly is found here, not as a stranger by the cluster. */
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
