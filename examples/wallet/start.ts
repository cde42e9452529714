// Starts a test chain, the ready wallet server and the application's backend, and stops all when one ends.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import express from "express";
import { ENDPOINT_ID, eventRoutes } from "./backend/events.js";
import { AUDIENCE, issuerRoutes } from "./backend/issuer.js";
import { answerError, siteRoutes } from "./backend/site.js";

const USAGE =
  "usage: examples/wallet/run [--port 8080] [--delay SECONDS]\nThe delay is the time for a veto, 60 by default.";

function fail(message: string): never {
  console.error(message);
  process.exit(2);
}

function readOptions(): { port: string; delay: string } {
  try {
    const { values } = parseArgs({
      options: { port: { type: "string", default: "8080" }, delay: { type: "string", default: "60" } },
    });
    return Object.values(values).every((it) => /^\d+$/.test(it)) && Number(values.port) < 65_536 ? values : fail(USAGE);
  } catch {
    fail(USAGE);
  }
}

/** Starts a program, and returns the first group of `pattern` in its output. */
function supervise(program: string, args: string[], pattern: RegExp, stopSignal: NodeJS.Signals): Promise<string> {
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
  child.on("exit", (status) => process.exit(status ?? 1));
  process.prependListener("exit", () => child.kill(stopSignal));
  return new Promise((resolve) => {
    createInterface(child.stdout).on("line", (line) => {
      const value = pattern.exec(line)?.[1];
      if (value) resolve(value);
    });
  });
}

const { port, delay } = readOptions();
const program = process.env.QUORATE_WALLET_SERVER ?? fail("QUORATE_WALLET_SERVER is not set; use examples/wallet/run");
const folder = mkdtempSync(join(tmpdir(), "example-wallet-"));
process.on("exit", () => rmSync(folder, { recursive: true, force: true }));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(0));

const app = express();
const listener = app.listen(Number(port), "127.0.0.1");
await once(listener, "listening").catch((error) => fail(`cannot use port ${port} (${error.code}); choose another`));
const origin = `http://localhost:${(listener.address() as AddressInfo).port}`;
app.use(await issuerRoutes(origin));

// ANCHOR: config
const config = `
listen = "127.0.0.1:0"
origins = ["${origin}"]
allow_copies = true
recovery_delay = "${delay}s"
log = "warn"
login = { issuer = "${origin}", audience = "${AUDIENCE}", name_claim = "sub" }
events = { url = "${origin}/events", endpoint_id = "${ENDPOINT_ID}" }
asset = [{ chain = "ethereum:31337", asset = "native", name = "ETH", decimals = 18 }]
limit = [{ chain = "ethereum:31337", asset = "native", amount = "1 ETH", window = "1d" }]
# Each open page checks for a recovery every three seconds.
rate.connections_per_minute = 300
# A recovery with outdated cards tests each guardian on them.
rate.unknown_devices_per_hour = 120
`;
// ANCHOR_END: config

// `init` creates the keys and the databases. Its flags lack some settings, so the configuration is replaced.
const file = join(folder, "wallet-server.toml");
const common = ["--config", file, "--json"];
const required = [`--issuer=${origin}`, `--audience=${AUDIENCE}`, `--events-url=${origin}/events`];
const keys: { server_key: string; webhook_key: string } = JSON.parse(
  execFileSync(program, ["init", ...common, ...required, "--limit=ethereum:31337,native,1,1d"], { encoding: "utf8" }),
);
writeFileSync(file, config);

const [serverUrl, chainAddress] = await Promise.all([
  // A clean stop would write to the databases after their folder is deleted, and warn of that.
  supervise(program, ["run", ...common], /"url":\s*"([^"]+)"/, "SIGKILL"),
  supervise("node_modules/.bin/anvil", ["--port", "0"], /^Listening on (\S+)/, "SIGTERM"),
]);
const settings = { serverUrl, serverKey: keys.server_key, rpcUrl: `http://${chainAddress}` };
app.use(eventRoutes(keys.webhook_key), siteRoutes(origin, settings), answerError);
console.log(`Open ${origin}`);
