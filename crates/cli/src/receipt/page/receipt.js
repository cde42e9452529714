
// The receipt as a whole. The list in the page says what is checked here; keep the two together.

const FIELDS = "attestations cluster format intent key lines policy release replaced request signatures signed_tx statements";
const MAX_STATEMENTS = 256;

/** Names the field of the file in what a check throws. */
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
  ensure(hasFields(roster, "id nodes threshold") && typeof id === "string" && /^[!-~]+$/.test(id), "it is no cluster");
  ensure(nodes.length <= 32 && new Set(nodes.map((key) => hex(unhex(key, 32)))).size === nodes.length, "each node must have a key of its own");
  ensure(Number.isInteger(threshold) && threshold >= 2 && threshold <= nodes.length, "the threshold must be 2 to the number of nodes");
}

/** Whether the verifier's own fingerprint or cluster file, if there is one, vouches for the roster. */
async function isTrusted(roster, own) {
  if (own.trim() === "") return false;
  const digits = own.replace(/[\s:]/g, "").toLowerCase();
  if (/^[0-9a-f]{64}$/.test(digits)) {
    ensure(digits === (await fingerprintOf(roster)), "the receipt names another cluster, threshold or nodes than your fingerprint");
    return true;
  }
  ensure(own.includes("cluster_id"), "what you trust is neither a fingerprint of 64 hexadecimal digits nor a cluster file");
  const { cluster_id, threshold, node } = await part("your cluster file", () => readToml(own));
  const isOwn = (key, at) => node?.some(({ index, identity }) => Number(index) === at + 1 && identity === key);
  const isWithin = cluster_id === roster.id && Number(threshold) === roster.threshold && roster.nodes.every(isOwn);
  ensure(isWithin, "the receipt names another cluster, threshold or nodes than your cluster file");
  return true;
}

/** The numbers that the verifier has typed. */
function readNodes(text) {
  const words = text.split(/[\s,]+/).filter(Boolean);
  ensure(words.every((word) => /^[1-9]\d*$/.test(word)), "the nodes that no longer count must be numbers, such as 1, 3");
  return words.map(Number);
}

function checkQuorum({ threshold, nodes }, numbers) {
  const inOrder = numbers.every((node, at) => Number.isInteger(node) && node > (numbers[at - 1] ?? 0) && node <= nodes.length);
  ensure(inOrder, "each node must stand once, in the order of their numbers");
  ensure(numbers.length >= threshold, `it has the word of ${numbers.length} nodes, and ${threshold} must sign`);
}

async function checkKey(roster, key) {
  ensure(hasFields(key, "chain_code confirmations id name public_key scheme") && typeof key.name === "string", "it is no key");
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
    ensure(!bodies.has(hex(body)) && field("cluster") === intent.cluster, "one stands twice, or is for another cluster");
    bodies.add(hex(body));
    if (kind === "quorate/blockhash/v1") {
      ensure(field("request") === intent.id && person === intent.initiator, "a blockhash is for another request");
      await checkInitiator(policy, intent, await policyHash("statement", body), statement.signature);
      blockhashes.push(field("blockhash"));
      continue;
    }
    if (person === policy.gate?.id) {
      // Its signature is over the decoded transaction, which only the command has. It is no approval, and nothing of it is shown.
      const isAnswer = kind === "quorate/approval/v1" && /^risk gate: (go|ask)$/.test(lines[0]);
      ensure(isAnswer && field("request") === intent.id, "the risk gate has refused, or has answered about another request");
      continue;
    }
    ensure(kind === "quorate/approval/v1" && field("decision") === "approve", "one is no approval");
    const how = await checkApproval(policy, statement);
    const isCarriedOver = replaced !== undefined && field("request") === replaced.id;
    // Before the lines of the request there may be headlines, in the names of the policy.
    const isAbout = field("request") === intent.id && equal(lines.slice(-receipt.lines.length), receipt.lines);
    ensure((isAbout || isCarriedOver) && field("policy") === hash, `${person} has approved another request, or under another policy`);
    votes.push({ person, credential: statement.credential, how, issued: field("issued"), isCarriedOver });
  }
  const counted = attestations.map(({ entry }) => entry.details.approvers ?? []);
  for (const { person } of votes) {
    ensure(counted.filter((names) => names.includes(person)).length >= receipt.cluster.threshold, `too few nodes have counted an approval by ${person}`);
  }
  for (const name of counted[0].filter((one) => counted.every((names) => names.includes(one)))) {
    ensure(votes.some(({ person }) => person === name), `the nodes have counted an approval by ${name}, which is not there`);
  }
  return { votes, blockhashes };
}

/** What a receipt proves. `own` is the verifier's fingerprint or cluster file, or empty. Throws if anything does not hold. */
async function checkReceipt(text, own, distrusted) {
  const receipt = await part("it is no receipt", () => JSON.parse(text));
  ensure(receipt?.format === "quorate/receipt/v1" && hasFields(receipt, FIELDS), "it is no receipt of the format quorate/receipt/v1");
  const { cluster: roster, request, lines, key } = receipt;
  await part("cluster", () => checkRoster(roster));
  const trusted = await isTrusted(roster, own);
  const counts = (node) => !distrusted.includes(node);
  const withoutDistrusted = (logged) => ({ ...logged, cosigners: logged.cosigners.filter(counts) });
  const stillEnough = (words) => {
    const rest = words.filter(({ node }) => counts(node));
    ensure(rest.length >= roster.threshold, "it rests on the word of nodes that you distrust");
    return rest;
  };

  const attestations = await part("attestations", async () => {
    ensure(receipt.attestations.length <= roster.nodes.length, "there are more than nodes");
    const all = await Promise.all(receipt.attestations.map((proof) => checkProof(proof, roster, "share", request)));
    checkQuorum(roster, all.map(({ node }) => node));
    return stillEnough(all).map(withoutDistrusted);
  });
  const allSay = (name, value) => attestations.every(({ entry }) => entry.details[name] === value);
  const root = await part("key", () => checkKey(roster, key));
  const confirmations = await part("key", () => stillEnough(key.confirmations));
  const [policy, hash] = await part("policy", async () => {
    const found = hex(await policyHash("policy", receipt.policy));
    ensure(allSay("policy", found), "the nodes have signed under another one");
    return [readToml(receipt.policy), found];
  });
  await part("lines", async () => {
    const found = hex(await sha256(lines.map((line) => `${line}\n`).join("")));
    const areLines = lines.every((line) => typeof line === "string" && !line.includes("\n"));
    ensure(areLines && allSay("lines_sha256", found), "the nodes have read the request in other words");
  });
  const [intent, wallet] = await part("intent", async () => {
    const found = await checkIntent(policy, unhex(receipt.intent));
    ensure(found.id === request && found.cluster === roster.id, "it is not the one of this request in this cluster");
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
      ensure(equal(signed, claimed), "the signed transaction is another one");
    });
  } catch (error) {
    if (!(error instanceof LeftToCommand)) throw error;
    leftToCommand = error.message;
  }
  const release = await part("release", async () => {
    if (receipt.release === null) return undefined;
    const logged = await checkProof(receipt.release, roster, "signature", request);
    ensure(logged.node === 0 && logged.entry.details.signatures_sha256 === hex(await sha256(join(signatures))), "it is of other signatures");
    return logged.cosigners.some(counts) ? withoutDistrusted(logged) : undefined;
  });
  const fingerprint = await fingerprintOf(roster);
  return { receipt, trusted, leftToCommand, fingerprint, intent, replaced, path, version: policy.version, hash, votes, confirmations, attestations, release };
}
