// SSH signatures, as in OpenSSH's PROTOCOL.sshsig and PROTOCOL.u2f.

import { p256 } from "@noble/curves/nist.js";
import { bytesToNumberBE, concatBytes, equalBytes } from "@noble/curves/utils.js";
import { sha256, sha512 } from "@noble/hashes/sha2.js";
import { utf8ToBytes } from "@noble/hashes/utils.js";
import { base64 } from "@scure/base";
import { fields, Reader, utf8 } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { INVALID } from "../src/signatures.js";
import { verifyEd25519, verifyEd25519Strict } from "./ed25519.js";

const MAGIC = utf8ToBytes("SSHSIG");
const NAMESPACE = "quorate";
const MAX_ARMOURED = 4096;
/** The nodes accept only the line width that OpenSSH writes. */
const ARMOUR = /^-----BEGIN SSH SIGNATURE-----\n((?:\S{70}\n)*\S{1,70})\n-----END SSH SIGNATURE-----\n*$/;
const HASHES = new Map(Object.entries({ sha256, sha512 }));
const USER_PRESENT = 1;

/** Verifies a signature under an OpenSSH public key, and returns the display name of the key type. */
export async function verifySsh(enrolled: string, body: Uint8Array, armoured: string): Promise<string> {
  const encoded = armoured.length <= MAX_ARMOURED && ARMOUR.exec(armoured)?.[1];
  ensure(encoded, "malformed SSH signature");
  const envelope = new Reader(base64.decode(encoded.replaceAll("\n", "")));
  ensure(equalBytes(envelope.take(MAGIC.length), MAGIC) && envelope.number(4) === 1, INVALID);
  const publicKey = envelope.field();
  const [namespace, reserved, hashName] = [utf8(envelope.field()), utf8(envelope.field()), utf8(envelope.field())];
  const blob = new Reader(envelope.field());
  envelope.finish();
  const [, enrolledKey = ""] = enrolled.trim().split(/\s+/);
  ensure(equalBytes(publicKey, base64.decode(enrolledKey)), "it was not signed by the enrolled key");
  const hash = HASHES.get(hashName);
  ensure(namespace === NAMESPACE && reserved === "" && hash, INVALID);
  let message: Uint8Array = concatBytes(MAGIC, fields(namespace, reserved, hashName, hash(body)));

  const key = new Reader(publicKey);
  const algorithm = utf8(key.field());
  const [isEcdsa, isSecurityKey] = [algorithm.includes("ecdsa"), algorithm.startsWith("sk-")];
  if (isEcdsa) key.field(); // The curve name.
  const point = key.field();
  ensure(utf8(blob.field()) === algorithm, INVALID);
  const signature = blob.field();
  if (isSecurityKey) {
    const [application, flags, counter] = [key.field(), blob.number(1), blob.take(4)];
    ensure(flags & USER_PRESENT, "the security key did not confirm user presence");
    message = concatBytes(sha256(application), Uint8Array.of(flags), counter, sha256(message));
  }
  blob.finish();
  if (isEcdsa) verifyEcdsa(point, message, signature);
  // The nodes verify strictly only for plain keys.
  else await (isSecurityKey ? verifyEd25519 : verifyEd25519Strict)(point, message, signature);
  return isSecurityKey ? "security key" : "SSH key";
}

/** OpenSSH does not normalise S, so both forms are valid. */
function verifyEcdsa(point: Uint8Array, message: Uint8Array, signature: Uint8Array): void {
  const reader = new Reader(signature);
  const compact = new p256.Signature(bytesToNumberBE(reader.field()), bytesToNumberBE(reader.field())).toBytes();
  ensure(p256.verify(compact, message, point, { lowS: false }), INVALID);
}
