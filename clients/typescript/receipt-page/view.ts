// Renders the result. File contents are rendered only as text, and only after verification.

import type { VerifiedAddition } from "./additions.js";
import { COORDINATOR, type VerifiedEntry } from "./audit.js";
import type { RoundEnd } from "./payloads.js";
import type { VerifiedReceipt } from "./receipt.js";
import { fingerprintOf } from "./roster.js";
import type { Approval } from "./statements.js";
import type { VerifiedTransfer } from "./transfers.js";

type Content = Node | string;
type VerdictState = "idle" | "busy" | "verified" | "partial" | "consistent" | "refused";

/** Returns an element of page.html. */
export function element<T extends HTMLElement>(id: string): T {
  return document.getElementById(id) as T;
}

function createElement(tag: string, ...children: Content[]): HTMLElement {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

function fillTable(id: string, rows: Content[][]): void {
  const createRow = (cells: Content[]) => createElement("tr", ...cells.map((cell) => createElement("td", cell)));
  element(id).replaceChildren(...rows.map(createRow));
}

function fillDescriptionList(id: string, items: Record<string, Content>): void {
  const pairs = Object.entries(items).map(([name, value]) => [createElement("dt", name), createElement("dd", value)]);
  element(id).replaceChildren(...pairs.flat());
}

function formatTime(iso: string): string {
  return iso.replace("T", " ").replace(/(\.\d+)?Z$/, " UTC");
}

function describeRoundEnd(end: RoundEnd): string {
  switch (end.kind) {
    case "retry":
      return `retried at the request of ${end.request.intent.initiator}`;
    case "observed":
      return `observed as unpaid by ${end.observations.map(({ observer }) => observer).join(", ")}`;
    case "waived":
      return "never signed, as the nodes attest";
  }
}

function transferRow({ request: { id, intent }, payment, ended }: VerifiedTransfer): Content[] {
  const amount = payment.statedAmount || `${payment.amount} base units of ${payment.asset}`;
  const memo = payment.memo && ` with memo ${JSON.stringify(payment.memo)}`;
  return [
    createElement("code", id),
    `${intent.initiator}, with idempotency key ${intent.idempotency_key}`,
    createElement("span", `${amount} to `, createElement("code", payment.recipient), memo),
    ended.map((end, round) => `round ${round}: ${describeRoundEnd(end)}`).join("; ") || "none",
  ];
}

function approvalRow({ person, credential, keyType, issued, givenTo }: Approval): Content[] {
  const request = givenTo
    ? createElement("span", `the ${givenTo.kind} `, createElement("code", givenTo.id))
    : "this request";
  return [createElement("strong", person), `${credential} (${keyType})`, formatTime(issued), request];
}

function additionRows({ entries, signers, policyVersion }: VerifiedAddition): Content[][] {
  return entries.map(({ label, address, tag, list }) => [
    createElement("strong", label),
    createElement("code", tag ? `${address} with memo ${tag}` : address),
    list,
    `${signers.join(", ")}, under policy version ${policyVersion}`,
  ]);
}

function logRow({ node, index, entry, cosigners }: VerifiedEntry): Content[] {
  const event =
    node === COORDINATOR ? ["coordinator", "signature released"] : [`node ${node}`, "signature share released"];
  const names = cosigners.map((cosigner) => `node ${cosigner}`);
  const cosigned = names.length === 0 ? "none" : `${names.length}: ${names.join(", ")}`;
  return [...event, formatTime(new Date(entry.at_ms).toISOString()), index, cosigned];
}

export function showVerdict(state: VerdictState, title: string, explanation: string): void {
  element("verdict").dataset.state = state;
  element("title").textContent = title;
  element("explanation").textContent = explanation;
  element("result").hidden = !["verified", "partial", "consistent"].includes(state);
}

export function showReceipt(verified: VerifiedReceipt): void {
  const { receipt, intent, approvals, attestations, release, unsupportedFormat, isSummaryAttested } = verified;
  const { cluster, key, signed_tx: signedTx } = receipt;
  element("lines").replaceChildren(...receipt.lines.map((line) => createElement("li", line)));
  element("lines-v1").replaceChildren(...(receipt.lines_v1 ?? []).map((line) => createElement("li", line)));
  element("older-summary").hidden = !receipt.lines_v1;
  element("unattested-summary").hidden = isSummaryAttested;
  fillDescriptionList("request", {
    Wallet: `${intent.wallet} on ${intent.chain}`,
    "Requested by": `${intent.initiator}, with idempotency key ${intent.idempotency_key}`,
    Request: createElement("code", receipt.request),
  });
  fillTable("transfers", verified.transfers.map(transferRow));
  element("attempt").hidden = verified.transfers.length === 0;
  fillTable("approvals", approvals.map(approvalRow));
  element("approved").hidden = approvals.length === 0;
  element("unapproved").hidden = approvals.length > 0;
  fillTable("additions", verified.additions.flatMap(additionRows));
  element("address-book").hidden = verified.additions.length === 0;
  fillTable("logs", [...attestations, ...(release ? [release] : [])].map(logRow));
  fillDescriptionList("signature", {
    Key: `${key.name} (${key.scheme}) at ${verified.path}, confirmed by nodes ${verified.confirmedBy.join(", ")}`,
    Policy: createElement("span", `version ${verified.policyVersion}, `, createElement("code", verified.policyHash)),
    Cluster: `${cluster.id}, ${cluster.threshold} of ${cluster.nodes.length} nodes must sign`,
    Fingerprint: createElement("code", fingerprintOf(cluster)),
    Signed: unsupportedFormat
      ? "not checked here"
      : createElement(
          "details",
          createElement("summary", `${signedTx.length / 2} bytes`),
          createElement("code", signedTx),
        ),
  });

  const signatureCaveat = unsupportedFormat
    ? ` The signature itself was not checked: it covers ${unsupportedFormat}, which only the CLI can decode.`
    : "";
  const summaryCaveat = isSummaryAttested
    ? ""
    : " The transaction summary is not verified: too few nodes logged it. Check it with the CLI.";
  const recipientsCaveat = verified.areRecipientsChecked
    ? ""
    : " The recipients were not compared with the address book: too few log entries list them. Check it with the CLI.";
  const caveat = signatureCaveat + summaryCaveat + recipientsCaveat;
  if (!verified.isTrusted) {
    const advice = "Get the fingerprint from the cluster's operator and enter it above.";
    const explanation = `Anyone can create such a receipt with their own nodes. ${advice}${caveat}`;
    showVerdict("consistent", "Not verified: internally consistent only", explanation);
  } else if (caveat) {
    showVerdict(
      "partial",
      "Partly verified",
      `The request, its approvals and the nodes' attestations are valid.${caveat}`,
    );
  } else {
    const attested = `${attestations.length} nodes of the cluster that you trust attest this request`;
    showVerdict("verified", "Verified", `${attested}, and the wallet's key has signed it.`);
  }
}
