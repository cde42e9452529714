// A local cluster with opaque wallets, operated through the program that QUORATE names.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { Client, localKey } from "quorate-client";
import { loadPins } from "quorate-client/node";
import { parse } from "smol-toml";

/** The scheme of each wallet. Each chain has its own key, as the README advises. */
const WALLETS = { cosmos: "ecdsa", xrp: "ed25519", stellar: "ed25519", sui: "ed25519" };

const program = resolve(process.env.QUORATE ?? assert.fail("QUORATE is not set; set it to the path of `quorate`"));
const folder = mkdtempSync(join(tmpdir(), "quorate-adapters-"));
const CLUSTER_FILE = join(folder, "demo/cluster.toml");
const CONNECTION_FILE = join(folder, "connection.toml");

async function quorate<T = unknown>(...args: string[]): Promise<T> {
  const env = { ...process.env, QUORATE_CLUSTER: CLUSTER_FILE, QUORATE_PROFILE: "none" };
  const { stdout } = await promisify(execFile)(program, ["--json", ...args], { cwd: folder, env }).catch((error) => {
    throw new Error(`quorate ${args.join(" ")} failed: ${error.stdout}${error.stderr}`);
  });
  return JSON.parse(stdout);
}

function connection(name: string): string {
  return String(parse(readFileSync(CONNECTION_FILE, "utf8"))[name]);
}

function as(person: string): string[] {
  return ["--person", person, "--credential", "key", "--signing-key", `demo/people/${person}.key`, "--yes"];
}

function walletTables(id: string, keyId: string, scheme: string): string {
  return `
[[wallet]]
id = "${id}"
key_id = "${keyId}"
chain = "opaque:${scheme}"
kinds = ["opaque_message"]

[[rule]]
id = "${id}-messages"
effect = "allow"
match = { wallet = "${id}" }
require = [{ group = "treasury", min = 1 }]
`;
}

/** Adds the wallets on new keys. */
async function addWallets(): Promise<void> {
  const active = await quorate<{ document: string; version: number; hash: string }>("policy", "show");
  const head = `version = ${active.version + 1}\nprev_hash = "${active.hash}"`;
  let policy = active.document.replace(/^prev_hash = .*\n/m, "").replace(/^version = .*/m, head);

  for (const [id, scheme] of Object.entries(WALLETS)) {
    const key = await quorate<{ key_id: string }>("key", "create", id, "--scheme", scheme);
    policy += walletTables(id, key.key_id, scheme);
  }

  writeFileSync(join(folder, "policy.toml"), policy);
  for (const person of ["alice", "bob"]) await quorate("policy", "sign", "policy.toml", ...as(person), "--out", person);
  await quorate("policy", "activate", "policy.toml", "--statement", "alice", "--statement", "bob");
}

/** Starts the cluster, and returns its backend's client. */
export async function startCluster(): Promise<Client> {
  await quorate("demo", "--keep-running", "--connection", CONNECTION_FILE, "--dir", join(folder, "demo"));
  await addWallets();
  await quorate("wallet", "pins", "--out", "pins.json");
  return new Client({
    url: connection("http"),
    initiator: connection("initiator"),
    key: await localKey(readFileSync(connection("initiator_key"), "utf8")),
    pins: loadPins(join(folder, "pins.json")),
  });
}

export function stopCluster(): void {
  const pids = existsSync(CONNECTION_FILE) ? connection("pids").split(" ") : [];
  for (const pid of pids) process.kill(Number(pid), "SIGKILL");
  rmSync(folder, { recursive: true, maxRetries: 5 });
}

/** Approves a request if it holds exactly this message. */
export async function approve(request: string, message: Uint8Array): Promise<void> {
  writeFileSync(join(folder, "message"), message);
  await quorate("approve", request, "--compare", "message", ...as("alice"));
}

/** Returns the texts of a request's receipt and of the cluster file that verifies it. */
export async function receiptOf(request: string): Promise<{ receipt: string; trustAnchor: string }> {
  const file = join(folder, `${request}.json`);
  await quorate("receipt", "get", request, "--out", file);
  return { receipt: readFileSync(file, "utf8"), trustAnchor: readFileSync(CLUSTER_FILE, "utf8") };
}
