// Starts `quorate-wallet-server`, with a token issuer and a receiver of events on loopback.

import { execFileSync, spawn } from "node:child_process";
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { KeyType } from "quorate-wallet";
import { folder, newDevice } from "./server.js";
import { createWallet } from "./wallets.js";

const PROGRAM = process.env.QUORATE_WALLET_SERVER || "quorate-wallet-server";
const NAME_ORDER: KeyType[] = ["ecdsa", "ed25519", "taproot"];

export interface Limit {
  chain: string;
  asset: string;
  amount: bigint;
}

/** Returns the issuer's URL, which also accepts events, and a function that makes the token of a new account. */
async function startIssuer(): Promise<[string, () => string]> {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const keys = [{ ...publicKey.export({ format: "jwk" }), kid: "1", alg: "EdDSA" }];
  const server = createServer((_, response) => {
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify({ issuer, jwks_uri: `${issuer}/keys`, keys }));
  });
  await once(server.on("connection", (socket) => socket.unref()).listen(0, "127.0.0.1"), "listening");
  server.unref();
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  function newToken(): string {
    const claims = { iss: issuer, aud: "wallet", sub: randomUUID(), exp: Math.floor(Date.now() / 1000) + 3600 };
    const parts = [{ alg: "EdDSA", kid: "1" }, claims].map((it) =>
      Buffer.from(JSON.stringify(it)).toString("base64url"),
    );
    return `${parts.join(".")}.${sign(null, Buffer.from(parts.join(".")), privateKey).toString("base64url")}`;
  }
  return [issuer, newToken];
}

export async function startReadyServer(limits: Limit[]) {
  const [[issuer, newToken], cwd] = [await startIssuer(), mkdtempSync(join(folder, "ready-"))];
  const settings = ["--issuer", issuer, "--audience", "wallet", "--events-url", issuer, "--listen", "127.0.0.1:0"];
  const flags = limits.flatMap((it) => ["--limit", `${it.chain},${it.asset},${it.amount},1d`]);
  execFileSync(PROGRAM, ["init", ...settings, ...flags], { cwd });

  const child = spawn(PROGRAM, ["run", "--json"], { cwd, stdio: ["ignore", "pipe", "ignore"] });
  process.prependListener("exit", () => child.kill("SIGKILL"));
  const { url, server_key: serverKey } = JSON.parse(String(await once(createInterface(child.stdout), "line")));
  child.stdout.destroy();
  child.unref();
  const { origin } = new URL(url);

  /** Creates the wallet of a new account. `charged` gives the sum of its charges under a limit. */
  return async (keyType: KeyType) => {
    const headers = { authorization: `Bearer ${newToken()}` };
    async function get(path: string) {
      let response = await fetch(`${origin}/v1/${path}`, { headers });
      // The server starts before it has the issuer's keys.
      for (let tries = 0; response.status === 503 && tries < 50; tries++) {
        await new Promise((resolve) => setTimeout(resolve, 200));
        response = await fetch(`${origin}/v1/${path}`, { headers });
      }
      return response.json();
    }

    const name: string = (await get("account")).wallets[NAME_ORDER.indexOf(keyType)];
    const options = { ...newDevice(name), url: `${origin}/v1/wallets`, serverKey, headers };
    async function charged({ chain, asset, amount }: Limit): Promise<bigint> {
      const all: { chain: string; asset: string; remaining: string }[] = (await get(`limits/${name}`)).limits;
      const limit = all.find((it) => it.chain === chain && it.asset.toLowerCase() === asset.toLowerCase());
      return amount - BigInt(limit?.remaining ?? "no such limit");
    }
    return { wallet: await createWallet(keyType, options), options, charged };
  };
}
