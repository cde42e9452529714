
// The user interface. File contents are rendered only as text, and only after verification.

const MAX_FILE = 32 * 1024 * 1024;
const element = (id) => document.getElementById(id);

function make(tag, ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

const rows = (id, all) => element(id).replaceChildren(...all.map((cells) => make("tr", ...cells.map((cell) => make("td", cell)))));
const facts = (id, all) => element(id).replaceChildren(...Object.entries(all).flatMap(([name, value]) => [make("dt", name), make("dd", value)]));
const instant = (text) => text.replace("T", " ").replace(/(\.\d+)?Z$/, " UTC");

function verdict(state, title, text) {
  element("verdict").dataset.state = state;
  element("title").textContent = title;
  element("meaning").textContent = text;
  element("result").hidden = !["verified", "partly", "consistent"].includes(state);
}

function logRow({ node, index, entry, cosigners }) {
  const cosigned = cosigners.length === 0 ? "none" : `${cosigners.length}: ${cosigners.map((one) => `node ${one}`).join(", ")}`;
  return [node ? `node ${node}` : "coordinator", node ? "signature share released" : "signature released", instant(new Date(entry.at_ms).toISOString()), index, cosigned];
}

function show({ receipt, trusted, leftToCommand, fingerprint, intent, replaced, path, version, hash, votes, confirmations, attestations, release }) {
  const { cluster, key } = receipt;
  element("lines").replaceChildren(...receipt.lines.map((line) => make("li", line)));
  facts("request", { Wallet: `${intent.wallet} on ${intent.chain}`, "Requested by": `${intent.initiator}, with idempotency key ${intent.name}`, Request: make("code", intent.id) });
  const about = (vote) => (vote.isCarriedOver ? make("span", "the request that it replaces, ", make("code", replaced.id)) : "this request");
  rows("votes", votes.map((vote) => [make("strong", vote.person), `${vote.credential} (${vote.how})`, instant(vote.issued), about(vote)]));
  element("approved").hidden = votes.length === 0;
  element("unapproved").hidden = votes.length > 0;
  rows("logs", [...attestations, ...(release ? [release] : [])].map(logRow));
  facts("signature", {
    Key: `${key.name} (${key.scheme}) at ${path}, confirmed by nodes ${confirmations.map(({ node }) => node).join(", ")}`,
    Policy: make("span", `version ${version}, `, make("code", hash)),
    Cluster: `${cluster.id}, ${cluster.threshold} of ${cluster.nodes.length} nodes must sign`,
    Fingerprint: make("code", fingerprint),
    Signed: leftToCommand ? "not checked here" : make("details", make("summary", `${receipt.signed_tx.length / 2} bytes`), make("code", receipt.signed_tx)),
  });
  const unchecked = leftToCommand ? ` The signature itself was not checked: it covers ${leftToCommand}, which only the CLI can decode.` : "";
  if (!trusted) {
    const why = "Anyone can create such a receipt with their own nodes. Get the fingerprint from the cluster's operator and enter it above.";
    verdict("consistent", "Not verified: internally consistent only", why + unchecked);
  } else if (leftToCommand) {
    verdict("partly", "Partly verified", `The request, its approvals and the nodes' attestations are valid.${unchecked}`);
  } else {
    verdict("verified", "Verified", `${attestations.length} nodes of the cluster that you trust attest this request, and the wallet's key has signed it.`);
  }
}

/** Decodes UTF-8 or UTF-16, as editors and mail clients may save either. */
async function readFile(file) {
  ensure(file.size <= MAX_FILE, `${file.name} has more than ${MAX_FILE} bytes`);
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = { fffe: "utf-16le", feff: "utf-16be" }[hex(bytes.subarray(0, 2))] ?? "utf-8";
  return new TextDecoder(encoding).decode(bytes);
}

/** Counts started checks, so that only the latest one shows its result. */
let turn = 0;

async function update() {
  const mine = ++turn;
  const [[receipt], [cluster], fingerprint] = [element("receipt").files, element("cluster").files, element("fingerprint").value];
  if (!receipt) return verdict("idle", "Choose a receipt", "It is checked in your browser and is not uploaded.");
  verdict("busy", "Checking…", "");
  try {
    const own = fingerprint.trim() || (cluster ? await readFile(cluster) : "");
    const checked = await checkReceipt(await readFile(receipt), own, readNodes(element("distrust").value));
    if (mine === turn) show(checked);
  } catch (error) {
    if (mine === turn) verdict("refused", "Does not verify", `Do not trust this file's contents. Reason: ${error.message}.`);
  }
}

try {
  await crypto.subtle.importKey("raw", ed25519.encode(ed25519.base), "Ed25519", false, ["verify"]);
  element("inputs").addEventListener("input", update);
  element("inputs").disabled = false;
  update();
} catch {
  verdict("idle", "This browser cannot check receipts", "Ed25519 is not available to this page. Open the file directly in a newer browser, or use the CLI.");
}
