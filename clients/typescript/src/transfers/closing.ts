// Closing commitments: the nodes' proof that nothing pays under a transfer's idempotency key.

import { bytesToHex, hexToBytes } from "@noble/hashes/utils.js";
import { Reader, taggedHash } from "../codec.js";
import { ensure } from "../errors.js";
import { MAX_NODES } from "../pins.js";
import { checkEd25519 } from "../signatures.js";

const VERSION = 1;
const MAX_HOLDER_SETS = 32;
const MAX_COMMITMENTS = 64;

/** A set of identity keys, and the number of them that must commit. */
export interface Quorum {
  identities: readonly string[];
  needed: number;
}

interface Commitment {
  signer: string;
  quorums: Quorum[];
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
