// The actions of the forms that change the policy.
import { postAndGo } from "./page.js";

/** @param {DOMStringMap} data */
export const proposeChanges = ({ base, changes }) => postAndGo("policy/changes", { base, changes });

/** Shows the unit that the author is choosing beside the amounts. */
function showUnit() {
  const unit = /** @type {HTMLInputElement | HTMLSelectElement | null} */ (document.querySelector("#edit [name=unit]"));
  for (const place of document.querySelectorAll("#edit [data-unit]")) place.textContent = unit?.value ?? "";
}

document.getElementById("edit")?.addEventListener("input", showUnit);
showUnit();
