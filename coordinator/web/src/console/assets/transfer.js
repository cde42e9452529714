// The transfer form. The intent is encoded here from what the user typed, so the server cannot change the payment.
import { concat, fields, hex, integer, unhex } from "./encoding.js";
import { localTime, localizeTimes } from "./live.js";
import { Refusal, dialog, element, post, postAndGo } from "./page.js";
import { authorizeTransfer } from "./passkey.js";

const INTENT_VERSION = 1;
const DAY_MS = 86_400_000;

/** The transfer that the confirmation shows. @type {{ intent: ArrayBuffer, reference: string, credential?: string } | undefined} */
let reviewed;

const source = () => /** @type {HTMLSelectElement} */ (element("source")).selectedOptions[0]?.dataset ?? {};

export function showUnits() {
  const { symbol = "", coin = "", balance = "" } = source();
  for (const [id, text] of Object.entries({ symbol, coin, balance })) element(id).textContent = text;
}

/** Adds the symbol to a number, unless the user has typed one. @param {string} text @param {string} symbol */
const withUnit = (text, symbol) => (text === "" || text.includes(" ") ? text : `${text} ${symbol}`);

/** Converts an amount such as `1,250.5 USDC`, without rounding. @param {string} text @param {string} symbol @param {number} decimals */
function baseUnits(text, symbol, decimals) {
  const [, whole, fraction = "", unit] = /^(\d+|\d{1,3}(?:,\d{3})+)(?:\.(\d+))? (\S+)$/.exec(text) ?? [];
  const digits = fraction.replace(/0+$/, "");
  if (unit?.toLowerCase() !== symbol.toLowerCase() || digits.length > decimals) throw new Refusal("script.amount");
  return BigInt(whole.replaceAll(",", "") + digits.padEnd(decimals, "0"));
}

/**
 * Returns the address in a pasted text, without its padding, prefix and parameters. The server checks those, but must not choose the address.
 * @param {string} pasted
 */
function addressIn(pasted) {
  const text = pasted.replace(/^[^!-~]+|[^!-~]+$/g, "");
  const [path] = text.split("?");
  // A link for a token has the token's address in its path.
  if (path.endsWith("/transfer")) return /[?&]address=([^&?]*)/i.exec(text)?.[1] ?? "";
  const [target] = path.slice(path.lastIndexOf(":") + 1).split("@");
  return target.replace(/^(\/\/)?(pay-)?/, "");
}

/** Only hexadecimal and Bech32 addresses keep their meaning in another case. @param {string} typed @param {string} canonical */
const isSameAddress = (typed, canonical) =>
  typed === canonical || (/^(0x[0-9a-f]{40}|(bc|tb|bcrt)1\w+)$/i.test(typed) && typed.toLowerCase() === canonical.toLowerCase());

/** Returns whether the server may look a text up as a name, like `read` in transfers/recipient.rs. @param {string} typed */
const isName = (typed) => !/[a-z0-9]{25}/i.test(typed);

/** Puts the server's notes into the confirmation. @param {string} html @param {boolean} allowsSending */
function showNotes(html, allowsSending) {
  const notes = new DOMParser().parseFromString(html, "text/html");
  localizeTimes(notes);
  element("confirm-notes").replaceChildren(...notes.body.children);
  element("confirm-notes").hidden = !element("confirm-notes").hasChildNodes();
  for (const part of document.querySelectorAll("[data-if-allowed]")) part.toggleAttribute("hidden", !allowsSending);
}

/** Shows the confirmation. Rows without a value are left out. @param {Record<string, string>} values */
function confirm(values) {
  for (const [name, text] of Object.entries(values)) {
    const place = element(`confirm-${name}`);
    place.textContent = text;
    if (place.matches("dd")) for (const part of [place, place.previousElementSibling]) part?.toggleAttribute("hidden", !text);
  }
  dialog("confirmation").showModal();
}

export async function reviewTransfer() {
  const form = /** @type {HTMLFormElement} */ (element("transfer"));
  const typed = Object.fromEntries(Array.from(new FormData(form), ([name, value]) => [name, String(value).trim().normalize()]));
  const { asset = "", symbol = "", decimals, coin = "", coinDecimals } = source();
  const { wallet, recipient, memo, reference, note } = typed;
  const [amount, fee_cap] = [withUnit(typed.amount, symbol), withUnit(typed.fee_cap, coin)];
  const days = Number(typed.days) || null;
  const prepared = await post("transfers/prepare", { wallet, amount, recipient, fee_cap, memo, reference, note, days }).catch((error) => {
    // A translated problem has its field in the key, as in `script.malformed.amount.syntax`.
    const invalid = form.elements.namedItem(error.field || (error.key.split(".")[2] ?? ""));
    if (invalid instanceof HTMLElement) {
      invalid.closest("details")?.setAttribute("open", "");
      invalid.focus();
    }
    throw error;
  });
  const isRecipient = isName(recipient) || isSameAddress(addressIn(recipient), prepared.recipient);
  if (!isRecipient || !/^[0-9a-f]{64}$/.test(prepared.key_id)) throw new Refusal("script.differs");
  const payload = await concat(
    "\0quorate/transfer/v1\0",
    fields(asset),
    integer(baseUnits(amount, symbol, Number(decimals)), 32),
    fields(amount, prepared.recipient, memo, fee_cap && integer(baseUnits(fee_cap, coin, Number(coinDecimals)), 32), ""),
  );
  const created = Number(prepared.created_ms);
  const lifetime = days ? days * DAY_MS : Number(prepared.lifetime_ms);
  const expires = created + lifetime;
  const intent = await concat(
    integer(INTENT_VERSION, 1),
    fields(prepared.cluster),
    unhex(prepared.key_id),
    fields(wallet, prepared.chain, payload, document.body.dataset.person ?? "", reference),
    integer(created, 8),
    integer(expires, 8),
    fields(note),
  );
  reviewed = { intent, reference, credential: prepared.credential_id };
  showNotes(prepared.notes, Boolean(prepared.allows_sending));
  const { label, network } = prepared;
  confirm({ amount, label, recipient: prepared.recipient, wallet, network, fee: fee_cap || prepared.fee_cap, memo, note, reference, expires: localTime(expires) });
}

export async function sendTransfer() {
  dialog("confirmation").close();
  if (!reviewed) return;
  const { intent, reference, credential } = reviewed;
  const answer = await authorizeTransfer(intent, credential);
  // After a lost answer, a reload must find this transfer and not offer another reference.
  history.replaceState(null, "", `?${new URLSearchParams({ reference })}`);
  await postAndGo("transfers", { intent: hex(intent), answer }).catch((error) => {
    if (error.key === "script.conflict") throw new Refusal("script.reference_used");
    // Without a clear refusal the transfer may exist, and a new reference would pay twice.
    const isRefused = ["malformed", "not_authorised", "denied", "frozen", "replayed"].includes(error.key.split(".")[1]);
    throw isRefused ? error : new Refusal("script.transfer_unknown");
  });
}
