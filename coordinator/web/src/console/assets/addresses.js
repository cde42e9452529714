// The actions of the address book page.
import { refresh } from "./live.js";
import { Refusal, element, notify, post, postAndGo } from "./page.js";
import { signRemoval } from "./passkey.js";

/** @param {string} id Of a form. */
const fields = (id) => Object.fromEntries(new FormData(/** @type {HTMLFormElement} */ (element(id))));

export const addAddress = () => postAndGo("addresses/add", fields("add"));

/** Sends the file's bytes: the server detects their encoding, as the command line does. @param {DOMStringMap} data */
export async function importAddresses({ limit }) {
  const [chosen] = /** @type {HTMLInputElement} */ (element("file")).files ?? [];
  const report = element("import-notes");
  report.hidden = true;
  if (!chosen || chosen.size > Number(limit)) throw new Refusal("script.too_large");
  const bytes = new Uint8Array(await chosen.arrayBuffer());
  const file = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  const { message, notes = "" } = await post("addresses/import", { ...fields("import"), file });
  report.textContent = notes;
  report.hidden = !notes;
  notify(message);
  await refresh();
}

/** @param {DOMStringMap} data */
export async function remove({ list = "", addition = "", chain = "", address = "", tag = "" }) {
  const { message, lacking, remaining } = await signRemoval({ list, addition, chain, address, tag });
  if (lacking) notify(new Refusal("script.removed_partly", `${lacking}\n${remaining}`));
  else notify(remaining ? new Refusal("script.removed_here", remaining) : message);
  await refresh();
}
