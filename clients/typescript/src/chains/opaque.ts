// Opaque messages: bytes for any other chain or purpose, which the nodes sign without decoding them.

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, concatBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { startsWith } from "../codec.js";
import { ensure } from "../errors.js";
import { checkEcdsa, checkEd25519, only } from "../signatures.js";
import type { Chain } from "./chain.js";

const PREFIX = utf8ToBytes("\0quorate/opaque/v1\0");
const MAX_MESSAGE = 32 * 1024;
const KEY_LENGTHS = new Map(Object.entries({ ecdsa: 33, ed25519: 32 }));

export const opaque: Chain = {
  address({ chain, scheme, publicKey }) {
    ensure(chain === `opaque:${scheme}` && publicKey.length === KEY_LENGTHS.get(scheme), `${chain} takes other keys`);
    return `opaque_${bytesToHex(publicKey)}`;
  },

  message: (message) => concatBytes(PREFIX, message),

  conflictKeys: () => [],

  plan({ scheme, publicKey }, raw) {
    ensure(startsWith(raw, PREFIX), "it is not an opaque message; use signOpaque");
    const message = raw.subarray(PREFIX.length);
    const { length } = message;
    ensure(length >= 1 && length <= MAX_MESSAGE, `the message has ${length} bytes; send 1 to ${MAX_MESSAGE}`);
    ensure(
      scheme !== "ecdsa" || length !== 32,
      "an ECDSA message of 32 bytes may be a hash; send the bytes before hashing",
    );

    return (signatures) => {
      const signature = only(signatures);
      if (scheme === "ecdsa") checkEcdsa(publicKey, sha256(message), signature);
      else checkEd25519(publicKey, message, signature);
      return signature.slice(0, 64);
    };
  },
};
