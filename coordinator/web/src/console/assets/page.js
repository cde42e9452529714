// Shared helpers: translations, notices, and calls to the server.

/** An error in the user's language, with the server's detail. */
export class Refusal extends Error {
  /** @param {string} key @param {string} [detail] @param {string} [field] The invalid input. */
  constructor(key, detail = "", field = "") {
    super(say(key));
    this.key = key;
    this.detail = detail;
    this.field = field;
  }
}

/** @param {string} id */
export function element(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no #${id}`);
  return found;
}

/** @param {string} id */
export const dialog = (id) => /** @type {HTMLDialogElement} */ (element(id));

/** @type {Record<string, string>} */
const WORDS = JSON.parse(document.body.dataset.words ?? "{}");

/** @param {string} key */
export const say = (key) => WORDS[key] ?? WORDS["script.failed"] ?? key;

/** @typedef {{ result?: string, error?: string, detail?: string }} Notice */

/** @type {Notice} */
let notice = {};

/** Keeps the notice for the next load of one page, in this tab and session. @param {string} url */
function keepNotice(url) {
  const path = new URL(url, location.href).pathname;
  sessionStorage.setItem("notice", JSON.stringify({ notice, path, session: document.body.dataset.csrf }));
}

/** @param {Notice} next */
function showNotice(next) {
  notice = next;
  element("notice").textContent = notice.result ?? "";
  element("alert-text").textContent = notice.error ?? "";
  element("alert-detail").textContent = notice.detail ?? "";
  element("dismiss").hidden = !notice.result && !notice.error;
  keepNotice(location.href);
}

/** Replaces the current notice, or clears it. It survives a reload. @param {string | Refusal} [what] */
export const notify = (what) => showNotice(what instanceof Refusal ? { error: what.message, detail: what.detail } : { result: what });

/** Shows the notice that was kept for this page, and forgets any other. */
export function restoreNotice() {
  const kept = JSON.parse(sessionStorage.getItem("notice") ?? "{}");
  showNotice(kept.path === location.pathname && kept.session === document.body.dataset.csrf ? kept.notice : {});
}

/** Opens another page, which then shows the current notice. @param {string} url */
export function go(url, { replace = false } = {}) {
  keepNotice(url);
  if (replace) location.replace(url);
  else location.assign(url);
}

/** Makes a call whose answer names the next page, and shows its message there. @param {string} path @param {object} body */
export async function postAndGo(path, body) {
  const answer = await post(path, body);
  notify(answer.message);
  go(answer.location ?? "/");
}

/** @template [T=Record<string, string>] @param {string} path @param {object} body @returns {Promise<T>} */
export async function post(path, body) {
  const response = await fetch(`/console/${path}`, {
    method: "POST",
    headers: { "Content-Type": "application/json", "X-CSRF-Token": document.body.dataset.csrf ?? "" },
    body: JSON.stringify(body),
  }).catch(() => {
    throw new Refusal("script.offline");
  });
  const answer = await response.json().catch(() => ({}));
  if (response.ok) return answer;
  const exact = `script.${answer.code}.${answer.field}`;
  if (exact in WORDS) throw new Refusal(exact);
  throw new Refusal(`script.${answer.code}`, [answer.detail, answer.hint].filter(Boolean).join("; "), answer.field);
}
