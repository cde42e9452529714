// Continues the books of a cluster's stopped watcher, with rows that anvil cannot cause.
import { createHash, createPrivateKey, sign } from "node:crypto";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import grpc from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

/** The start of an Ed25519 key in PKCS #8, before its seed: RFC 8410, section 10.3. */
const PKCS8 = "302e020100300506032b657004220420";

/** @param {Buffer[]} parts */
const sha256 = (...parts) => createHash("sha256").update(Buffer.concat(parts)).digest();

/** @param {Buffer} page */
function pageHash(page) {
  const [tag, length] = [sha256(Buffer.from("quorate/policy/v1/books/page")), Buffer.alloc(4)];
  length.writeUInt32BE(page.length);
  return sha256(tag, tag, length, page);
}

/** @param {import("./cluster.js").Cluster} cluster @param {object[]} rows Each gets an id, and the books' last block. */
export async function appendPage(cluster, rows, fields = {}) {
  const includeDirs = [fileURLToPath(new URL("../../../proto/proto", import.meta.url))];
  const Books = grpc.makeClientConstructor(/** @type {grpc.ServiceDefinition} */ (loadSync("quorate/v1/books.proto", { includeDirs })["quorate.v1.Books"]), "Books");
  const [trusted, key, certificate] = ["coordinator/tls.pem", "client/tls.key", "client/tls.pem"].map((name) => cluster.read(`c/${name}`));
  const credentials = grpc.credentials.createSsl(Buffer.concat([trusted, cluster.read("c/ca/ca.pem")]), key, certificate, { checkServerIdentity: () => undefined });
  const client = new Books(String(/127\.0\.0\.1:\d+/.exec(String(cluster.read("c/cluster.toml")))), credentials, { "grpc.ssl_target_name_override": "localhost" });
  /** @param {string} method @param {object} request */
  const call = (method, request) => promisify(client[method]).call(client, request);

  const { page: last } = (await call("ListPages", {})).pages.at(-1);
  const earlier = JSON.parse(last);
  const [{ chain, block, block_ms }] = earlier.chains;
  const complete = rows.map((row, at) => ({ id: sha256(last, Buffer.of(at)).toString("hex"), chain, block, time_ms: block_ms, ...row }));
  const next = { ...earlier, number: earlier.number + 1, previous: pageHash(last).toString("hex"), issued_ms: Date.now(), keys: [], rows: complete, ...fields };
  const page = Buffer.from(JSON.stringify(next));
  const seed = String(cluster.read("c/watcher-1/relayer.key")).trim();
  const signer = createPrivateKey({ key: Buffer.from(PKCS8 + seed, "hex"), format: "der", type: "pkcs8" });
  await call("AppendPages", { pages: [{ page, signature: sign(null, pageHash(page), signer) }] });
  client.close();
}
