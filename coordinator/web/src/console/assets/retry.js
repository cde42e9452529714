// Requests a retry. The intent is encoded here, for the transfer and the conflict key that the page shows.
import { concat, fields, hex, integer, tagged, unhex } from "./encoding.js";
import { refresh } from "./live.js";
import { Refusal, dialog, element, notify, post, say } from "./page.js";
import { authorizeTransfer } from "./passkey.js";

const SIGNATURE_BYTES = 64;

/** Returns the parts of a transfer's intent that its retry repeats. The layout is that of policy/src/chains/intent.rs. @param {ArrayBuffer} intent */
function repeatedParts(intent) {
  const view = new DataView(intent);
  /** @type {(at: number, count: number) => number} */
  const skipFields = (at, count) => (count === 0 ? at : skipFields(at + 4 + view.getUint32(at), count - 1));
  // Version, cluster, key, wallet and chain.
  const payloadAt = skipFields(skipFields(1, 1) + 32, 2);
  // Payload, initiator, idempotency key and creation time.
  const expiryAt = skipFields(payloadAt, 3) + 8;
  return { sender: intent.slice(0, payloadAt), expiry: intent.slice(expiryAt, expiryAt + 8) };
}

/** @param {DOMStringMap} data */
export async function requestRetry({ subject = "" }) {
  dialog("retry").close();
  const note = /** @type {HTMLInputElement} */ (element("retry-note")).value.trim().normalize();
  const shown = Array.from(document.querySelectorAll("#lookup code"), (part) => part.textContent);
  const { transfer = "", round, conflict_key = "", created_ms, credential_id } = await post(`transfers/${subject}/retry`, { note });
  const signed = unhex(transfer);
  const original = await concat(signed.slice(0, -SIGNATURE_BYTES));
  const [, ...named] = conflict_key.split(":");
  const isKeyShown = shown.length > 0 && shown.every((part, at) => part === named[at]);
  if (!isKeyShown || hex(await tagged("intent", original)) !== subject) throw new Refusal("script.differs");
  const { sender, expiry } = repeatedParts(original);
  const [ended, created] = [Number(round), Number(created_ms)];
  const payload = await concat("\0quorate/retry/v1\0", fields(signed), integer(ended, 1), integer(0, 1), fields(conflict_key, ""));
  // The time in the key lets a rejected retry be requested again.
  const key = `retry/${subject}/${ended}/${created}`;
  const intent = await concat(sender, fields(payload, document.body.dataset.person ?? "", key), integer(created, 8), expiry, fields(note));
  await post("transfers", { intent: hex(intent), answer: await authorizeTransfer(intent, credential_id) });
  notify(say("script.retry_requested"));
  await refresh();
}
