
// Verifies intents and statements against the keys in the policy.

const [PRESENT, VERIFIED] = [1, 4];

function readIntent(bytes) {
  const reader = new Reader(bytes);
  ensure(reader.number(1) === 1, "unknown version");
  const [cluster, keyId, wallet, chain, raw] = [reader.text(), hex(reader.take(32)), reader.text(), reader.text(), reader.sized()];
  const [initiator, name] = [reader.text(), reader.text()];
  reader.take(16); // Creation and expiry times. The summary shows the expiry and the note.
  reader.sized();
  const [body, signature] = [bytes.slice(0, reader.at), reader.take(64)];
  reader.finish();
  return { cluster, keyId, wallet, chain, raw, initiator, name, body, signature };
}

/** A signer's credentials. A machine has one, named `key`. */
function credentialsOf(policy, name) {
  const machine = policy.machine?.find(({ id }) => id === name);
  return machine ? [{ id: "key", kind: "ed25519", key: machine.key }] : (policy.person?.find(({ id }) => id === name)?.credential ?? []);
}

async function checkInitiator(policy, { initiator }, hash, signature) {
  const keys = credentialsOf(policy, initiator).filter(({ kind }) => kind === "ed25519");
  const tries = await Promise.allSettled(keys.map(({ key }) => checkEd25519(unhex(key), hash, signature)));
  ensure(tries.some(({ status }) => status === "fulfilled"), `it is not signed by a key of ${initiator}`);
}

/** The intent with its id, if its initiator has signed it. */
async function checkIntent(policy, bytes) {
  const intent = readIntent(bytes);
  const id = await policyHash("intent", intent.body);
  await checkInitiator(policy, intent, await policyHash("intent/signature", id), intent.signature);
  return { ...intent, id: hex(id) };
}

function readStatement(bytes) {
  const reader = new Reader(bytes);
  ensure(reader.number(1) === 1, "unknown version");
  const [body, person, credential, form] = [reader.sized(), reader.text(), reader.text(), reader.number(1)];
  ensure(form === 1 || form === 2, "unknown signature type");
  const signature = form === 1 ? reader.take(64) : reader.text();
  reader.finish();
  const [kind, ...rows] = textOf(body).split("\n").slice(0, -1);
  const all = (key) => rows.filter((row) => row.startsWith(`${key}: `)).map((row) => row.slice(key.length + 2));
  const field = (key) => all(key)[0];
  ensure(field("person") === person && field("credential") === credential, "it names two signers");
  return { kind, body, person, credential, signature, field, lines: all("line") };
}

/** OpenSSH's PROTOCOL.sshsig and PROTOCOL.u2f. */
async function checkSsh(enrolled, body, armoured) {
  const [, encoded] = /^-----BEGIN SSH SIGNATURE-----\n([^-]+)\n-----END SSH SIGNATURE-----\n*$/.exec(armoured) ?? ensure(false, INVALID);
  const outer = new Reader(unbase64(encoded.replaceAll("\n", "")));
  ensure(textOf(outer.take(6)) === "SSHSIG" && outer.number(4) === 1, INVALID);
  const [publicKey, namespace, reserved, hashName, inner] = [outer.sized(), outer.text(), outer.text(), outer.text(), new Reader(outer.sized())];
  outer.finish();
  ensure(equal(publicKey, unbase64(enrolled.trim().split(/\s+/)[1])), "it was not signed by the enrolled key");
  ensure(namespace === "quorate" && reserved === "" && /^sha(256|512)$/.test(hashName), INVALID);
  const hash = await digest(`SHA-${hashName.slice(3)}`, [body]);
  let message = concat("SSHSIG", ...[namespace, reserved, hashName, hash].map(sized));

  const key = new Reader(publicKey);
  const algorithm = key.text();
  const [isEcdsa, isSecurityKey] = [algorithm.includes("ecdsa"), algorithm.startsWith("sk-")];
  if (isEcdsa) key.sized(); // The name of the curve.
  const point = key.sized();
  ensure(inner.text() === algorithm, INVALID);
  const signature = inner.sized();
  if (isSecurityKey) {
    const flagsAndCounter = inner.take(5);
    ensure(flagsAndCounter[0] & PRESENT, "the security key did not confirm user presence");
    message = concat(await sha256(key.sized()), flagsAndCounter, await sha256(message));
  }
  inner.finish();
  const both = new Reader(signature);
  await (isEcdsa ? checkP256(point, message, number(both.sized()), number(both.sized())) : checkEd25519(point, message, signature));
  return isSecurityKey ? "security key" : "SSH key";
}

/** Web Authentication, 7.2. */
async function checkPasskey({ key, rp_id, origins }, challenge, line) {
  const [, ...parts] = /^webauthn (\S+) (\S+) (\S+)$/.exec(line) ?? ensure(false, INVALID);
  const [authenticator, clientData, signature] = parts.map(unbase64url);
  const [message, spki] = [concat(authenticator, await sha256(clientData)), unbase64url(key)];
  if (spki.length < 65) {
    await checkEd25519(spki.slice(-32), message, signature);
  } else {
    const der = new Reader(signature);
    const integer = () => (ensure(der.number(1) === 2, INVALID), number(der.take(der.number(1))));
    ensure(equal(der.take(2), [0x30, signature.length - 2]), INVALID);
    await checkP256(spki.slice(-65), message, integer(), integer());
    der.finish();
  }
  const client = JSON.parse(new TextDecoder().decode(clientData));
  ensure(client.type === "webauthn.get" && equal(unbase64url(client.challenge), challenge), "the passkey signed a different challenge");
  ensure(origins.includes(client.origin) && !client.crossOrigin && !("topOrigin" in client), "the passkey was used on another page");
  ensure(startsWith(authenticator, await sha256(rp_id)), "the passkey is for another domain");
  ensure((~authenticator[32] & (PRESENT | VERIFIED)) === 0, "the passkey has not verified its user");
  return "passkey";
}

/** Verifies the signature and returns the display name of the key type. */
async function checkApproval(policy, { person, credential, body, signature }) {
  const enrolled = credentialsOf(policy, person).find(({ id }) => id === credential);
  ensure(enrolled, "the policy has no such credential");
  ensure((enrolled.kind === "ed25519") === (typeof signature !== "string"), "the signature type does not match the enrolled key");
  const hash = await policyHash("statement", body);
  if (enrolled.kind === "ssh") return checkSsh(enrolled.key, body, signature);
  if (enrolled.kind === "passkey") return checkPasskey(enrolled, hash, signature);
  await checkEd25519(unhex(enrolled.key), hash, signature);
  return "Ed25519 key";
}
