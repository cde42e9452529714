// The actions that concern several payments.
import { refresh } from "./live.js";
import { Refusal, element, notify, say } from "./page.js";
import { signBatch } from "./passkey.js";

export async function approveAll() {
  const requests = Array.from(document.querySelectorAll("[data-request]"), (part) => part.getAttribute("data-request") ?? "");
  const { message, failures } = await signBatch(requests);
  notify(failures ? new Refusal("script.approved_partly", failures) : message);
  await refresh();
}

/** @param {DOMStringMap} data */
export async function leaveOut({ subject = "" }) {
  const url = new URL(location.href);
  url.searchParams.append("except", subject);
  history.replaceState(null, "", url);
  // The button approves what the page shows, so this must not wait for the server.
  element(`review-${subject}`).remove();
  element("main").focus({ preventScroll: true });
  notify(say("script.left_out"));
  await refresh();
}

export function selectAll() {
  const boxes = [.../** @type {HTMLFormElement} */ (element("batch")).elements].filter((box) => box instanceof HTMLInputElement);
  const checked = !boxes.every((box) => box.checked);
  for (const box of boxes) box.checked = checked;
}
