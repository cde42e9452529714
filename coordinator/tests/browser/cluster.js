// A cluster of the program under test, used through its command.
import { execFile, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

export const QUORATE = process.env.QUORATE ?? "quorate";

/** @template T @param {() => Promise<T> | T} look Tried until it gives something. */
export async function until(look) {
  for (let tries = 0; tries < 600; tries++) {
    const found = await look();
    if (found) return found;
    await setTimeout(100);
  }
  throw new Error(`never: ${look}`);
}

export class Cluster {
  dir = mkdtempSync(join(tmpdir(), "quorate-console-"));
  /** The connection file. @type {Record<string, string>} */
  told = {};
  /** The processes of the cluster. @type {number[]} */
  pids = [];
  payments = 0;

  /** Gives the ids of the payments that wait. @param {string[]} flags @returns {Promise<string[]>} */
  async start(...flags) {
    const { waiting } = await this.run("demo --console --keep-running --dir c --connection connection.toml", ...flags);
    const lines = this.read("connection.toml").toString().matchAll(/^(\w+) = "(.*)"$/gm);
    this.told = Object.fromEntries([...lines].map(([, key, value]) => [key, value]));
    this.pids = this.told.pids.split(" ").map(Number);
    return waiting;
  }

  stop() {
    for (const pid of this.pids) process.kill(pid, "SIGKILL");
    rmSync(this.dir, { recursive: true, maxRetries: 5 });
  }

  /** @param {string} name */
  read = (name) => readFileSync(join(this.dir, name));

  /** @param {string} name @param {string | Buffer} content */
  write = (name, content) => writeFileSync(join(this.dir, name), content);

  /** @param {string} words @param {string[]} more Arguments with spaces. @returns {Promise<Record<string, any>>} */
  async run(words, ...more) {
    const options = { cwd: this.dir, env: { ...process.env, QUORATE_CLUSTER: "c/cluster.toml" } };
    const said = await new Promise((end) => execFile(QUORATE, [...words.split(" "), ...more, "--json"], options, (_, out) => end(out)));
    const answer = JSON.parse(said);
    if (answer.error) throw new Error(`quorate ${words}: ${said}`);
    return answer;
  }

  /** @param {string} person @param {string} words A command that they sign with their key file. */
  as = (person, words) => this.run(`${words} --person ${person} --credential key --signing-key c/people/${person}.key`);

  /** Has alice and bob change the policy in a terminal. @param {(text: string) => string} edit */
  async changePolicy(edit) {
    const { hash, version, document } = await this.run("policy show");
    const head = `version = ${version + 1}\nprev_hash = "${hash}"`;
    this.write("next.toml", edit(document.replaceAll("\r", "").replace(/^version = .*(\nprev_hash = .*)?/m, head)));
    for (const person of ["alice", "bob"]) await this.as(person, `policy sign next.toml --yes --out ${person}.${version}`);
    await this.run(`policy activate next.toml --statement alice.${version} --statement bob.${version}`);
  }

  /** Pays the supplier from a wallet without a waiting period; above 1 SOL it takes two people. @param {number} sol */
  async pay(sol, note = "") {
    const [number, to] = [++this.payments, this.told.settlement_to];
    const { request_id } = await this.run(
      `request submit --wallet settlement --to ${to} --lamports ${sol * 1e9 + number} --blockhash ${to} --idempotency-key test-${number}` +
        ` --initiator backend --initiator-key c/client/initiator.key --save ${number}.intent`,
      `--note=${note}`,
    );
    return { id: String(request_id), intent: this.read(`${number}.intent`) };
  }

  isUp = () => fetch(`${this.told.http}/console/sign-in`).then(Boolean, () => false);

  /** Ends the cluster's process that runs a subcommand. @param {string} subcommand */
  kill(subcommand) {
    const at = this.pids.findIndex((pid) => readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`\0${subcommand}\0`));
    for (const pid of at < 0 ? [] : this.pids.splice(at, 1)) process.kill(pid, "SIGKILL");
  }

  /** Calls the chain's node. @param {string} method @param {unknown[]} params */
  rpc = async (method, ...params) => {
    const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method, params });
    const answer = await fetch(this.told.rpc_url, { method: "POST", headers: { "content-type": "application/json" }, body });
    const { result, error } = await answer.json();
    if (error) throw new Error(`${method}: ${error.message}`);
    return result;
  };

  async killCoordinator() {
    this.kill("coordinator");
    await until(async () => !(await this.isUp()));
  }

  async startCoordinator() {
    const { pid } = spawn(QUORATE, ["coordinator", "run", "--config", "c/coordinator/coordinator.toml"], { cwd: this.dir, stdio: "ignore" });
    if (pid) this.pids.push(pid);
    await until(this.isUp);
  }
}
