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

/** Replaces the current notice, or clears it. @param {string | Refusal} [what] */
export function notify(what) {
  const failed = what instanceof Refusal;
  element("notice").textContent = failed ? "" : (what ?? "");
  element("alert-text").textContent = failed ? what.message : "";
  element("alert-detail").textContent = failed ? what.detail : "";
  element("dismiss").hidden = !what;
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
