// The parts of a screen. All text becomes text nodes, never markup.

import { type ErrorCode, WalletError } from "quorate-wallet";
import { BaseError } from "viem";

export type Content = Node | string;

const POLL_MS = 3_000;

const EXPLANATIONS: { [C in ErrorCode]?: string } = {
  blocked: "The server sent a false answer, so payments are stopped. Ask its operator why.",
  codeMismatch: "The code does not match this request. Ask for it again.",
  limitExceeded: "This payment would exceed your daily limit. Send less, or try again tomorrow.",
  loginRequired: "You are signed out. Reload the page and sign in.",
  nameTaken: "This account has a wallet. If you never saw its address, reload the page and create another.",
  recoveryPending: "Payments are paused while a recovery is pending.",
  staleRequest: "This recovery was cancelled or has expired. Start again.",
  tooEarly: "The waiting time is not over. Try again when it ends.",
  tooFewGuardians: "This needs the wallet's recovery key, or a different guardian's reply in each field. Check them.",
  unavailable: "The server did not answer. Check your connection and try again.",
};

export function hasCode(error: unknown, ...codes: ErrorCode[]): boolean {
  return error instanceof WalletError && codes.includes(error.code);
}

export function explain(error: unknown): string {
  if (error instanceof WalletError) return EXPLANATIONS[error.code] ?? error.message;
  if (error instanceof BaseError) return error.shortMessage;
  return error instanceof Error ? error.message : String(error);
}

export function element<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  properties: Partial<HTMLElementTagNameMap[K]>,
  ...content: Content[]
): HTMLElementTagNameMap[K] {
  const node = Object.assign(document.createElement(tag), properties);
  node.append(...content);
  return node;
}

export function show(title: string, ...content: Content[]): void {
  const heading = element("h1", { tabIndex: -1 }, title);
  document.querySelector("main")?.replaceChildren(heading, ...content);
  heading.focus();
}

/** Repeats `update` while the node is on the page. Show the node before any `await`, or it never starts. */
export function live(node: HTMLElement, update: () => Promise<void>): HTMLElement {
  const tick = async (): Promise<void> => {
    if (!node.isConnected) return;
    await update();
    setTimeout(tick, POLL_MS);
  };
  setTimeout(tick);
  return node;
}

export function text(content: string): HTMLElement {
  return element("p", {}, content);
}

export function panel(title: string, ...content: Content[]): HTMLElement {
  return element("section", {}, element("h2", {}, title), ...content);
}

export function warningPanel(title: string, ...content: Content[]): HTMLElement {
  return Object.assign(panel(title, ...content), { className: "warning" });
}

/** A field with a `name` keeps its text under that name, across reloads, until its form succeeds. */
export function field(label: string, properties: Partial<HTMLInputElement> = {}): HTMLElement {
  const input = element("input", { required: true, autocomplete: "off", spellcheck: false, ...properties });
  if (input.name) {
    input.value = localStorage.getItem(input.name) ?? "";
    input.oninput = () => localStorage.setItem(input.name, input.value);
  }
  return element("label", {}, label, input);
}

export function pasteField(label: string, name: string): HTMLElement {
  return field(label, { name, placeholder: "Paste what they sent you" });
}

/** Shows an address or a code in groups of four, which are copied without spaces. */
export function grouped(value: string): HTMLElement {
  return element("code", {}, ...(value.match(/(0x)?.{1,4}/g) ?? []).map((group) => element("span", {}, group)));
}

/** `submit` gets the values of the fields in order. It runs once at a time, and its error is shown in the form. */
export function form(
  label: string,
  content: Content[],
  submit: (...values: string[]) => unknown,
  className = "",
): HTMLElement {
  const [button, alert] = [element("button", { className }, label), element("p", { role: "alert" })];
  const node = element("form", {}, ...content, alert, button);
  node.onsubmit = async (event) => {
    event.preventDefault();
    [button.disabled, alert.textContent] = [true, ""];
    try {
      const inputs = Array.from(node.querySelectorAll("input"));
      await submit(...inputs.map((input) => input.value.trim()));
      for (const input of inputs) localStorage.removeItem(input.name);
    } catch (error) {
      alert.textContent = explain(error);
    } finally {
      button.disabled = false;
    }
  };
  return node;
}

export function secondary(label: string, action: () => unknown): HTMLElement {
  return form(label, [], action, "secondary");
}

export function copyButton(label: string, value: string): HTMLElement {
  const button = element("button", { className: "secondary" }, label);
  button.onclick = async () => {
    await navigator.clipboard.writeText(value);
    button.textContent = "Copied";
  };
  return button;
}

export function copyable(label: string, value: string): HTMLElement {
  return element("div", { className: "copy" }, field(label, { value, readOnly: true }), copyButton("Copy", value));
}
