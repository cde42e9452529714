// The nodes whose signatures count in a receipt, and their comparison with the user's trust anchor.

import { bytesToHex } from "@noble/hashes/utils.js";
import { matches } from "../src/codec.js";
import { ensure } from "../src/errors.js";
import { fromHex, hasFields, parseToml, sha256Of } from "./encoding.js";

const MAX_NODES = 32;
const MIN_THRESHOLD = 2;

export interface Roster {
  id: string;
  threshold: number;
  /** Identity keys, starting with node 1. */
  nodes: string[];
}

interface ClusterFile {
  cluster_id?: string;
  threshold?: number;
  node?: { index?: number; identity?: string }[];
}

export function checkRoster(roster: Roster): void {
  ensure(
    hasFields(roster, ["id", "nodes", "threshold"]) && matches(roster.id, /^[!-~]+$/),
    "invalid cluster description",
  );
  const { threshold, nodes } = roster;
  ensure(
    nodes.length <= MAX_NODES && new Set(nodes).size === nodes.length,
    `it must have at most ${MAX_NODES} nodes, with distinct keys`,
  );
  for (const identity of nodes) fromHex(identity, 32);
  ensure(
    Number.isInteger(threshold) && threshold >= MIN_THRESHOLD && threshold <= nodes.length,
    `the threshold must be between ${MIN_THRESHOLD} and the number of nodes`,
  );
}

export function identityOf({ nodes }: Roster, node: number): Uint8Array {
  ensure(node <= nodes.length, `the cluster has no node ${node}`);
  return fromHex(nodes[node - 1]);
}

export function fingerprintOf({ id, threshold, nodes }: Roster): string {
  const lines = nodes.map((identity, index) => `node: ${index + 1} ${identity}\n`);
  return bytesToHex(sha256Of(`quorate/roster/v1\ncluster: ${id}\nthreshold: ${threshold}\n`, ...lines));
}

/** Checks the roster against a fingerprint or the text of a cluster file, which may list additional nodes. */
export function checkTrustAnchor(roster: Roster, anchor: string): void {
  const mismatch = "the receipt's cluster, threshold or nodes do not match your";
  const digits = anchor.replace(/[\s:]/g, "").toLowerCase();
  if (/^[0-9a-f]{64}$/.test(digits)) {
    ensure(digits === fingerprintOf(roster), `${mismatch} fingerprint`);
    return;
  }
  ensure(
    anchor.includes("cluster_id"),
    "your input is neither a fingerprint of 64 hexadecimal digits nor a cluster file",
  );
  const file = parseToml("your cluster file", anchor) as ClusterFile;
  const isListed = (key: string, position: number) =>
    file.node?.some(({ index, identity }) => index === position + 1 && identity === key);
  ensure(
    file.cluster_id === roster.id && file.threshold === roster.threshold && roster.nodes.every(isListed),
    `${mismatch} cluster file`,
  );
}

/** Checks that the node numbers are distinct, sorted and reach the threshold. */
export function checkQuorum({ threshold, nodes }: Roster, numbers: number[]): void {
  ensure(
    numbers.every((node, index) => Number.isInteger(node) && node > (numbers[index - 1] ?? 0) && node <= nodes.length),
    "each node must appear once, in ascending order",
  );
  ensure(numbers.length >= threshold, `signed by ${numbers.length} nodes, but ${threshold} are required`);
}
