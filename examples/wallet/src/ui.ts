// The parts of a screen. All text becomes text nodes, never markup.

import { explain, UserError } from "./errors.js";

export type Content = Node | string;

const POLL_MS = 3_000;
/** A new button can appear where the user has just tapped, so it must outwait the second tap of a double tap. */
const INACTIVE_MS = 800;
const SLOW_MS = 8_000;
/** Matches a text without a visible character. */
const BLANK = /^[\s\p{Cf}]*$/u;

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

export function alertText(content = ""): HTMLElement {
  return element("p", { role: "alert" }, content);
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
    input.oninput = () => presetField(input.name, input.value);
  }
  return element("label", {}, label, input);
}

/** Gives the field with this name its text, when it is next shown. */
export function presetField(name: string, value: string): void {
  localStorage.setItem(name, value);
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
  const button = element("button", { className, disabled: true }, label);
  setTimeout(() => {
    button.disabled = false;
  }, INACTIVE_MS);

  const alert = alertText();
  const node = element("form", {}, ...content, alert, button);
  node.onsubmit = async (event) => {
    event.preventDefault();
    button.disabled = true;
    alert.textContent = "";
    const slowTimer = setTimeout(() => {
      alert.textContent = "This is taking longer than usual. If it does not end, reload the page and continue.";
    }, SLOW_MS);

    try {
      const inputs = Array.from(node.querySelectorAll("input"));
      if (inputs.some((input) => BLANK.test(input.value))) throw new UserError("A field has only spaces. Fill it in.");
      await submit(...inputs.map((input) => input.value.trim()));
      for (const input of inputs) localStorage.removeItem(input.name);
      alert.textContent = "";
    } catch (error) {
      alert.textContent = explain(error);
    } finally {
      clearTimeout(slowTimer);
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
    button.textContent = await navigator.clipboard.writeText(value).then(
      () => "Copied",
      () => "Copy it by hand",
    );
  };
  return button;
}

export function copyable(label: string, value: string): HTMLElement {
  return element("div", { className: "copy" }, field(label, { value, readOnly: true }), copyButton("Copy", value));
}
