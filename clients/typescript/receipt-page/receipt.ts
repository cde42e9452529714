// Verifies a whole receipt. Keep the list of checks in cli/evidence/src/receipt/page/page.html in sync with this file.

import { bytesToHex } from "@noble/hashes/utils.js";
import { taggedHash } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { type Intent, Prepared } from "../src/intent.js";
import { childPath, parseChildRange, parseSelector } from "../src/selector.js";
import { type AddressRecords, type VerifiedAddition, verifyAdditions } from "./additions.js";
import { COORDINATOR, type VerifiedEntry, verifyProof } from "./audit.js";
import { fromHex, hasFields, isStringList, parseToml, sha256Of } from "./encoding.js";
import { verifyIntent } from "./initiators.js";
import { deriveKey, type KeyRecord, verifyKey } from "./key.js";
import { canonicalChain, type Policy } from "./policy.js";
import { checkRecipients } from "./recipients.js";
import { checkQuorum, checkRoster, checkTrustAnchor, type Roster } from "./roster.js";
import { type Approval, verifyStatements } from "./statements.js";
import { verifyTransaction } from "./transaction.js";
import { embeddedRequests, type VerifiedTransfer, verifyPayload } from "./transfers.js";

const FORMAT = "quorate/receipt/v1";
const STRING_FIELDS = ["format", "intent", "policy", "request", "signed_tx"];
const NULLABLE_FIELDS = ["release", "replaced"];
const LIST_FIELDS = ["attestations", "lines", "signatures", "statements"];

interface Receipt {
  cluster: Roster;
  request: string;
  lines: string[];
  /** Version 1 of the summary, if `lines` has version 2 and a node or an approver used version 1. */
  lines_v1?: string[];
  intent: string;
  replaced: string | null;
  statements: string[];
  policy: string;
  address_book?: AddressRecords;
  key: KeyRecord;
  attestations: string[];
  release: string | null;
  signatures: string[];
  signed_tx: string;
}

/** The facts that a receipt proves to anyone who trusts its roster. Distrusted nodes are left out. */
export interface VerifiedReceipt {
  receipt: Receipt;
  /** Whether the roster was checked against a trust anchor. */
  isTrusted: boolean;
  /** The payload's format, if only the CLI can verify its signature. */
  unsupportedFormat: string | undefined;
  /** Whether a threshold of trusted nodes logged `lines`. Otherwise a dishonest node may have made them up. */
  isSummaryAttested: boolean;
  additions: VerifiedAddition[];
  /** Whether the recipients could be compared with the additions, if a rule names an address list. */
  areRecipientsChecked: boolean;
  intent: Intent;
  transfers: VerifiedTransfer[];
  path: string;
  policyVersion: number;
  policyHash: string;
  approvals: Approval[];
  confirmedBy: number[];
  attestations: VerifiedEntry[];
  release: VerifiedEntry | undefined;
}

/** Runs a check, and prefixes its error with the name of the receipt field. */
async function inField<T>(name: string, check: () => T | Promise<T>): Promise<T> {
  try {
    return await check();
  } catch (error) {
    throw new Error(`${name}: ${(error as Error).message}`);
  }
}

function hashOfLines(lines: string[]): string {
  return bytesToHex(sha256Of(lines.map((line) => `${line}\n`).join("")));
}

/** Checks the top-level fields. `address_book`, `cluster` and `key` are checked where they are verified. */
async function parseReceipt(text: string): Promise<Receipt> {
  const json = await inField("it is not a receipt", () => JSON.parse(text));
  const listFields = json?.lines_v1 === undefined ? LIST_FIELDS : [...LIST_FIELDS, "lines_v1"];
  const objects = json?.address_book === undefined ? ["cluster", "key"] : ["address_book", "cluster", "key"];
  ensure(
    hasFields(json, [...objects, ...STRING_FIELDS, ...NULLABLE_FIELDS, ...listFields]) &&
      json.format === FORMAT &&
      STRING_FIELDS.every((name) => typeof json[name] === "string") &&
      NULLABLE_FIELDS.every((name) => json[name] === null || typeof json[name] === "string") &&
      listFields.every((name) => isStringList(json[name])),
    `it is not a receipt in the format ${FORMAT}`,
  );
  return json;
}

/** Checks that a threshold of nodes names each approver, and that no approver named by all nodes is missing. */
function checkApprovers(approvals: Approval[], attestations: VerifiedEntry[], threshold: number): void {
  const lists = attestations.map(({ entry }) => entry.details.approvers ?? []);
  const count = (name: string) => lists.filter((names) => names.includes(name)).length;
  for (const { person } of approvals) {
    ensure(count(person) >= threshold, `too few nodes have counted an approval by ${person}`);
  }
  for (const name of lists[0] ?? []) {
    ensure(
      count(name) < lists.length || approvals.some(({ person }) => person === name),
      `the nodes counted an approval by ${name} that is missing from the receipt`,
    );
  }
}

/** Throws if any check fails. `trustAnchor` is a fingerprint, the text of a cluster file, or empty. */
export async function verifyReceipt(text: string, trustAnchor: string, distrusted: number[]): Promise<VerifiedReceipt> {
  const receipt = await parseReceipt(text);
  const { cluster: roster, lines, lines_v1: linesV1, key } = receipt;
  const summaries = linesV1 ? [lines, linesV1] : [lines];
  await inField("cluster", () => checkRoster(roster));
  const isTrusted = trustAnchor.trim() !== "";
  if (isTrusted) checkTrustAnchor(roster, trustAnchor);

  const isCounted = (node: number) => !distrusted.includes(node);
  const withTrustedCosigners = (logged: VerifiedEntry) => ({
    ...logged,
    cosigners: logged.cosigners.filter(isCounted),
  });
  const trustedQuorum = <T extends { node: number }>(signed: T[]): T[] => {
    const remaining = signed.filter(({ node }) => isCounted(node));
    ensure(remaining.length >= roster.threshold, "it depends on nodes that you distrust or that are retired");
    return remaining;
  };

  const allAttestations = await inField("attestations", async () => {
    ensure(receipt.attestations.length <= roster.nodes.length, "there are more attestations than nodes");
    const all = await Promise.all(
      receipt.attestations.map((proof) => verifyProof(proof, roster, "share", receipt.request)),
    );
    checkQuorum(
      roster,
      all.map(({ node }) => node),
    );
    return all;
  });
  const attestations = await inField("attestations", () => trustedQuorum(allAttestations).map(withTrustedCosigners));
  const details = attestations.map(({ entry }) => entry.details);
  const rootKey = await inField("key", () => verifyKey(roster, key));
  const confirmedBy = await inField("key", () => trustedQuorum(key.confirmations).map(({ node }) => node));
  const policyHash = bytesToHex(taggedHash("policy", receipt.policy));
  const policy = await inField("policy", () => {
    ensure(
      details.every((logged) => logged.policy === policyHash),
      "the nodes signed under a different policy",
    );
    return parseToml("it", receipt.policy) as Policy;
  });
  // Nodes that the receipt's own policy has retired never count.
  const retired = policy.retired_nodes ?? [];
  if (retired.some(isCounted)) return verifyReceipt(text, trustAnchor, [...distrusted, ...retired]);
  const isLogged = (summary: string[]) =>
    allAttestations.some(({ entry }) => entry.details.lines_sha256 === hashOfLines(summary));
  const linesHash = hashOfLines(lines);
  const summaryAttestations = details.filter((logged) => logged.lines_sha256 === linesHash).length;
  await inField("lines", () => {
    const hashes: unknown[] = summaries.map(hashOfLines);
    ensure(
      summaries.flat().every((line) => !line.includes("\n")) &&
        summaryAttestations > 0 &&
        details.every((logged) => hashes.includes(logged.lines_sha256)),
      "the nodes logged a different transaction summary",
    );
  });
  const request = await inField("intent", () => verifyIntent(policy, Prepared.fromBytes(fromHex(receipt.intent))));
  const { intent } = request;
  const path = await inField("intent", () => {
    ensure(
      request.id === receipt.request && intent.cluster_id === roster.id,
      "it does not match the request ID or the cluster",
    );
    const { id: walletId, child } = parseSelector(intent.wallet);
    const wallet = policy.wallet?.find(({ id }) => id === walletId);
    ensure(
      intent.key_id === key.id && wallet?.key_id === key.id && canonicalChain(wallet.chain) === intent.chain,
      "its wallet has another key or chain",
    );
    if (child === undefined) return wallet.path ?? "m";
    ensure(wallet.children, "its wallet has no deposit addresses");
    return ["m", ...childPath(parseChildRange(wallet.children), child)].join("/");
  });
  const { raw, transfers } = await inField("intent", () => verifyPayload(policy, request));
  const embedded = transfers.flatMap(embeddedRequests);
  const replaced = await inField("replaced", async () => {
    if (receipt.replaced === null) return undefined;
    const earlier = await verifyIntent(policy, Prepared.fromBytes(fromHex(receipt.replaced)));
    const count = details.filter(({ replaces }) => replaces === earlier.id).length;
    ensure(count >= roster.threshold, "too few nodes have counted its approvals");
    return earlier;
  });
  const { approvals, blockhashes } = await inField("statements", () =>
    verifyStatements(receipt.statements, { policy, policyHash, request, replaced, embedded, summaries }),
  );
  await inField("lines", () => {
    ensure(
      !linesV1 || isLogged(linesV1) || approvals.some(({ summary }) => summary === linesV1),
      "no node or approver used version 1 of the summary",
    );
  });
  await inField("statements", () => checkApprovers(approvals, attestations, roster.threshold));
  const { additions, areRecipientsChecked } = await inField("address_book", async () => {
    const { address_book: records } = receipt;
    const signedMs = Math.max(...attestations.map(({ entry }) => entry.at_ms));
    const additions = records === undefined ? [] : await verifyAdditions(records, receipt.policy, signedMs);
    const payment = { policy, chain: intent.chain, lines, attestations, threshold: roster.threshold };
    const used = additions.flatMap(({ entries }) => entries);
    return { additions, areRecipientsChecked: checkRecipients(used, payment) };
  });

  const signatures = await inField("signatures", () => receipt.signatures.map((signature) => fromHex(signature)));
  const unsupportedFormat = await inField("signatures", () =>
    verifyTransaction(
      { ...deriveKey(rootKey, path), chain: intent.chain },
      { raw, signatures, signedTx: fromHex(receipt.signed_tx), blockhashes },
    ),
  );
  const release = await inField("release", async () => {
    if (receipt.release === null) return undefined;
    const logged = await verifyProof(receipt.release, roster, "signature", receipt.request);
    ensure(
      logged.node === COORDINATOR && logged.entry.details.signatures_sha256 === bytesToHex(sha256Of(...signatures)),
      "it records different signatures",
    );
    return logged.cosigners.some(isCounted) ? withTrustedCosigners(logged) : undefined;
  });
  return {
    receipt,
    isTrusted,
    unsupportedFormat,
    isSummaryAttested: summaryAttestations >= roster.threshold,
    additions,
    areRecipientsChecked,
    intent,
    transfers,
    path,
    policyVersion: policy.version,
    policyHash,
    approvals,
    confirmedBy,
    attestations,
    release,
  };
}
