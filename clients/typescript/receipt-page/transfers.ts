// Verifies the transfers of an attempt, and the evidence that ended their earlier rounds.

import { taggedHash } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import type { Prepared } from "../src/intent.js";
import { decodeTransfer, type TransferIntent } from "../src/transfers/payload.js";
import { verifyEd25519Strict } from "./ed25519.js";
import { fromHex } from "./encoding.js";
import { verifyIntent } from "./initiators.js";
import { decodeAttempt, decodeRetry, type Observation, payloadKindOf, type RoundEnd } from "./payloads.js";
import { type Policy, relayerOf } from "./policy.js";

const SENDER_FIELDS = ["cluster_id", "wallet", "key_id", "chain"] as const;

/** A transfer whose initiator is authenticated. The nodes attest that the transaction pays it. */
export interface VerifiedTransfer {
  request: Prepared;
  payment: TransferIntent;
  /** The evidence for each earlier round, without observations that do not count. Waivers are only attested. */
  ended: RoundEnd[];
}

/** A transfer or retry in an attempt. Approvals are given to these. */
export interface EmbeddedRequest {
  kind: "transfer" | "retry";
  id: string;
  payment: TransferIntent;
}

async function verifyEmbedded(policy: Policy, embedded: Prepared, outer: Prepared): Promise<void> {
  ensure(
    SENDER_FIELDS.every((name) => embedded.intent[name] === outer.intent[name]),
    "a transfer or retry names another cluster, wallet, key or chain",
  );
  await verifyIntent(policy, embedded);
}

async function verifyObservation(policy: Policy, observation: Observation): Promise<Observation> {
  const observer = policy.observer?.find(({ id }) => id === observation.observer);
  ensure(observer, "the policy has no such observer");
  const hash = taggedHash("transfer/observation", observation.body);
  await verifyEd25519Strict(fromHex(observer.key), hash, observation.signature);
  return observation;
}

async function verifyRoundEnd(policy: Policy, transfer: Prepared, round: number, end: RoundEnd): Promise<RoundEnd> {
  if (end.kind === "waived") return end;
  if (end.kind === "retry") {
    const retry = decodeRetry(end.request);
    ensure(retry.transfer.id === transfer.id && retry.round === round, "a retry is for another transfer or round");
    await verifyEmbedded(policy, end.request, transfer);
    return end;
  }
  const conflictKey = end.observations[0]?.conflictKey;
  ensure(
    end.observations.every((it) => it.transfer === transfer.id && it.round === round && it.conflictKey === conflictKey),
    "an observation is for another transfer, round or conflict key",
  );
  // An observer may have left the policy since it signed, so the nodes ignore observations that do not verify.
  const results = await Promise.allSettled(end.observations.map((it) => verifyObservation(policy, it)));
  const valid = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  const observations = [...new Map(valid.map((it) => [it.observer, it])).values()];
  const required = relayerOf(policy, transfer.intent.wallet)?.observers;
  ensure(required && observations.length >= required, `too few observers have ended round ${round}`);
  return { kind: "observed", observations };
}

/** Returns a request's unsigned transaction or message, and the transfers that it pays if it is an attempt. */
export async function verifyPayload(
  policy: Policy,
  request: Prepared,
): Promise<{ raw: Uint8Array; transfers: VerifiedTransfer[] }> {
  const kind = payloadKindOf(request);
  if (kind === undefined) return { raw: fromHex(request.intent.raw_tx), transfers: [] };
  ensure(kind === "attempt", `nodes never sign a ${kind} itself`);
  const { transaction, claims } = decodeAttempt(request);
  const keys = claims.map(({ transfer: { intent } }) => JSON.stringify([intent.initiator, intent.idempotency_key]));
  ensure(new Set(keys).size === keys.length, "two of its transfers have the same idempotency key");
  const transfers: VerifiedTransfer[] = [];
  for (const { transfer, ended } of claims) {
    const payment = decodeTransfer(fromHex(transfer.intent.raw_tx));
    await verifyEmbedded(policy, transfer, request);
    const verified = await Promise.all(ended.map((end, round) => verifyRoundEnd(policy, transfer, round, end)));
    transfers.push({ request: transfer, payment, ended: verified });
  }
  return { raw: transaction, transfers };
}

export function embeddedRequests({ request, payment, ended }: VerifiedTransfer): EmbeddedRequest[] {
  const retries = ended.filter((end) => end.kind === "retry");
  return [
    { kind: "transfer", id: request.id, payment },
    ...retries.map((end) => ({ kind: end.kind, id: end.request.id, payment })),
  ];
}
