// Starts a test chain and the server, and stops both when either ends.

import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";

function readOptions(): { port: string; delay: string } {
  try {
    return parseArgs({
      options: { port: { type: "string", default: "8080" }, delay: { type: "string", default: "60" } },
    }).values;
  } catch {
    console.error(
      "usage: examples/wallet/run [--port 8080] [--delay SECONDS]\nThe delay is the time for a veto, 60 by default.",
    );
    process.exit(2);
  }
}

function supervise(child: ChildProcess): void {
  child.on("exit", (status) => process.exit(status ?? 1));
  process.prependListener("exit", () => child.kill());
}

const { port, delay } = readOptions();
const folder = mkdtempSync(join(tmpdir(), "example-wallet-"));
process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(0));

const anvil = spawn("node_modules/.bin/anvil", ["--port", "0"], { stdio: ["ignore", "pipe", "inherit"] });
supervise(anvil);
createInterface(anvil.stdout).on("line", (line) => {
  const address = /^Listening on (\S+)/.exec(line)?.[1];
  if (!address) return;
  const server = "../../bindings/target/debug/example-wallet-server";
  supervise(spawn(server, ["dist", folder, `http://${address}`, port, delay], { stdio: "inherit" }));
});
