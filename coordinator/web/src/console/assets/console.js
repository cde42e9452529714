// The actions of buttons and forms. Each names its action in `data-do`.
import * as addresses from "./addresses.js";
import * as batch from "./batch.js";
import * as edits from "./edits.js";
import { follow, localizeTimes, refresh } from "./live.js";
import { Refusal, dialog, element, go, notify, post, postAndGo, restoreNotice, say } from "./page.js";
import { sign, signIn } from "./passkey.js";
import * as people from "./people.js";
import * as proposals from "./proposals.js";
import { requestRetry } from "./retry.js";
import { reviewTransfer, sendTransfer, showUnits } from "./transfer.js";

const YEAR_S = 365 * 24 * 3600;

/** @param {string} id */
const input = (id) => /** @type {HTMLInputElement} */ (element(id));

/** @type {Record<string, (data: DOMStringMap) => unknown>} */
const DEEDS = {
  ...addresses,
  ...batch,
  ...edits,
  ...people.actions,
  ...proposals,
  async sign({ action = "", subject = "" }) {
    const answer = await sign(action, subject);
    notify(answer.error ? new Refusal(answer.error) : answer.message);
    if (answer.location) go(answer.location);
    else await refresh();
  },
  async reject({ subject = "" }) {
    dialog(`rejection-${subject}`).close();
    notify((await sign("reject", subject, input(`reason-${subject}`).value.trim().normalize())).message);
    await refresh();
  },
  reviewTransfer,
  sendTransfer,
  requestRetry,
  openDialog: (data) => dialog(data.dialog ?? "").showModal(),
  closeDialog: () => /** @type {HTMLDialogElement | null} */ (document.querySelector("dialog[open]"))?.close(),
  async signIn({ next = "/", despite }) {
    await signIn(Boolean(despite)).catch((error) => {
      if (error.key === "script.replayed.answer.authenticator_data") document.getElementById("despite")?.removeAttribute("hidden");
      throw error;
    });
    location.replace(next);
  },
  signOut: () => postAndGo("sessions/end", {}),
  async revoke({ wallet, allowance }) {
    notify((await post("allowances/revoke", { wallet, allowance })).message);
    await refresh();
  },
  async copy({ from = "" }) {
    await navigator.clipboard.writeText(element(from).textContent ?? "");
    notify(say("script.copied"));
  },
  language({ tag }) {
    document.cookie = `quorate-language=${tag}; Path=/; Max-Age=${YEAR_S}; SameSite=Lax`;
    location.reload();
  },
  dismiss: () => element("main").focus({ preventScroll: true }),
};

/** @param {unknown} error */
function refusal(error) {
  if (error instanceof Refusal) return error;
  if (!window.PublicKeyCredential) return new Refusal("script.unsupported");
  if (error instanceof DOMException && error.name === "NotAllowedError") return new Refusal("script.cancelled");
  return new Refusal("script.failed", String(error));
}

/** @param {Event} event @param {string} selector */
async function act(event, selector) {
  const control = event.target instanceof Element && event.target.closest(selector);
  if (!(control instanceof HTMLElement)) return;
  event.preventDefault();
  // A disabled control would lose the focus.
  if (control.ariaBusy) return;
  control.ariaBusy = "true";
  notify();
  try {
    await DEEDS[control.dataset.do ?? ""]?.(control.dataset);
  } catch (error) {
    // Without a session, the notice follows the user to the sign-in page.
    if (error instanceof Refusal && error.key === "script.not_authorised.Cookie") delete document.body.dataset.csrf;
    notify(refusal(error));
  } finally {
    control.ariaBusy = null;
  }
}

document.addEventListener("click", (event) => act(event, "button[data-do]"));
document.addEventListener("submit", (event) => act(event, "form[data-do]"));
restoreNotice();
localizeTimes(document);
if (document.getElementById("source")) {
  element("source").addEventListener("change", showUnits);
  showUnits();
}
if (document.querySelector("[data-do=enrol]")) people.resumeEnrolment().catch((error) => notify(refusal(error)));
if ("follow" in document.body.dataset) void follow();
