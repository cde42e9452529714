// Closing commitments: the nodes' proof that nothing pays under a transfer's idempotency key.

import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { matches, Reader, taggedHash } from "../codec.js";
import { ensure, malformed } from "../errors.js";
import { checkEd25519 } from "../signatures.js";

const VERSION = 1;
const MAX_NODES = 32;
const MAX_HOLDER_SETS = 32;
const MAX_COMMITMENTS = 64;

/** The nodes whose commitments must prove that a transfer is `void` or `failed`. */
export interface NodePins {
  /** The `identity` of each quota holder in the cluster file, in hexadecimal. */
  identities: readonly string[];
  /** How many of them must commit: at least a majority, the default. Under a strict rule, at least the threshold. */
  needed?: number;
}

/** A set of identity keys, and the number of them that must commit. */
export type Quorum = Required<NodePins>;

interface Commitment {
  signer: string;
  quorums: Quorum[];
}

export function checkNodePins(pins: NodePins): Quorum {
  const given: readonly string[] = Array.isArray(pins?.identities) ? pins.identities : [];
  const valid = given.filter((key) => matches(key, /^[0-9a-f]{64}$/i));
  const identities = [...new Set(valid.map((key) => key.toLowerCase()))];
  const count = identities.length;
  if (count !== given.length || count === 0 || count > MAX_NODES) {
    throw malformed("node_pins", `must have 1 to ${MAX_NODES} distinct identities of 64 hexadecimal digits`);
  }
  const majority = Math.floor(count / 2) + 1;
  const { needed = majority } = pins;
  if (!Number.isInteger(needed) || needed < majority || needed > count) {
    throw malformed("node_pins", `must need between ${majority} and ${count} commitments`);
  }
  return { identities, needed };
}

/** Returns whether enough pinned nodes have given a commitment whose own quorums are all reached. */
export function isClosed(id: string, commitments: unknown, pins: Quorum): boolean {
  if (!Array.isArray(commitments)) return false;
  const valid = commitments.slice(0, MAX_COMMITMENTS).flatMap((text) => {
    try {
      return readCommitment(id, hexToBytes(text));
    } catch {
      // One node's invalid commitment must not block the others.
      return [];
    }
  });
  const counting = valid.filter(({ quorums }) => quorums.every((quorum) => isReached(quorum, valid)));
  return isReached(pins, counting);
}

function isReached({ identities, needed }: Quorum, commitments: Commitment[]): boolean {
  return identities.filter((key) => commitments.some(({ signer }) => signer === key)).length >= needed;
}

function readCommitment(id: string, bytes: Uint8Array): Commitment {
  const reader = new Reader(bytes);
  ensure(reader.number(1) === VERSION, "its version is unknown");
  ensure(bytesToHex(reader.take(32)) === id, "it is for another transfer");
  const signer = reader.take(32);
  ensure(reader.number(1) <= 1, "its observation flag is invalid");
  const quorums = readList(reader, MAX_HOLDER_SETS, () => readQuorum(reader));
  const digest = taggedHash("transfer/closing", bytes.subarray(0, reader.offset));
  checkEd25519(signer, digest, reader.take(64));
  reader.finish();
  return { signer: bytesToHex(signer), quorums };
}

function readQuorum(reader: Reader): Quorum {
  const needed = reader.number(1);
  const identities = readList(reader, MAX_NODES, () => bytesToHex(reader.take(32)));
  const isAscending = identities.every((key, index) => (identities[index - 1] ?? "") < key);
  ensure(isAscending, "its quota holders are not in ascending order");
  return { identities, needed };
}

function readList<T>(reader: Reader, limit: number, readItem: () => T): T[] {
  const length = reader.number(1);
  ensure(length <= limit, "a list is too long");
  return Array.from({ length }, readItem);
}
