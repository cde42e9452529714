// Verifies the address book additions in a receipt: their text, their policy version and their signatures.

import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";
import { taggedHash } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { hasFields, isStringList, parseToml } from "./encoding.js";
import { listOf, type Policy } from "./policy.js";
import { verifyConsent } from "./statements.js";

const MAX_ENTRIES = 10_000;
const MAX_EARLIER_POLICIES = 10_000;
const MAX_POLICY = 1024 * 1024;
const MAX_ADDITION = 704 * 1024;
const MAX_SIGNATURES = 64;
const HEADER =
  /^quorate\/address-addition\/v1\ncluster: (\S+)\npolicy-id: (\S+)\nlist: (\S+)\nissued: \S+\npolicy: ([0-9a-f]{64})\n/;

/** Text, or a range of the lines of the next policy version. */
type Piece = string | [start: number, end: number];

interface SignedAddition {
  text: string;
  entries: number[];
  statements: string[];
}

export interface AddressRecords {
  additions: SignedAddition[];
  earlier_policies: Piece[][];
}

export interface Entry {
  list: string;
  chain: string;
  address: string;
  assets: string[];
  /** Empty if it has none. */
  tag: string;
  label: string;
}

export interface VerifiedAddition {
  id: string;
  /** Only the entries that the receipt uses. */
  entries: Entry[];
  signers: string[];
  policyVersion: number;
}

const isPosition = (value: unknown): value is number => Number.isInteger(value) && (value as number) >= 0;
const hashOf = (text: string) => bytesToHex(taggedHash("policy", text));

function checkFields(records: AddressRecords): void {
  const isAddition = (addition: SignedAddition) =>
    hasFields(addition, ["text", "entries", "statements"]) &&
    typeof addition.text === "string" &&
    addition.text.length <= MAX_ADDITION &&
    Array.isArray(addition.entries) &&
    addition.entries.length > 0 &&
    addition.entries.every((position, at, all) => isPosition(position) && position > (all[at - 1] ?? -1)) &&
    isStringList(addition.statements) &&
    addition.statements.length <= MAX_SIGNATURES;
  ensure(
    hasFields(records, ["additions", "earlier_policies"]) &&
      Array.isArray(records.additions) &&
      records.additions.every(isAddition) &&
      Array.isArray(records.earlier_policies) &&
      records.earlier_policies.every(Array.isArray),
    "it is malformed",
  );
  const count = records.additions.reduce((sum, { entries }) => sum + entries.length, 0);
  ensure(
    count >= 1 && count <= MAX_ENTRIES && records.earlier_policies.length <= MAX_EARLIER_POLICIES,
    `it must have 1 to ${MAX_ENTRIES} entries and at most ${MAX_EARLIER_POLICIES} earlier policies`,
  );
  const texts = new Set(records.additions.map(({ text }) => text));
  ensure(texts.size === records.additions.length, "an addition appears twice");
}

function applyDelta(successor: string, pieces: Piece[]): string {
  const lines = successor.split(/(?<=\n)/);
  const malformed = "an earlier policy is malformed";
  let text = "";
  for (const piece of pieces) {
    if (typeof piece === "string") {
      text += piece;
    } else {
      ensure(Array.isArray(piece) && piece.length === 2 && piece.every(isPosition), malformed);
      ensure(piece[0] <= piece[1] && piece[1] <= lines.length, malformed);
      text += lines.slice(...piece).join("");
    }
    ensure(text.length <= MAX_POLICY, malformed);
  }
  ensure(utf8ToBytes(text).length <= MAX_POLICY, malformed);
  return text;
}

/** `policy` is the version that the addition names. */
async function verifyAddition(addition: SignedAddition, policy: Policy, signedMs: number): Promise<VerifiedAddition> {
  const [, cluster, policyId, list = ""] = HEADER.exec(addition.text) ?? [];
  const quorum = policy.address_list?.find(({ id }) => id === list)?.add;
  ensure(
    quorum && cluster === policy.cluster_id && policyId === policy.policy_id,
    "an addition is for a list that its policy does not define",
  );
  const id = hashOf(addition.text);
  const signers = await Promise.all(addition.statements.map((hex) => verifyConsent(hex, policy, id, signedMs)));
  const isMember = (name: string) =>
    listOf(policy.person?.find((person) => person.id === name)?.groups).includes(quorum.group);
  ensure(
    signers.every(isMember) && new Set(signers).size === signers.length && signers.length >= quorum.min,
    "an addition needs one signature from each member of the list's quorum",
  );
  const rows = addition.text.split("\n").filter((row) => row.startsWith("entry: "));
  const entries = addition.entries.map((position) => {
    const row = rows[position];
    ensure(row, `an addition has no entry ${position}`);
    const [chain = "", address = "", assets = "", tag = "", label = ""] = row.slice("entry: ".length).split("\t");
    return { list, chain, address, assets: assets.split(","), tag, label };
  });
  return { id, entries, signers: signers.sort(), policyVersion: policy.version };
}

/**
 * Verifies each addition under the policy version that it names. The hash chain must lead to that version from
 * `policyText`, which the nodes attest. `signedMs` is the time at which the last node signed the payment.
 */
export async function verifyAdditions(
  records: AddressRecords,
  policyText: string,
  signedMs: number,
): Promise<VerifiedAddition[]> {
  checkFields(records);
  const byPolicy = new Map<string | undefined, SignedAddition[]>();
  for (const addition of records.additions) {
    const named = HEADER.exec(addition.text)?.[4];
    byPolicy.set(named, [...(byPolicy.get(named) ?? []), addition]);
  }
  const verified: VerifiedAddition[] = [];
  const earlier = records.earlier_policies.values();
  for (let text = policyText; ;) {
    const [policy, hash] = [parseToml("a policy", text) as Policy, hashOf(text)];
    for (const addition of byPolicy.get(hash) ?? []) verified.push(await verifyAddition(addition, policy, signedMs));
    byPolicy.delete(hash);
    const delta = earlier.next().value;
    if (!delta) {
      ensure(byPolicy.size === 0, "an addition names a policy that the receipt lacks");
      return verified;
    }
    ensure(byPolicy.size > 0, "no addition needs an earlier policy");
    text = applyDelta(text, delta);
    ensure(hashOf(text) === policy.prev_hash, "an earlier policy is not the one that its successor names");
  }
}
