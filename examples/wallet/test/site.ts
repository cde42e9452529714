// The example's server and chain, and a browser, for one test file.

import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after } from "node:test";
import { chromium } from "playwright-core";
import { createPublicClient, http, parseEther } from "viem";

export const DELAY_SECONDS = 15;
export const RECIPIENT = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
export const LINK = "Link for your guardians";

const server = spawn("node", ["build/start.js", "--port", "0", "--delay", `${DELAY_SECONDS}`], {
  stdio: ["ignore", "pipe", "inherit"],
});
process.on("exit", () => server.kill());
export const url = String(await once(createInterface(server.stdout), "line")).replace("Open ", "");
export const { rpcUrl }: { rpcUrl: string } = await (await fetch(`${url}/api/settings`)).json();
export const chain = createPublicClient({ transport: http(rpcUrl) });
export const launchOptions = {
  executablePath: process.env.CHROMIUM ?? execSync("command -v chromium").toString().trim(),
  args: ["--disable-gpu", "--disable-quic"],
};
export const browser = await chromium.launch(launchOptions);

after(async () => {
  await browser.close();
  server.kill();
});

export async function assertReceived(amount: string): Promise<void> {
  assert.equal(await chain.getBalance({ address: RECIPIENT }), parseEther(amount));
}
