// The actions that open, withdraw or discard a proposal.
import { Refusal, element, postAndGo } from "./page.js";

export async function propose() {
  const bytes = await /** @type {HTMLInputElement} */ (element("file")).files?.[0]?.arrayBuffer();
  let text;
  try {
    // This also drops a byte order mark, which no policy may have.
    text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    throw new Refusal("script.not_text");
  }
  await postAndGo("proposals", { document: text });
}

/** @param {DOMStringMap} data */
export const withdraw = ({ pending }) => postAndGo("withdrawals", { pending });

/** @param {DOMStringMap} data */
export const discard = ({ subject }) => postAndGo(`proposals/${subject}/discard`, {});
