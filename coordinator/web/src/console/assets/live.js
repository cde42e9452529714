// Refreshes the parts marked `data-live`, preserving focus, selection and expanded sections.
import { element, go, say } from "./page.js";

const PAUSE_MS = 2000;
const PATIENCE_MS = 15000;
/** Attributes that hold the user's own state. */
const READERS_OWN = ["open", "aria-busy"];

let etag = "";
let latest = 0;

/** @param {Node} node */
const identity = (node) => (node instanceof Element ? `${node.nodeName}#${node.id}` : node.nodeName);

/** Patches only what differs. An element with an id is never reused for another. @param {Node} node @param {Node} wanted */
function patch(node, wanted) {
  if (node.isEqualNode(wanted)) return;
  if (!(node instanceof Element && wanted instanceof Element)) {
    node.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of new Set([...node.getAttributeNames(), ...wanted.getAttributeNames()])) {
    const value = wanted.getAttribute(name);
    if (READERS_OWN.includes(name) || value === node.getAttribute(name)) continue;
    if (value === null) node.removeAttribute(name);
    else node.setAttribute(name, value);
  }
  const old = [...node.childNodes];
  for (const child of [...wanted.childNodes]) {
    const candidates = child instanceof Element ? old : old.slice(0, 1);
    const passed = old.splice(0, candidates.findIndex((one) => identity(one) === identity(child)) + 1);
    const same = passed.pop();
    for (const gone of passed) gone.remove();
    if (same) patch(same, child);
    else node.insertBefore(child, old[0] ?? null);
  }
  for (const gone of old) gone.remove();
}

/** Formats a time in the browser's time zone. @param {number | string} time */
export function localTime(time) {
  const { lang } = document.documentElement;
  const locale = navigator.languages.find((tag) => tag.split("-")[0] === lang.split("-")[0]) ?? lang;
  const date = new Date(time);
  const year = date.getFullYear() === new Date().getFullYear() ? undefined : "numeric";
  return date.toLocaleString(locale, { year, month: "short", day: "numeric", hour: "numeric", minute: "2-digit", timeZoneName: "short" });
}

/** The server's text, in UTC, becomes the tooltip. @param {Document} page */
export function localizeTimes(page) {
  for (const time of page.querySelectorAll("time")) {
    time.title = time.textContent ?? "";
    time.textContent = localTime(time.dateTime);
  }
}

/** @param {Document} page */
function countDown(page) {
  for (const clock of page.querySelectorAll("[data-until]")) {
    const seconds = Math.max(0, Math.ceil((Number(clock.getAttribute("data-until")) - Date.now()) / 1000));
    const parts = Object.entries({ day: seconds / 86400, hour: (seconds / 3600) % 24, minute: (seconds / 60) % 60, second: seconds % 60 });
    const first = parts.findIndex(([unit, count]) => count >= 1 || unit === "second");
    const words = parts
      .slice(first, first + 2)
      .map(([unit, count]) => Math.floor(count).toLocaleString(page.documentElement.lang, { style: "unit", unit }));
    const text = say("script.in").replace("{0}", words.join(" "));
    if (clock.textContent !== text) clock.textContent = text;
  }
}

/** Fetches the current page; returns nothing if it has not changed. */
async function load() {
  const response = await fetch(location.href, {
    headers: { "If-None-Match": etag, "X-Background": "1" },
    signal: AbortSignal.timeout(PATIENCE_MS),
  });
  if (response.redirected) return go(response.url, { replace: true });
  if (response.status === 304) return;
  if (!response.ok) throw new Error(response.statusText);
  return { tag: response.headers.get("ETag") ?? "", page: new DOMParser().parseFromString(await response.text(), "text/html") };
}

export async function refresh() {
  const turn = ++latest;
  const loaded = await load().catch(() => null);
  if (turn !== latest) return;
  element("stale").hidden = loaded !== null;
  if (!loaded) return;
  const { tag, page } = loaded;
  // Somebody has signed in, or chosen a language, in another tab.
  if (page.body.dataset.csrf !== document.body.dataset.csrf || page.documentElement.lang !== document.documentElement.lang) {
    return location.reload();
  }
  etag = tag;
  document.title = page.title;
  localizeTimes(page);
  countDown(page);
  const focused = document.activeElement;
  for (const part of document.querySelectorAll("[data-live]")) {
    const wanted = page.getElementById(part.id);
    if (wanted) patch(part, wanted);
  }
  if (focused && !focused.isConnected) element("main").focus({ preventScroll: true });
}

export const pause = () => new Promise((resume) => setTimeout(resume, PAUSE_MS));

export async function follow() {
  countDown(document);
  setInterval(() => countDown(document), 1000);
  document.addEventListener("visibilitychange", () => document.hidden || refresh());
  for (;;) {
    await pause();
    if (!document.hidden) await refresh();
  }
}
