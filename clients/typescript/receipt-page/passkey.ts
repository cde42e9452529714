// Passkey assertions, as in section 7.2 of Web Authentication.

import { p256 } from "@noble/curves/nist.js";
import { concatBytes, equalBytes, numberToBytesBE } from "@noble/curves/utils.js";
import { base64urlnopad } from "@scure/base";
import { fields, startsWith } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { INVALID } from "../src/signatures.js";
import { verifyEd25519Strict } from "./ed25519.js";
import { sha256Of } from "./encoding.js";
import type { PasskeyCredential } from "./policy.js";

const MAX_AUTHENTICATOR_DATA = 512;
const MAX_CLIENT_DATA = 2048;
/** The length of authenticator data without extensions: RP ID hash, flags and counter. */
const AUTHENTICATOR_HEADER = 37;
const P256_POINT = 65;
/** The most approvals that one assertion covers. */
const MAX_BATCH = 32;

const USER_PRESENT = 1;
const USER_VERIFIED = 1 << 2;
const BACKUP_ELIGIBLE = 1 << 3;
const BACKED_UP = 1 << 4;
const ATTESTED_CREDENTIAL = 1 << 6;
const EXTENSIONS = 1 << 7;

/** Verifies the signature of an approval with this hash. One assertion may approve several requests. */
export async function verifyPasskeyApproval(
  passkey: PasskeyCredential,
  hash: Uint8Array,
  signature: string,
): Promise<void> {
  const [, list, assertion] = /^webauthn-batch (\S+) (.*)$/.exec(signature) ?? [];
  if (!list) return verifyPasskey(passkey, hash, signature);
  const bytes = base64urlnopad.decode(list);
  const count = bytes.length / hash.length;
  ensure(Number.isInteger(count) && count >= 2 && count <= MAX_BATCH, "malformed batch approval");
  const hashes = Array.from({ length: count }, (_, at) => bytes.subarray(at * hash.length, (at + 1) * hash.length));
  ensure(
    hashes.some((listed) => equalBytes(listed, hash)),
    "the passkey signed a different challenge",
  );
  const tag = sha256Of("quorate/policy/v1/statement/batch");
  const challenge = sha256Of(tag, tag, numberToBytesBE(count, 4), fields(...hashes));
  return verifyPasskey(passkey, challenge, `webauthn ${assertion}`);
}

export async function verifyPasskey(
  passkey: PasskeyCredential,
  challenge: Uint8Array,
  assertion: string,
): Promise<void> {
  const [, ...parts] = /^webauthn (\S+) (\S+) (\S+)$/.exec(assertion) ?? [];
  const [authenticatorData, clientData, signature] = parts.map((part) => base64urlnopad.decode(part));
  ensure(authenticatorData && clientData && signature, "malformed passkey assertion");
  ensure(
    authenticatorData.length <= MAX_AUTHENTICATOR_DATA && clientData.length <= MAX_CLIENT_DATA,
    "the passkey assertion is too long",
  );
  const message = concatBytes(authenticatorData, sha256Of(clientData));
  // A policy may use either Base64 alphabet, with or without padding.
  const spki = base64urlnopad.decode(passkey.key.replace(/=+$/, "").replaceAll("+", "-").replaceAll("/", "_"));
  if (spki.length < P256_POINT) {
    await verifyEd25519Strict(spki.slice(-32), message, signature);
  } else {
    // The nodes store and accept only low S in minimal DER, so that an assertion has one encoding.
    ensure(p256.verify(signature, message, spki.slice(-P256_POINT), { format: "der", lowS: true }), INVALID);
  }
  checkClientData(clientData, challenge, passkey.origins);
  checkAuthenticatorData(authenticatorData, passkey.rp_id);
}

function checkClientData(json: Uint8Array, challenge: Uint8Array, origins: string[]): void {
  const data = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(json));
  ensure(
    data.type === "webauthn.get" && data.challenge === base64urlnopad.encode(challenge),
    "the passkey signed a different challenge",
  );
  const isFramed = "topOrigin" in data || ![undefined, false].includes(data.crossOrigin);
  ensure(
    origins.includes(data.origin) && !isFramed,
    "the passkey was used on another origin or in a cross-origin frame",
  );
}

function checkAuthenticatorData(data: Uint8Array, rpId: string): void {
  const has = (flag: number) => ((data[32] ?? 0) & flag) !== 0;
  const hasValidLength = has(EXTENSIONS) ? data.length > AUTHENTICATOR_HEADER : data.length === AUTHENTICATOR_HEADER;
  ensure(
    hasValidLength && !has(ATTESTED_CREDENTIAL) && (has(BACKUP_ELIGIBLE) || !has(BACKED_UP)),
    "malformed authenticator data",
  );
  ensure(startsWith(data, sha256Of(rpId)), "the passkey is for another domain");
  ensure(has(USER_PRESENT) && has(USER_VERIFIED), "the passkey has not verified its user");
}
