// All passkey operations. The server supplies no challenge: each is hashed here, from checked bytes.
import { hex, sha256, tagged, taggedList, unhex } from "./encoding.js";
import { Refusal, element, post } from "./page.js";

// Layout of the authenticator data: WebAuthn, section 6.1.
const FLAGS_AT = 32;
const BACKUP_ELIGIBLE = 1 << 3;

/** The kinds of statement that each button may sign. @type {Record<string, string[]>} */
const KINDS = {
  approve: ["approval"],
  freeze: ["freeze"],
  lift: ["lift", "unfreeze"],
  policy: ["policy"],
  reject: ["approval"],
  suspend: ["suspend"],
};

/** @param {ArrayBuffer} challenge @param {string} [id] The only passkey that may answer. */
async function assertion(challenge, id) {
  const credential = await navigator.credentials.get({
    publicKey: {
      challenge,
      rpId: location.hostname,
      userVerification: "required",
      allowCredentials: id ? [{ type: "public-key", id: unhex(id) }] : [],
    },
  });
  if (!(credential instanceof PublicKeyCredential && credential.response instanceof AuthenticatorAssertionResponse)) {
    throw new Refusal("script.cancelled");
  }
  const { authenticatorData, clientDataJSON, signature } = credential.response;
  return {
    credential_id: hex(credential.rawId),
    authenticator_data: hex(authenticatorData),
    client_data_json: hex(clientDataJSON),
    signature: hex(signature),
  };
}

/** Splits a text into its first line and a test of the values that it has for a key. @param {string} text */
function parse(text) {
  const [kind, ...rest] = text.split("\n");
  /** @param {string} key @param {(string | null | undefined)[]} values */
  const says = (key, values) => {
    const lines = rest.filter((line) => line.startsWith(`${key}: `));
    return lines.length === values.length && values.every((value, at) => lines[at] === `${key}: ${value}`);
  };
  return { kind, says };
}

/** Returns whether a line contains a text as whole words, like `quotes` in pages/review.rs. @param {string} line @param {string} text */
function quotes(line, text) {
  const spaced = (/** @type {string} */ words) => ` ${words.replace(/[()]/g, " ")} `;
  return spaced(line).includes(spaced(text));
}

/** Returns the text of the elements in the part of the page that shows a request. @param {string} request @param {string} selector */
function shown(request, selector) {
  const parts = document.querySelectorAll(`[data-request="${CSS.escape(request)}"] ${selector}`);
  return Array.from(parts, (part) => part.textContent ?? "");
}

/** Returns whether a statement matches the button and the page. @param {string} text @param {string} action @param {string} subject */
async function isOnDisplay(text, action, subject, reason = "") {
  const { kind, says } = parse(text);
  if (!KINDS[action]?.some((name) => kind === `quorate/${name}/v1`) || !says("person", [document.body.dataset.person])) return false;
  if (action === "policy") return says("policy", [hex(await tagged("policy", element("document").textContent ?? ""))]);
  if (action === "suspend") return ["holder", "suspended"].every((key, at) => says(key, [subject.split("/")[at]]));
  if (action === "freeze" || action === "lift") return true;
  if (!says("request", [subject]) || !says("decision", [action])) return false;
  if (action === "reject") {
    // A rejection counts whatever its lines are, but they must not put a reason into the user's mouth.
    const encoded = String(new URLSearchParams({ reason })).slice("reason=".length).replaceAll("+", " ");
    return reason ? says("line", [`reason: ${encoded}`]) : !text.includes("\nline: reason: ");
  }
  const lines = shown(subject, "[data-line]");
  return says("line", lines) && shown(subject, "[data-quoted]").every((value) => lines.some((line) => quotes(line, value)));
}

/** @param {string} action @param {string} subject */
export async function sign(action, subject, reason = "") {
  const { text = "", credential_id } = await post("statements", { action, subject, reason });
  if (!(await isOnDisplay(text, action, subject, reason))) throw new Refusal("script.differs");
  return post("signatures", { text, answer: await assertion(await tagged("statement", text), credential_id) });
}

/** Approves exactly these requests with one prompt. @param {string[]} requests */
export async function signBatch(requests) {
  if (requests.length === 1) return sign("approve", requests[0]);
  /** @type {{ texts: string[], credential_id?: string }} */
  const { texts, credential_id } = await post("approvals/statements", { requests });
  const matches = await Promise.all(texts.map((text, at) => isOnDisplay(text, "approve", requests[at] ?? "")));
  if (texts.length !== requests.length || !matches.every(Boolean)) throw new Refusal("script.differs");
  const challenge = await taggedList("statement/batch", await Promise.all(texts.map((text) => tagged("statement", text))));
  return post("approvals/signatures", { texts, answer: await assertion(challenge, credential_id) });
}

/** @param {ArrayBuffer} intent Encoded by this page. @param {string} [credential] */
export const authorizeTransfer = async (intent, credential) => assertion(await tagged("transfer/authorization", intent), credential);

/** Signs the removal of one recipient or addition, and of nothing else. @param {Record<string, string>} target */
export async function signRemoval(target) {
  const { removal = "", text = "", credential_id } = await post("addresses/removal", target);
  const [record, statement] = [parse(removal), parse(text)];
  const recipient = [target.chain, target.address, target.tag].filter(Boolean).join("\t");
  // A removal carries its statement's nonce as the id of an addition that cannot exist.
  const nonce = "0".repeat(32) + /^nonce: (.*)$/m.exec(text)?.[1];
  const isRequested =
    record.kind === "quorate/address-removal/v1" &&
    record.says("list", [target.list]) &&
    record.says("addition", target.addition ? [nonce, target.addition] : [nonce]) &&
    record.says("recipient", target.addition ? [] : [recipient]) &&
    statement.kind === "quorate/policy/v1" &&
    statement.says("person", [document.body.dataset.person]) &&
    statement.says("policy", [hex(await tagged("policy", removal))]);
  if (!isRequested) throw new Refusal("script.differs");
  return post("addresses/remove", { removal, text, answer: await assertion(await tagged("statement", text), credential_id) });
}

/** @param {boolean} despite_counter */
export async function signIn(despite_counter) {
  const { ticket = "" } = await post("challenges", {});
  await post("sessions", { ticket, despite_counter, answer: await assertion(await sha256("quorate/console/v1/sign-in\n", ticket)) });
}

/** Creates a passkey and returns its public data. @param {string} person @param {number[]} algorithms */
export async function create(person, algorithms) {
  const random = () => crypto.getRandomValues(new Uint8Array(32));
  const credential = await navigator.credentials.create({
    publicKey: {
      challenge: random(),
      rp: { id: location.hostname, name: "Quorate" },
      // With a reused id, the device would overwrite a passkey that the policy still has.
      user: { id: random(), name: person, displayName: person },
      pubKeyCredParams: algorithms.map((alg) => ({ type: "public-key", alg })),
      authenticatorSelection: { residentKey: "required", userVerification: "required" },
    },
  }).catch((/** @type {unknown} */ error) => {
    // Browsers report a device that offers only RS256 in the same way as a cancelled prompt.
    const isDeclined = error instanceof DOMException && ["NotAllowedError", "NotSupportedError"].includes(error.name);
    throw isDeclined ? new Refusal("script.not_created") : error;
  });
  if (!(credential instanceof PublicKeyCredential && credential.response instanceof AuthenticatorAttestationResponse)) {
    throw new Refusal("script.cancelled");
  }
  const key = credential.response.getPublicKey();
  if (!key) throw new Refusal("script.unsupported");
  const flags = new DataView(credential.response.getAuthenticatorData()).getUint8(FLAGS_AT);
  return { key: hex(key), credential_id: hex(credential.rawId), synced: (flags & BACKUP_ELIGIBLE) !== 0 };
}
