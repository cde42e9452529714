// Statements about an initiator's requests, and HTTP authentication tokens.

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex, concatBytes, randomBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { fields, identifier, matches, requestId, taggedHash, u64 } from "./codec.js";
import { malformed } from "./errors.js";
import { type Identity, signWith } from "./key.js";

const VERSION = 1;
const ED25519 = 1;
/** The name of a machine's only credential. */
const MACHINE_CREDENTIAL = "key";
/** Validity period of a statement. */
const LIFETIME_MS = 300_000;

export type Matter = { kind: "cancel"; request: string } | { kind: "blockhash"; request: string; blockhash: string };

export interface Speaker extends Identity {
  /** For a person, the credential name of `key`. */
  credential?: string;
}

export async function signStatement(
  matter: Matter,
  { clusterId, initiator, key, credential = MACHINE_CREDENTIAL }: Speaker,
  nowMs: number = Date.now(),
  nonce: Uint8Array = randomBytes(16),
): Promise<Uint8Array> {
  if (matter.kind === "blockhash" && !matches(matter.blockhash, /^[1-9A-HJ-NP-Za-km-z]{32,44}$/)) {
    throw malformed("blockhash", "must be 32 bytes in base58");
  }
  const text = [
    `quorate/${matter.kind}/v1`,
    `cluster: ${clusterId}`,
    `request: ${requestId(matter.request)}`,
    ...(matter.kind === "blockhash" ? [`blockhash: ${matter.blockhash}`] : []),
    `person: ${initiator}`,
    `credential: ${identifier("credential", credential)}`,
    `nonce: ${bytesToHex(nonce)}`,
    `issued: ${utc(nowMs)}`,
    `expires: ${utc(nowMs + LIFETIME_MS)}\n`,
  ].join("\n");
  const signature = await signWith(key, taggedHash("statement", text));
  return concatBytes(Uint8Array.of(VERSION), fields(text, initiator, credential), Uint8Array.of(ED25519), signature);
}

/** Formats a time canonically: a whole second has no fraction. */
function utc(ms: number): string {
  return new Date(ms).toISOString().replace(".000Z", "Z");
}

export interface Call {
  method: "GET" | "POST";
  /** Path and query exactly as they are sent, from `/v1`. */
  target: string;
  body?: string;
}

/** Signs a token that is valid only for this call. */
export async function signToken(call: Call, who: Identity, expiresMs: number): Promise<string> {
  const body = sha256(utf8ToBytes(call.body ?? ""));
  const message = taggedHash(
    "http-token",
    who.clusterId,
    who.initiator,
    u64(expiresMs),
    call.method,
    call.target,
    body,
  );
  return [who.initiator, expiresMs, bytesToHex(body), bytesToHex(await signWith(who.key, message))].join(".");
}
