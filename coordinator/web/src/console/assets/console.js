// The actions of buttons and forms. Each names its action in `data-do`.
import * as addresses from "./addresses.js";
import * as batch from "./batch.js";
import * as edits from "./edits.js";
import { follow, localizeTimes, pause, refresh } from "./live.js";
import { Refusal, dialog, element, notify, post, postAndGo, restoreNotice, say } from "./page.js";
import { create, sign, signIn } from "./passkey.js";
import * as proposals from "./proposals.js";
import { requestRetry } from "./retry.js";
import { reviewTransfer, sendTransfer, showUnits } from "./transfer.js";

const YEAR_S = 365 * 24 * 3600;

/** @param {string} id */
const input = (id) => /** @type {HTMLInputElement} */ (element(id));

/** @param {string} id */
function showStep(id) {
  for (const step of document.querySelectorAll("[data-step]")) step.toggleAttribute("hidden", step.id !== id);
  element(id).querySelector("h1")?.focus();
}

/** @param {string} key */
async function awaitEnrolment(key) {
  do await pause();
  while ((await post("enrolments/state", { key }).catch(() => null))?.state !== "enrolled");
  showStep("enrolled");
}

/** @type {Record<string, (data: DOMStringMap) => unknown>} */
const DEEDS = {
  ...addresses,
  ...batch,
  ...edits,
  ...proposals,
  async sign({ action = "", subject = "" }) {
    const { message } = await sign(action, subject);
    notify(message);
    await refresh();
  },
  async reject({ subject = "" }) {
    dialog("rejection").close();
    notify((await sign("reject", subject, input("reason").value.trim().normalize())).message);
    await refresh();
  },
  reviewTransfer,
  sendTransfer,
  requestRetry,
  openDialog: (data) => dialog(data.dialog ?? "").showModal(),
  closeDialog: () => /** @type {HTMLDialogElement | null} */ (document.querySelector("dialog[open]"))?.close(),
  suspend: () => DEEDS.sign({ action: "suspend", subject: input("credential").value }),
  async signIn({ next = "/", despite }) {
    await signIn(Boolean(despite)).catch((error) => {
      if (error.key === "script.replayed.answer.authenticator_data") document.getElementById("despite")?.removeAttribute("hidden");
      throw error;
    });
    location.replace(next);
  },
  signOut: () => postAndGo("sessions/end", {}),
  async enrol({ algorithms = "[]" }) {
    const person = input("person").value;
    const invitation = location.hash.slice(1) || undefined;
    // Check first, so that no passkey is created for an expired link.
    if (invitation) await post("invitations/check", { person, invitation });
    const passkey = await create(person, JSON.parse(algorithms));
    const { entry = "", code = "" } = await post("enrolments", { ...passkey, person, name: input("name").value, invitation });
    element("entry").textContent = entry;
    element("entry-file").setAttribute("href", URL.createObjectURL(new Blob([entry], { type: "application/toml" })));
    for (const place of document.querySelectorAll(".code")) place.textContent = code;
    showStep(invitation ? "proposed" : "made");
    void awaitEnrolment(passkey.key);
  },
  async invite({ person }) {
    element("link").textContent = (await post("invitations", { person })).link ?? "";
    dialog("invitation").showModal();
  },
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
if ("follow" in document.body.dataset) void follow();
