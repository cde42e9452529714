
// Verifies a whole receipt. Keep the list of checks in page.html in sync with this file.

const FIELDS = "attestations cluster format intent key lines policy release replaced request signatures signed_tx statements";
const MAX_STATEMENTS = 256;

/** Prefixes errors from a check with the name of the receipt field. */
async function part(name, check) {
  try {
    return await check();
  } catch (error) {
    throw error instanceof LeftToCommand ? error : new Error(`${name}: ${error.message}`);
  }
}

const hasFields = (object, names) => Object.keys(object ?? {}).sort().join(" ") === names;

async function fingerprintOf({ id, threshold, nodes }) {
  const lines = nodes.map((identity, at) => `node: ${at + 1} ${identity}\n`);
  return hex(await sha256(`quorate/roster/v1\ncluster: ${id}\nthreshold: ${threshold}\n`, ...lines));
}

function checkRoster(roster) {
  const { id, threshold, nodes } = roster;
  ensure(hasFields(roster, "id nodes threshold") && typeof id === "string" && /^[!-~]+$/.test(id), "invalid cluster description");
  ensure(nodes.length <= 32 && new Set(nodes.map((key) => hex(unhex(key, 32)))).size === nodes.length, "node keys must be distinct");
  ensure(Number.isInteger(threshold) && threshold >= 2 && threshold <= nodes.length, "the threshold must be between 2 and the number of nodes");
}

/** Checks the roster against the verifier's fingerprint or cluster file. Returns false if there is none. */
async function isTrusted(roster, own) {
  if (own.trim() === "") return false;
  const digits = own.replace(/[\s:]/g, "").toLowerCase();
  if (/^[0-9a-f]{64}$/.test(digits)) {
    ensure(digits === (await fingerprintOf(roster)), "the receipt's cluster, threshold or nodes do not match your fingerprint");
    return true;
  }
  ensure(own.includes("cluster_id"), "your input is neither a fingerprint of 64 hexadecimal digits nor a cluster file");
  const { cluster_id, threshold, node } = await part("your cluster file", () => readToml(own));
  const isOwn = (key, at) => node?.some(({ index, identity }) => Number(index) === at + 1 && identity === key);
  const isWithin = cluster_id === roster.id && Number(threshold) === roster.threshold && roster.nodes.every(isOwn);
  ensure(isWithin, "the receipt's cluster, threshold or nodes do not match your cluster file");
  return true;
}

/** Parses the list of distrusted node numbers. */
function readNodes(text) {
  const words = text.split(/[\s,]+/).filter(Boolean);
  ensure(words.every((word) => /^[1-9]\d*$/.test(word)), "distrusted nodes must be numbers, such as 1, 3");
  return words.map(Number);
}

function checkQuorum({ threshold, nodes }, numbers) {
  const inOrder = numbers.every((node, at) => Number.isInteger(node) && node > (numbers[at - 1] ?? 0) && node <= nodes.length);
  ensure(inOrder, "each node must appear once, in ascending order");
  ensure(numbers.length >= threshold, `signed by ${numbers.length} nodes, but ${threshold} are required`);
}

async function checkKey(roster, key) {
  ensure(hasFields(key, "chain_code confirmations id name public_key scheme") && typeof key.name === "string", "invalid key description");
  const root = { scheme: key.scheme, key: unhex(key.public_key), chainCode: unhex(key.chain_code, 32) };
  const fields = [roster.id, key.name, unhex(key.id, 32), key.scheme, root.key, root.chainCode];
  const hash = await tagged("quorate/link/key/v1", fields.map((field) => concat(new Uint8Array(4), sized(field))));
  checkQuorum(roster, key.confirmations.map(({ node }) => node));
  for (const { node, signature } of key.confirmations) await checkEd25519(unhex(roster.nodes[node - 1]), hash, unhex(signature));
  return root;
}

/** The approvals, and the blockhashes that the initiator has signed. */
async function checkStatements(receipt, { policy, hash, intent, replaced, attestations }) {
  ensure(receipt.statements.length <= MAX_STATEMENTS, `there are more than ${MAX_STATEMENTS}`);
  const [votes, blockhashes, bodies] = [[], [], new Set()];
  for (const bytes of receipt.statements) {
    const statement = readStatement(unhex(bytes));
    const { kind, body, person, field, lines } = statement;
    ensure(!bodies.has(hex(body)) && field("cluster") === intent.cluster, "a statement appears twice or is for another cluster");
    bodies.add(hex(body));
    if (kind === "quorate/blockhash/v1") {
      ensure(field("request") === intent.id && person === intent.initiator, "a blockhash is for another request");
      await checkInitiator(policy, intent, await policyHash("statement", body), statement.signature);
      blockhashes.push(field("blockhash"));
      continue;
    }
    if (person === policy.gate?.id) {
      // Its signature covers the decoded transaction, which only the CLI has. It is not an approval and is not shown.
      const isAnswer = kind === "quorate/approval/v1" && /^risk gate: (go|ask)$/.test(lines[0]);
      ensure(isAnswer && field("request") === intent.id, "the risk gate has refused, or has answered about another request");
      continue;
    }
    ensure(kind === "quorate/approval/v1" && field("decision") === "approve", "a statement is not an approval");
    const how = await checkApproval(policy, statement);
    const isCarriedOver = replaced !== undefined && field("request") === replaced.id;
    // The summary may be preceded by headlines that use names from the policy.
    const isAbout = field("request") === intent.id && equal(lines.slice(-receipt.lines.length), receipt.lines);
    ensure((isAbout || isCarriedOver) && field("policy") === hash, `${person} has approved another request, or under another policy`);
    votes.push({ person, credential: statement.credential, how, issued: field("issued"), isCarriedOver });
  }
  const counted = attestations.map(({ entry }) => entry.details.approvers ?? []);
  for (const { person } of votes) {
    ensure(counted.filter((names) => names.includes(person)).length >= receipt.cluster.threshold, `too few nodes have counted an approval by ${person}`);
  }
  for (const name of counted[0].filter((one) => counted.every((names) => names.includes(one)))) {
    ensure(votes.some(({ person }) => person === name), `the nodes counted an approval by ${name} that is missing from the receipt`);
  }
  return { votes, blockhashes };
}

/** Verifies a receipt and returns what it proves. `own` is the verifier's fingerprint or cluster file, or empty. Throws if any check fails. */
async function checkReceipt(text, own, distrusted) {
  const receipt = await part("it is not a receipt", () => JSON.parse(text));
  ensure(receipt?.format === "quorate/receipt/v1" && hasFields(receipt, FIELDS), "it is not a receipt in the format quorate/receipt/v1");
  const { cluster: roster, request, lines, key } = receipt;
  await part("cluster", () => checkRoster(roster));
  const trusted = await isTrusted(roster, own);
  const counts = (node) => !distrusted.includes(node);
  const withoutDistrusted = (logged) => ({ ...logged, cosigners: logged.cosigners.filter(counts) });
  const stillEnough = (words) => {
    const rest = words.filter(({ node }) => counts(node));
    ensure(rest.length >= roster.threshold, "it depends on nodes that you distrust");
    return rest;
  };

  const attestations = await part("attestations", async () => {
    ensure(receipt.attestations.length <= roster.nodes.length, "there are more attestations than nodes");
    const all = await Promise.all(receipt.attestations.map((proof) => checkProof(proof, roster, "share", request)));
    checkQuorum(roster, all.map(({ node }) => node));
    return stillEnough(all).map(withoutDistrusted);
  });
  const allSay = (name, value) => attestations.every(({ entry }) => entry.details[name] === value);
  const root = await part("key", () => checkKey(roster, key));
  const confirmations = await part("key", () => stillEnough(key.confirmations));
  const [policy, hash] = await part("policy", async () => {
    const found = hex(await policyHash("policy", receipt.policy));
    ensure(allSay("policy", found), "the nodes signed under a different policy");
    return [readToml(receipt.policy), found];
  });
  await part("lines", async () => {
    const found = hex(await sha256(lines.map((line) => `${line}\n`).join("")));
    const areLines = lines.every((line) => typeof line === "string" && !line.includes("\n"));
    ensure(areLines && allSay("lines_sha256", found), "the nodes logged a different transaction summary");
  });
  const [intent, wallet] = await part("intent", async () => {
    const found = await checkIntent(policy, unhex(receipt.intent));
    ensure(found.id === request && found.cluster === roster.id, "it does not match the request ID or the cluster");
    const entry = policy.wallet.find(({ id }) => id === found.wallet);
    ensure(found.keyId === key.id && entry?.key_id === key.id && entry.chain === found.chain, "its wallet has another key or chain");
    return [found, entry];
  });
  const replaced = await part("replaced", async () => {
    if (receipt.replaced === null) return undefined;
    const found = await checkIntent(policy, unhex(receipt.replaced));
    const naming = attestations.filter(({ entry }) => entry.details.replaces === found.id);
    ensure(naming.length >= roster.threshold, "too few nodes have counted its approvals");
    return found;
  });
  const { votes, blockhashes } = await part("statements", () => checkStatements(receipt, { policy, hash, intent, replaced, attestations }));

  const path = wallet.path ?? "m";
  const signatures = await part("signatures", () => receipt.signatures.map((signature) => unhex(signature)));
  let leftToCommand;
  try {
    await part("signatures", async () => {
      const [child, claimed] = [await derive(root, path.split("/").slice(1).map(Number)), unhex(receipt.signed_tx)];
      const signed = await CHAINS.get(intent.chain.split(":")[0])(child, intent.raw, signatures, { claimed, blockhashes });
      ensure(equal(signed, claimed), "the signed transaction does not match");
    });
  } catch (error) {
    if (!(error instanceof LeftToCommand)) throw error;
    leftToCommand = error.message;
  }
  const release = await part("release", async () => {
    if (receipt.release === null) return undefined;
    const logged = await checkProof(receipt.release, roster, "signature", request);
    ensure(logged.node === 0 && logged.entry.details.signatures_sha256 === hex(await sha256(join(signatures))), "it records different signatures");
    return logged.cosigners.some(counts) ? withoutDistrusted(logged) : undefined;
  });
  const fingerprint = await fingerprintOf(roster);
  return { receipt, trusted, leftToCommand, fingerprint, intent, replaced, path, version: policy.version, hash, votes, confirmations, attestations, release };
}
