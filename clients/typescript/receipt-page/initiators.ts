// Authenticates the initiator of an intent with the keys in the policy.

import { concatBytes } from "@noble/hashes/utils.js";
import { fields, taggedHash, u64, utf8 } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import type { Prepared } from "../src/intent.js";
import { verifyEd25519Strict } from "./ed25519.js";
import { fromHex } from "./encoding.js";
import { verifyPasskey } from "./passkey.js";
import { authorizationOf, payloadKindOf } from "./payloads.js";
import { credentialsOf, type Policy, relayerOf } from "./policy.js";

async function ensureAny(checks: Promise<void>[], message: string): Promise<void> {
  const results = await Promise.allSettled(checks);
  ensure(
    results.some(({ status }) => status === "fulfilled"),
    message,
  );
}

/** Returns the challenge of a passkey authorization: the hash of the intent in which that field is still empty. */
function challengeOf({ intent, bytes }: Prepared, authorization: Uint8Array): Uint8Array {
  const payload = concatBytes(fromHex(intent.raw_tx).subarray(0, -fields(authorization).length), fields(""));
  const unauthorized = concatBytes(
    bytes.subarray(0, 1), // The version.
    fields(intent.cluster_id),
    fromHex(intent.key_id),
    fields(intent.wallet, intent.chain, payload, intent.initiator, intent.idempotency_key),
    u64(intent.created_ms),
    u64(intent.expires_ms),
    fields(intent.note ?? ""),
  );
  return taggedHash("transfer/authorization", unauthorized);
}

/** Verifies a signature by an Ed25519 key of a machine or person. */
export function verifyInitiator(policy: Policy, initiator: string, hash: Uint8Array, signature: Uint8Array) {
  const keys = credentialsOf(policy, initiator).filter(({ kind }) => kind === "ed25519");
  const checks = keys.map(({ key }) => verifyEd25519Strict(fromHex(key), hash, signature));
  return ensureAny(checks, `it is not signed by a key of ${initiator}`);
}

/** Authenticates an intent without those embedded in it, and returns it. */
export async function verifyIntent(policy: Policy, request: Prepared): Promise<Prepared> {
  const { initiator, wallet } = request.intent;
  const [hash, signature] = [taggedHash("intent/signature", fromHex(request.id)), fromHex(request.signature)];
  const authorization = authorizationOf(request);
  if (payloadKindOf(request) === "attempt") {
    const relayer = relayerOf(policy, wallet);
    ensure(relayer?.id === initiator, "its initiator is not the wallet's relayer");
    await verifyEd25519Strict(fromHex(relayer.key), hash, signature);
  } else if (authorization.length > 0) {
    ensure(
      signature.every((byte) => byte === 0),
      "it has both a signature and a passkey authorization",
    );
    const [challenge, assertion] = [challengeOf(request, authorization), utf8(authorization)];
    const passkeys = credentialsOf(policy, initiator).filter((credential) => credential.kind === "passkey");
    const checks = passkeys.map((passkey) => verifyPasskey(passkey, challenge, assertion));
    await ensureAny(checks, `it is not authorised by a passkey of ${initiator}`);
  } else {
    await verifyInitiator(policy, initiator, hash, signature);
  }
  return request;
}
