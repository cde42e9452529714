// Verifies deliveries of a webhook sink (Standard Webhooks with Ed25519).

import { sha256 } from "@noble/hashes/sha2.js";
import { concatBytes, isBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { base64 } from "@scure/base";
import { matches, utf8 } from "./codec.js";
import { decoding, ensure, malformed, StopError } from "./errors.js";
import { checkEd25519 } from "./signatures.js";

const TOLERANCE_SECONDS = 300;
/** A sink sends at most four. The bound limits the work that an unauthenticated caller can cause. */
const MAX_SIGNATURES = 8;

export interface WebhookReceiver {
  /** The keys that `quorate audit sink keygen` printed: one, or two during a rotation. */
  publicKeys: readonly string[];
  /** The sink's `endpoint_id`. With it, deliveries for another receiver are refused. */
  endpointId?: string;
}

export interface WebhookEvent {
  /** The same in every delivery of the event. */
  id: string;
  /** Such as `transfer.final`. `transfer.unverified` reports an end that you must verify with `getByKey`. */
  type: string;
  timestamp: string | null;
  data: Record<string, unknown>;
}

/** Verifies the unparsed body of a delivery and returns its event. Throws a `StopError` if it is forged or stale. */
export function verifyWebhook(
  body: Uint8Array | string,
  headers: { get(name: string): string | null } | Record<string, string | string[] | undefined>,
  { publicKeys, endpointId }: WebhookReceiver,
): WebhookEvent {
  const keys = decoding(
    () => readKeys(publicKeys),
    () => malformed("public_keys", "must be a list of keys that start with whpk_"),
  );
  const bytes = typeof body === "string" ? utf8ToBytes(body) : body;
  if (!isBytes(bytes)) throw malformed("body", "must be the unparsed request body");
  const header = (name: string): unknown =>
    typeof headers.get === "function"
      ? headers.get(name)
      : Object.entries(headers).find(([key]) => key.toLowerCase() === name)?.[1];
  return decoding(
    () => {
      const [id, time, signatures] = ["id", "timestamp", "signature"].map((name) => header(`webhook-${name}`));
      ensure(
        matches(id, /^[\w-]{1,256}$/) && matches(time, /^\d{1,12}$/) && typeof signatures === "string",
        "a webhook header is missing or malformed",
      );
      ensure(Math.abs(Date.now() / 1000 - Number(time)) <= TOLERANCE_SECONDS, "its timestamp is over 5 minutes off");
      const content = concatBytes(utf8ToBytes(`${id}.${time}.`), bytes);
      const [scheme, message] = endpointId
        ? ["v2a,", sha256(concatBytes(utf8ToBytes(`${endpointId}.`), content))]
        : ["v1a,", content];
      const candidates = signatures.split(" ", MAX_SIGNATURES).filter((text) => text.startsWith(scheme));
      ensure(
        candidates.some((text) => keys.some((key) => verifies(key, message, text.slice(scheme.length)))),
        "no signature verifies; check the public keys and the endpoint ID",
      );
      const { type, timestamp, data } = JSON.parse(utf8(bytes));
      ensure(typeof type === "string" && data && typeof data === "object", "it is not an event");
      return withoutClosing({ id, type, timestamp, data });
    },
    (why) => new StopError("bad_signature", `webhook refused: ${why}`),
  );
}

/** Replaces a report of `void` or `failed`. Only the coordinator signs an event, so it justifies no refund. */
function withoutClosing(event: WebhookEvent): WebhookEvent {
  // An honest sink sends only `transfer.unverified`.
  const isClosing = ["unverified", "void", "failed"].some(
    (state) => event.type === `transfer.${state}` || event.data.state === state,
  );
  if (!isClosing) return event;
  const changes = {
    state: "unknown",
    vouched_by: "coordinator",
    unknown_reason: "closing_unverified",
    detail: "The coordinator reports that it has ended. Get it by its idempotency key to verify that.",
  };
  const data = Object.fromEntries(Object.entries(event.data).filter(([name]) => name !== "next_step"));
  return { ...event, type: "transfer.unverified", data: { ...data, ...changes } };
}

function readKeys(texts: readonly string[]): Uint8Array[] {
  const keys = texts.map((text) => base64.decode(/^whpk_(.+)$/.exec(text.trim())?.[1] ?? ""));
  ensure(keys.length > 0 && keys.every((key) => key.length === 32), "invalid key");
  return keys;
}

function verifies(key: Uint8Array, message: Uint8Array, signature: string): boolean {
  try {
    checkEd25519(key, message, base64.decode(signature));
    return true;
  } catch {
    return false;
  }
}
