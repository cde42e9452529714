// The actions that invite and suspend people, and the enrolment of a passkey.
import { pause, refresh } from "./live.js";
import { Refusal, dialog, element, notify, post, say } from "./page.js";
import { create, sign } from "./passkey.js";

/**
 * What the enrolment page needs after a reload. It contains no secret key.
 * @typedef {object} Enrolment
 * @property {{ key: string, person: string, name: string, invitation?: string }} request
 * @property {{ entry: string, code: string, proposal?: string }} [answer]
 */

/** @param {string} id */
const valueOf = (id) => /** @type {HTMLInputElement} */ (element(id)).value;

/** @param {{ person?: string, groups?: string[] }} invitee */
async function showInvitation(invitee) {
  const { link = "", change = "" } = await post("invitations", invitee);
  element("link").textContent = link;
  element("invitation-change").textContent = change;
  dialog("invitation").showModal();
}

/** @param {DOMStringMap} data */
const invite = ({ person }) => showInvitation({ person });

function invitePerson() {
  const groups = Array.from(document.querySelectorAll("[name=group]:checked"), (box) => box.getAttribute("value") ?? "");
  return showInvitation({ person: valueOf("person"), groups });
}

/** Suspends credentials in turn. Each is a statement of its own, with its own prompt. @param {string[]} subjects */
async function suspendEach(subjects) {
  let result = "";
  /** @type {Refusal | undefined} A later success says nothing about an earlier suspension. */
  let unconfirmed;
  try {
    for (const subject of subjects) {
      const answer = await sign("suspend", subject);
      if (answer.error) unconfirmed = new Refusal(answer.error);
      result = unconfirmed?.message ?? answer.message ?? "";
      // Without a session, the notice follows the user to the sign-in page.
      if (answer.signed_out) delete document.body.dataset.csrf;
    }
    notify(unconfirmed ?? result);
  } catch (error) {
    if (!result) throw error;
    const cause = error instanceof Refusal ? error : new Refusal("script.cancelled");
    cause.message = `${result} ${say("script.suspension_incomplete")} ${cause.message}`;
    throw cause;
  } finally {
    await refresh();
  }
}

const suspend = () => suspendEach([valueOf("credential")]);

const suspendPerson = () => suspendEach(Array.from(document.querySelectorAll("[data-active]"), (shown) => shown.textContent ?? ""));

/** Returns the link's ticket. The link that skips to the content sets a fragment too. */
const invitation = () => (location.hash.includes("~") ? location.hash.slice(1) : undefined);

/** Keeps an enrolment for a reload and, if it has a link, for any later visit to that link. @param {Enrolment | null} enrolment */
function keep(enrolment) {
  if (invitation()) localStorage.setItem("enrolment", JSON.stringify(enrolment));
  else history.replaceState(enrolment, "");
}

/** @returns {Enrolment | null} */
function kept() {
  const enrolment = invitation() ? JSON.parse(localStorage.getItem("enrolment") ?? "null") : history.state;
  return enrolment?.request.invitation === invitation() ? enrolment : null;
}

/** @param {string} id */
function showStep(id) {
  if (!element(id).hidden) return;
  for (const step of document.querySelectorAll("[data-step]")) step.toggleAttribute("hidden", step.id !== id);
  element(id).querySelector("h1")?.focus();
}

/** Shows the state of a new passkey until it is in force. @param {string} key @param {string} [proposal] */
async function followEnrolment(key, proposal) {
  for (;;) {
    const answer = await post("enrolments/state", { key, proposal }).catch(() => null);
    if (answer?.state) {
      element("cause").textContent = answer.cause ?? "";
      showStep(answer.state);
    }
    if (answer?.state === "enrolled") return;
    await pause();
  }
}

/** Sends an enrolment unless it has its answer, and shows the result. @param {Enrolment} enrolment */
async function complete({ request, answer }) {
  // If the answer is lost, the same passkey is sent again.
  keep({ request, answer });
  try {
    answer ??= /** @type {NonNullable<Enrolment["answer"]>} */ (await post("enrolments", request));
  } catch (error) {
    if (error instanceof Refusal && error.key !== "script.offline") keep(null);
    throw error;
  }
  keep({ request, answer });

  element("entry").textContent = answer.entry;
  element("entry-file").setAttribute("href", URL.createObjectURL(new Blob([answer.entry], { type: "application/toml" })));
  for (const place of document.querySelectorAll(".code")) place.textContent = answer.code;
  showStep(answer.proposal ? "proposed" : "made");
  void followEnrolment(request.key, answer.proposal);
}

async function checkInvitation() {
  if (invitation()) await post("invitations/check", { person: valueOf("person"), invitation: invitation() });
}

/** @param {DOMStringMap} data */
async function enrol({ algorithms = "[]" }) {
  const unanswered = kept();
  if (unanswered) return complete(unanswered);
  // Check first, so that no passkey is created for an expired link.
  await checkInvitation();
  const person = valueOf("person");
  const passkey = await create(person, JSON.parse(algorithms));
  await complete({ request: { ...passkey, person, name: valueOf("name"), invitation: invitation() } });
}

/** Continues an enrolment that this browser has begun, or else reports an unusable link at once. */
export async function resumeEnrolment() {
  // A new link for the same person differs only in its fragment, which loads no page.
  window.addEventListener("hashchange", () => invitation() && location.reload());
  notify();
  const enrolment = kept();
  await (enrolment ? complete(enrolment) : checkInvitation());
}

export const actions = { enrol, invite, invitePerson, suspend, suspendPerson };
