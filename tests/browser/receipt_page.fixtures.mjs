// Builds variants of the receipt vectors with generated nodes and keys, for cases that no real cluster has produced.

import { createHash, generateKeyPairSync, sign } from "node:crypto";

const ED25519_PRIME = 2n ** 255n - 19n;
const ED25519_ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;
const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;
const RP_ID = "custody.example";

const bytes = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));
const digest = (name, ...parts) => createHash(name).update(bytes(...parts)).digest();
const sha256 = (...parts) => digest("sha256", ...parts);
const fromHex = (text) => Buffer.from(text, "hex");
const bigEndian = (number, length) => fromHex(number.toString(16).padStart(2 * length, "0"));
const littleEndian = (number) => bigEndian(number, 32).reverse();
const readBigEndian = (buffer) => BigInt(`0x${buffer.toString("hex")}`);
const readLittleEndian = (buffer) => readBigEndian(bytes(buffer).reverse());
/** Encodes each value with a four-byte length prefix. */
const fields = (...values) => bytes(...values.flatMap((value) => [bigEndian(bytes(value).length, 4), value]));
const taggedHash = (tag, ...parts) => sha256(sha256(tag), sha256(tag), ...parts);
const policyHash = (tag, value) => taggedHash(`quorate/policy/v1/${tag}`, fields(value));

export function ed25519Key() {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const expanded = digest("sha512", privateKey.export({ type: "pkcs8", format: "der" }).subarray(-32));
  return {
    point: publicKey.export({ type: "spki", format: "der" }).subarray(-32),
    scalar: (readLittleEndian(expanded) & (2n ** 254n - 8n)) | (2n ** 254n),
    sign: (message) => sign(null, bytes(message), privateKey),
  };
}

/** Signs with a chosen nonce. Also returns the challenge. */
function signWithNonce(key, nonce, message) {
  const challenge = readLittleEndian(digest("sha512", nonce.point, key.point, message)) % ED25519_ORDER;
  return { challenge, signature: bytes(nonce.point, littleEndian((nonce.scalar + challenge * key.scalar) % ED25519_ORDER)) };
}

/** Returns a key whose signatures have the identity point as R. */
export function smallOrderNonceKey() {
  const key = ed25519Key();
  return { ...key, sign: (message) => signWithNonce(key, { point: littleEndian(1n), scalar: 0n }, message).signature };
}

/** Returns a key plus the point of order 2. With `needsCofactor`, its signatures satisfy only the cofactored equation. */
export function mixedOrderKey({ needsCofactor }) {
  const { point, scalar } = ed25519Key();
  // Adding the point of order 2 negates both coordinates.
  const [y, xSign] = [BigInt.asUintN(255, readLittleEndian(point)), readLittleEndian(point) >> 255n];
  const key = { point: littleEndian((ED25519_PRIME - y) | ((1n - xSign) << 255n)), scalar };
  const signMessage = (message) => {
    const { challenge, signature } = signWithNonce(key, ed25519Key(), message);
    return (challenge % 2n === 1n) === needsCofactor ? signature : signMessage(message);
  };
  return { ...key, sign: signMessage };
}

/** Returns a key whose signatures are r and s as minimal signed integers. */
export function p256Key({ highS = false } = {}) {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const spki = publicKey.export({ type: "spki", format: "der" });
  const integer = (number) => bigEndian(number, (number.toString(2).length >> 3) + 1);
  const signMessage = (message) => {
    const signature = sign("sha256", message, { key: privateKey, dsaEncoding: "ieee-p1363" });
    const [r, s] = [signature.subarray(0, 32), signature.subarray(32)].map(readBigEndian);
    // A short integer is valid but rare, and would make the tests depend on chance.
    if ([r, s, P256_ORDER - s].some((number) => number < 2n ** 248n)) return signMessage(message);
    return [r, s > P256_ORDER / 2n === highS ? s : P256_ORDER - s].map(integer);
  };
  return { spki, point: spki.subarray(-65), sign: signMessage };
}

// A credential has `toml`, its lines in the policy, and `sign`, which returns the encoded signature of a statement body.

export function ed25519Credential(key = ed25519Key()) {
  return { toml: `kind = "ed25519"\nkey = "${key.point.toString("hex")}"`, sign: (body) => bytes([1], key.sign(policyHash("statement", body))) };
}

export function sshCredential(algorithm, key, { lineWidth = 70 } = {}) {
  const [isEcdsa, isSecurityKey] = [algorithm.includes("ecdsa"), algorithm.startsWith("sk-")];
  const publicKey = fields(algorithm, ...(isEcdsa ? ["nistp256"] : []), key.point, ...(isSecurityKey ? ["ssh:"] : []));
  const header = fields("quorate", "", "sha512");
  const flagsAndCounter = isSecurityKey ? [1, 0, 0, 0, 1] : [];
  const signBody = (body) => {
    const message = bytes("SSHSIG", header, fields(digest("sha512", body)));
    const signature = key.sign(isSecurityKey ? bytes(sha256("ssh:"), flagsAndCounter, sha256(message)) : message);
    const blob = bytes(fields(algorithm, isEcdsa ? fields(...signature) : signature), flagsAndCounter);
    const encoded = bytes("SSHSIG", bigEndian(1, 4), fields(publicKey), header, fields(blob)).toString("base64");
    const lines = encoded.match(new RegExp(`.{1,${lineWidth}}`, "g"));
    return bytes([2], fields(`-----BEGIN SSH SIGNATURE-----\n${lines.join("\n")}\n-----END SSH SIGNATURE-----\n`));
  };
  return { toml: `kind = "ssh"\nkey = "${algorithm} ${publicKey.toString("base64")}"`, sign: signBody };
}

export function passkeyCredential({ highS, flags = 0b101, clientData = {}, keyEncoding = "base64url" } = {}) {
  const key = p256Key({ highS });
  const origin = `https://${RP_ID}`;
  const signBody = (body) => {
    const authenticatorData = bytes(sha256(RP_ID), [flags], bigEndian(1, 4));
    const json = bytes(JSON.stringify({ type: "webauthn.get", challenge: policyHash("statement", body).toString("base64url"), origin, ...clientData }));
    const integers = bytes(...key.sign(bytes(authenticatorData, sha256(json))).map((integer) => bytes([2, integer.length], integer)));
    const parts = [authenticatorData, json, bytes([0x30, integers.length], integers)];
    return bytes([2], fields(`webauthn ${parts.map((part) => part.toString("base64url")).join(" ")}`));
  };
  return { toml: `kind = "passkey"\nkey = "${key.spki.toString(keyEncoding)}"\nrp_id = "${RP_ID}"\norigins = ["${origin}"]`, sign: signBody };
}

/** Re-attests a receipt with two generated nodes. `details` has each node's changes to its log entry. */
export function reattest(receipt, details) {
  const { cluster, key, request } = receipt;
  const genuine = JSON.parse(JSON.parse(Buffer.from(/^extra (.*)$/m.exec(receipt.attestations[0])[1], "base64")).entry);
  const record = [cluster.id, key.name, fromHex(key.id), key.scheme, fromHex(key.public_key), fromHex(key.chain_code)];
  const recordHash = taggedHash("quorate/link/key/v1", ...record.flatMap((field) => [bigEndian(Buffer.byteLength(field), 8), field]));
  const policy = policyHash("policy", receipt.policy).toString("hex");
  const nodes = details.map((changes, index) => {
    const { point, sign } = ed25519Key();
    const name = `quorate/${cluster.id}/node-${index + 1}`;
    const entry = JSON.stringify({ ...genuine, request, details: { ...genuine.details, policy, ...changes } });
    const origin = `${name}/${"0".repeat(32)}`;
    const checkpoint = `${origin}\n1\n${sha256([0], entry).toString("base64")}\n`;
    const keys = [`${name} ${point.toString("base64")} ${sign(sha256(`quorate/log-key/v1\n${name}\n`, point)).toString("base64")}`];
    const note = bytes(sha256(origin, "\n", [1], point).subarray(0, 4), sign(checkpoint)).toString("base64");
    const proof = `c2sp.org/tlog-proof@v1\nextra ${bytes(JSON.stringify({ entry, keys })).toString("base64")}\nindex 0\n\n${checkpoint}\n— ${origin} ${note}\n`;
    return { identity: point.toString("hex"), proof, confirmation: { node: index + 1, signature: sign(recordHash).toString("hex") } };
  });
  const all = (field) => nodes.map((node) => node[field]);
  return { ...receipt, cluster: { ...cluster, nodes: all("identity") }, key: { ...key, confirmations: all("confirmation") }, attestations: all("proof"), release: null };
}

/**
 * Rebuilds a receipt that alice and bob have approved, with new keys for them and the initiator.
 * `credential` is alice's. `editPolicy` changes the policy's text, and `editRawTx` the transaction's hexadecimal digits.
 * `editStatement` changes the text of each approval. `signer` is the machine or relayer that gets the initiator's new key.
 */
export function rebuild(receipt, { credential = ed25519Credential(), editPolicy = (text) => text, editRawTx = (hex) => hex, editStatement = (text) => text, signer = "backend" }) {
  const [credentials, initiator] = [{ alice: credential, bob: ed25519Credential() }, ed25519Key()];
  const policy = editPolicy(
    receipt.policy
      .replace(/(id = "(alice|bob)"\n[^]*?)kind = "ed25519"\nkey = "\w+"/g, (_, head, person) => head + credentials[person].toml)
      .replace(new RegExp(`(?<=id = "${signer}"\nkey = ")\\w+`), initiator.point.toString("hex")),
  );

  const intent = fromHex(receipt.intent).subarray(0, -64);
  const skipField = (offset) => offset + 4 + intent.readUInt32BE(offset);
  // The transaction follows the version, cluster ID, key ID, wallet and chain.
  const start = skipField(skipField(skipField(1) + 32));
  const rawTx = fromHex(editRawTx(intent.subarray(start + 4, skipField(start)).toString("hex")));
  const unsigned = bytes(intent.subarray(0, start), fields(rawTx), intent.subarray(skipField(start)));
  const id = policyHash("intent", unsigned);
  const request = id.toString("hex");

  const statements = receipt.statements.map(fromHex).map((statement) => {
    const body = editStatement(statement.toString("utf8", 5, 5 + statement.readUInt32BE(1)))
      .replace(receipt.request, request)
      .replace(/(?<=^policy: ).*/m, policyHash("policy", policy).toString("hex"));
    const [, person] = /^person: (.*)/m.exec(body);
    return bytes([1], fields(body, person, "key"), credentials[person].sign(body)).toString("hex");
  });
  const signed = bytes(unsigned, initiator.sign(policyHash("intent/signature", id))).toString("hex");
  return reattest({ ...receipt, policy, request, intent: signed, statements }, [{}, {}]);
}
