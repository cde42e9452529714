
// Proofs that an entry is in a log: C2SP tlog-proof, signed-note and tlog-cosignature, over the tree of RFC 6962.

const [LOG_SIGNATURE, COSIGNATURE] = [1, 4];

/** A log's key. A node's log key is valid only if signed by the node's identity key. */
async function readLogKey(line, roster) {
  const [, name, cluster, node, key, endorsement] = /^(quorate\/([^/]+)\/(?:node-([1-9]\d?)|coordinator)) (\S+)(?: (\S+))?$/.exec(line) ?? [];
  ensure(cluster === roster.id && !node === !endorsement, "a key does not belong to a log of this cluster");
  const bytes = unbase64(key);
  if (node) {
    ensure(node <= roster.nodes.length, `the cluster has no node ${node}`);
    await checkEd25519(unhex(roster.nodes[node - 1]), await sha256(`quorate/log-key/v1\n${name}\n`, bytes), unbase64(endorsement));
  }
  return { name, node: Number(node ?? 0), bytes };
}

async function rootOf(entry, index, size, path) {
  ensure(index < size, "the entry lies beyond the checkpoint");
  let [hash, at, last] = [await sha256([0], entry), index, size - 1n];
  const siblings = path.values();
  for (; last > 0n; at /= 2n, last /= 2n) {
    // The last node of a level may have no sibling.
    if (at % 2n === 0n && at === last) continue;
    const sibling = siblings.next().value;
    ensure(sibling?.length === 32, "the proof is too short");
    hash = at % 2n === 1n ? await sha256([1], sibling, hash) : await sha256([1], hash, sibling);
  }
  ensure(siblings.next().done, "the proof is too long");
  return hash;
}

/** Verifies a proof. Returns the entry, the log's node (0 for the coordinator) and the cosigners. */
async function checkProof(proof, roster, kind, request) {
  const form = /^c2sp\.org\/tlog-proof@v1\nextra (\S+)\nindex (0|[1-9]\d*)\n((?:\S+\n)*)\n((\S+)\n([1-9]\d*)\n(\S+)\n)\n((?:— \S+ \S+\n)+)$/;
  const [, extra, index, path, body, origin, size, root, notes] = form.exec(proof) ?? ensure(false, "malformed proof");
  const carried = JSON.parse(textOf(unbase64(extra)));
  ensure(carried.keys.length <= roster.nodes.length + 1, "it has more keys than the cluster has logs");
  const [own, ...others] = await Promise.all(carried.keys.map((line) => readLogKey(line, roster)));
  ensure(origin.slice(0, -33) === own.name && /\/[0-9a-f]{32}$/.test(origin), "the checkpoint belongs to another log");
  const found = await rootOf(carried.entry, BigInt(index), BigInt(size), path.split("\n").slice(0, -1).map(unbase64));
  ensure(equal(found, unbase64(root)), "the entry is not under the checkpoint");

  const signers = new Set();
  for (const [, name, encoded] of notes.matchAll(/— (\S+) (\S+)\n/g)) {
    const key = name === origin ? own : others.find((other) => other.name === name && other.node && other.node !== own.node);
    ensure(key && !signers.has(key), "a cosignature is duplicated or is not from another node of the cluster");
    const signature = new Reader(unbase64(encoded));
    const id = await sha256(name, "\n", [key === own ? LOG_SIGNATURE : COSIGNATURE], key.bytes);
    ensure(startsWith(id, signature.take(4)), INVALID);
    const head = key === own ? "" : `cosignature/v1\ntime ${number(signature.take(8))}\n`;
    await checkEd25519(key.bytes, concat(head, body), signature.take(64));
    signature.finish();
    signers.add(key);
  }
  ensure(signers.delete(own), "the log has not signed the checkpoint");
  ensure(own.node || signers.size, "no node has cosigned the coordinator's log");
  const entry = JSON.parse(carried.entry);
  ensure(entry.v === 1 && entry.kind === kind && entry.request === request, `it is not a ${kind} entry of this request`);
  return { node: own.node, index, entry, cosigners: Array.from(signers, (key) => key.node).sort((a, b) => a - b) };
}
