// Inclusion proofs of audit log entries: C2SP tlog-proof, signed-note and tlog-cosignature, over an RFC 6962 tree.

import { bytesToNumberBE, equalBytes } from "@noble/curves/utils.js";
import { utf8ToBytes } from "@noble/hashes/utils.js";
import { base64 } from "@scure/base";
import { Reader, startsWith, utf8 } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { INVALID } from "../src/signatures.js";
import { verifyEd25519Strict } from "./ed25519.js";
import { sha256Of } from "./encoding.js";
import { identityOf, type Roster } from "./roster.js";

/** The node number that stands for the coordinator. */
export const COORDINATOR = 0;

const MAX_PROOF = 256 * 1024;
const LEAF = Uint8Array.of(0);
const BRANCH = Uint8Array.of(1);
const LOG_SIGNATURE = Uint8Array.of(1);
const COSIGNATURE = Uint8Array.of(4);
const LOG_KEY = /^(quorate\/([^/]+)\/(?:node-([1-9]\d?)|coordinator)) (\S+)(?: (\S+))?$/;
const PROOF =
  /^c2sp\.org\/tlog-proof@v1\nextra (\S+)\nindex (0|[1-9]\d*)\n((?:\S+\n)*)\n((\S+)\n([1-9]\d*)\n(\S+)\n)\n((?:— \S+ \S+\n)+)$/;

/** An amount that leaves the wallet. The fee has no recipient. */
export interface Debit {
  asset: string;
  amount: string;
  to: string | null;
}

interface AuditEntry {
  v: number;
  kind: string;
  request: string;
  at_ms: number;
  details: {
    approvers?: string[];
    debits?: Debit[];
    lines_sha256?: string;
    policy?: string;
    replaces?: string;
    rules?: string[];
    signatures_sha256?: string;
  };
}

/** An entry whose inclusion proof is verified. */
export interface VerifiedEntry {
  /** The node that owns the log, or `COORDINATOR`. */
  node: number;
  index: string;
  entry: AuditEntry;
  cosigners: number[];
}

interface LogKey {
  name: string;
  node: number;
  publicKey: Uint8Array;
}

/** Parses a log's key. A node's log key must be signed by the node's identity key. */
async function verifyLogKey(line: string, roster: Roster): Promise<LogKey> {
  const [, name = "", cluster, number, key = "", endorsement] = LOG_KEY.exec(line) ?? [];
  ensure(cluster === roster.id && !number === !endorsement, "a key does not belong to a log of this cluster");
  const [node, publicKey] = [Number(number ?? COORDINATOR), base64.decode(key)];
  if (endorsement) {
    const hash = sha256Of(`quorate/log-key/v1\n${name}\n`, publicKey);
    await verifyEd25519Strict(identityOf(roster, node), hash, base64.decode(endorsement));
  }
  return { name, node, publicKey };
}

function merkleRoot(entry: string, index: bigint, size: bigint, path: Uint8Array[]): Uint8Array {
  ensure(index < size, "the entry's index is beyond the checkpoint");
  let hash = sha256Of(LEAF, entry);
  const siblings = path.values();
  for (let position = index, last = size - 1n; last > 0n; position /= 2n, last /= 2n) {
    // The last node of a level may have no sibling.
    if (position % 2n === 0n && position === last) continue;
    const sibling = siblings.next().value;
    ensure(sibling?.length === 32, "the proof is too short");
    hash = position % 2n === 1n ? sha256Of(BRANCH, sibling, hash) : sha256Of(BRANCH, hash, sibling);
  }
  ensure(siblings.next().done, "the proof is too long");
  return hash;
}

/** Verifies that a log of this cluster has an entry of this kind for this request. */
export async function verifyProof(
  proof: string,
  roster: Roster,
  kind: string,
  request: string,
): Promise<VerifiedEntry> {
  const match = proof.length <= MAX_PROOF && PROOF.exec(proof);
  ensure(match, "malformed proof");
  const [, encodedExtra = "", index = "", path = "", checkpoint = "", origin = "", size = "", root = "", notes = ""] =
    match;
  const extra: { entry: string; keys: string[] } = JSON.parse(utf8(base64.decode(encodedExtra)));
  ensure(extra.keys.length <= roster.nodes.length + 1, "it has more keys than the cluster has logs");
  const [logKey, ...cosignerKeys] = await Promise.all(extra.keys.map((line) => verifyLogKey(line, roster)));
  ensure(
    origin.slice(0, -33) === logKey?.name && /\/[0-9a-f]{32}$/.test(origin),
    "the checkpoint belongs to another log",
  );
  const siblings = path
    .split("\n")
    .slice(0, -1)
    .map((line) => base64.decode(line));
  ensure(
    equalBytes(merkleRoot(extra.entry, BigInt(index), BigInt(size), siblings), base64.decode(root)),
    "the entry is not included in the checkpoint",
  );

  const signers = new Set<LogKey>();
  const witnesses = cosignerKeys.filter(({ node }) => node !== COORDINATOR && node !== logKey.node);
  for (const [, name = "", encoded = ""] of notes.matchAll(/— (\S+) (\S+)\n/g)) {
    const isLogSignature = name === origin;
    const key: LogKey | undefined = isLogSignature ? logKey : witnesses.find((witness) => witness.name === name);
    ensure(key && !signers.has(key), "a cosignature is duplicated or is not from another node of the cluster");
    const reader = new Reader(base64.decode(encoded));
    const keyHash = sha256Of(`${name}\n`, isLogSignature ? LOG_SIGNATURE : COSIGNATURE, key.publicKey);
    ensure(startsWith(keyHash, reader.take(4)), INVALID);
    const header = isLogSignature ? "" : `cosignature/v1\ntime ${bytesToNumberBE(reader.take(8))}\n`;
    await verifyEd25519Strict(key.publicKey, utf8ToBytes(header + checkpoint), reader.take(64));
    reader.finish();
    signers.add(key);
  }
  ensure(signers.delete(logKey), "the log has not signed the checkpoint");
  ensure(logKey.node !== COORDINATOR || signers.size > 0, "no node has cosigned the coordinator's log");
  const entry: AuditEntry = JSON.parse(extra.entry);
  ensure(
    entry.v === 1 && entry.kind === kind && entry.request === request,
    `it is not a ${kind} entry of this request`,
  );
  const cosigners = Array.from(signers, ({ node }) => node).sort((a, b) => a - b);
  return { node: logKey.node, index, entry, cosigners };
}
