// Verifies statements against the keys in the policy.

import { bytesToHex } from "@noble/hashes/utils.js";
import { Reader, taggedHash, utf8 } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import type { Prepared } from "../src/intent.js";
import { verifyEd25519Strict } from "./ed25519.js";
import { fromHex } from "./encoding.js";
import { verifyInitiator } from "./initiators.js";
import { verifyPasskeyApproval } from "./passkey.js";
import { credentialsOf, type Policy } from "./policy.js";
import { verifySsh } from "./ssh.js";
import type { EmbeddedRequest } from "./transfers.js";

const MAX_STATEMENTS = 256;
const VERSION = 1;
/** The most that a signer's clock may be ahead of a node's. */
const MAX_SKEW_MS = 5 * 60 * 1000;
/** Signature types: 64 bytes of Ed25519, or text for an SSH signature or a passkey assertion. */
const RAW_SIGNATURE = 1;
const TEXT_SIGNATURE = 2;

interface Statement {
  kind: string | undefined;
  body: Uint8Array;
  person: string;
  credential: string;
  signature: Uint8Array | string;
  /** Returns the first value of a field of the body. */
  field(name: string): string | undefined;
  lines: string[];
}

export interface Approval {
  person: string;
  credential: string;
  keyType: string;
  issued: string;
  /** The approved request, unless it is the receipt's own. */
  givenTo: { kind: "replaced request" | EmbeddedRequest["kind"]; id: string } | undefined;
  /** The version of this request's summary that the approval covers. */
  summary: string[] | undefined;
}

/** The verified data that statements must refer to. */
export interface StatementContext {
  policy: Policy;
  policyHash: string;
  request: Prepared;
  replaced: Prepared | undefined;
  embedded: EmbeddedRequest[];
  /** The versions of the transaction summary. */
  summaries: string[][];
}

function readStatement(bytes: Uint8Array): Statement {
  const reader = new Reader(bytes);
  ensure(reader.number(1) === VERSION, "unknown version");
  const [body, person, credential, type] = [
    reader.field(),
    utf8(reader.field()),
    utf8(reader.field()),
    reader.number(1),
  ];
  ensure(type === RAW_SIGNATURE || type === TEXT_SIGNATURE, "unknown signature type");
  const signature = type === RAW_SIGNATURE ? reader.take(64) : utf8(reader.field());
  reader.finish();
  const [kind, ...rows] = utf8(body).split("\n").slice(0, -1);
  const values = (name: string) =>
    rows.filter((row) => row.startsWith(`${name}: `)).map((row) => row.slice(name.length + 2));
  const field = (name: string) => values(name)[0];
  ensure(
    field("person") === person && field("credential") === credential,
    "a statement's signer does not match its signed text",
  );
  return { kind, body, person, credential, signature, field, lines: values("line") };
}

/** Verifies a person's signature, and returns the display name of the key type. */
async function verifySignature(policy: Policy, { person, credential, body, signature }: Statement): Promise<string> {
  const enrolled = credentialsOf(policy, person).find(({ id }) => id === credential);
  ensure(enrolled, "the policy has no such credential");
  const hash = taggedHash("statement", body);
  const mismatch = "the signature type does not match the enrolled key";
  if (typeof signature !== "string") {
    ensure(enrolled.kind === "ed25519", mismatch);
    await verifyEd25519Strict(fromHex(enrolled.key), hash, signature);
    return "Ed25519 key";
  }
  if (enrolled.kind === "ssh") return verifySsh(enrolled.key, body, signature);
  ensure(enrolled.kind === "passkey", mismatch);
  await verifyPasskeyApproval(enrolled, hash, signature);
  return "passkey";
}

/** Returns whether a signed summary has a transfer's amount and recipient. Only the CLI renders the other lines. */
function showsPayment({ lines }: Statement, { payment }: EmbeddedRequest): boolean {
  return lines.some(
    (line) => line.startsWith(`transfer ${payment.amount} `) && line.endsWith(` to ${payment.recipient}`),
  );
}

async function verifyApproval(statement: Statement, context: StatementContext): Promise<Approval> {
  const { kind, person, credential, field } = statement;
  const { policy, policyHash, request, replaced, embedded, summaries } = context;
  ensure(kind === "quorate/approval/v1" && field("decision") === "approve", "a statement is not an approval");
  const keyType = await verifySignature(policy, statement);
  const givenTo: Approval["givenTo"] =
    replaced && field("request") === replaced.id
      ? { kind: "replaced request", id: replaced.id }
      : embedded.find((it) => it.id === field("request") && showsPayment(statement, it));
  // The summary may be preceded by headlines that use names from the policy.
  const covers = (lines: string[]) => {
    const signed = statement.lines.slice(-lines.length);
    return signed.length === lines.length && signed.every((line, index) => line === lines[index]);
  };
  const summary = field("request") === request.id ? summaries.find(covers) : undefined;
  ensure(
    (summary || givenTo) && field("policy") === policyHash,
    `the approval by ${person} is for another request or policy`,
  );
  const issued = field("issued");
  ensure(issued !== undefined, `the approval by ${person} has no issue time`);
  return { person, credential, keyType, issued, givenTo, summary };
}

/** Verifies a consent to the addition with this ID that was given by `signedMs`, and returns its signer. */
export async function verifyConsent(hex: string, policy: Policy, id: string, signedMs: number): Promise<string> {
  const statement = readStatement(fromHex(hex));
  const { kind, person, field } = statement;
  await verifySignature(policy, statement);
  ensure(
    kind === "quorate/policy/v1" &&
      field("cluster") === policy.cluster_id &&
      field("policy_id") === policy.policy_id &&
      field("version") === "0" &&
      field("policy") === id,
    `the statement by ${person} is not a consent to its addition`,
  );
  ensure(Date.parse(field("issued") ?? "") <= signedMs + MAX_SKEW_MS, `${person} signed an addition after the payment`);
  return person;
}

/** Returns the approvals, and the late blockhashes that the initiator has signed. */
export async function verifyStatements(encoded: string[], context: StatementContext) {
  ensure(encoded.length <= MAX_STATEMENTS, `there are more than ${MAX_STATEMENTS}`);
  const { policy, request, embedded } = context;
  const approvals: Approval[] = [];
  const blockhashes: string[] = [];
  const bodies = new Set<string>();
  for (const hex of encoded) {
    const statement = readStatement(fromHex(hex));
    const { kind, body, person, signature, field, lines } = statement;
    ensure(!bodies.has(bytesToHex(body)), "a statement appears twice");
    bodies.add(bytesToHex(body));
    ensure(field("cluster") === request.intent.cluster_id, "a statement is for another cluster");
    if (kind === "quorate/blockhash/v1") {
      const blockhash = field("blockhash");
      ensure(blockhash && typeof signature !== "string", "malformed blockhash statement");
      ensure(
        field("request") === request.id && person === request.intent.initiator,
        "a blockhash is for another request",
      );
      await verifyInitiator(policy, person, taggedHash("statement", body), signature);
      blockhashes.push(blockhash);
    } else if (person === policy.gate?.id) {
      // The risk gate's signature covers the decoded transaction, which only the CLI has. Its answer is not an
      // approval and is not shown.
      const allows = kind === "quorate/approval/v1" && /^risk gate: (go|ask)$/.test(lines[0] ?? "");
      const isRelated = [request, ...embedded].some(({ id }) => id === field("request"));
      ensure(allows && isRelated, "the risk gate refused, or its answer is for another request");
    } else {
      approvals.push(await verifyApproval(statement, context));
    }
  }
  return { approvals, blockhashes };
}
