// The example's servers and chain, and a browser, for one test file.

import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";
import { type Address, createPublicClient, http, parseEther } from "viem";
import type { Settings } from "../src/session.js";

export const DELAY_SECONDS = 15;
export const RECIPIENT = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
export const LINK = "Link for your guardians";

const server = spawn("node", ["build/start.js", "--port", "0", "--delay", `${DELAY_SECONDS}`], {
  stdio: ["ignore", "pipe", "inherit"],
});
process.on("exit", () => server.kill());
const output = createInterface(server.stdout);
export const url = String(await once(output, "line")).replace("Open ", "");
export const mails: string[] = [];
output.on("line", (line) => mails.push(line));
export const { rpcUrl, serverUrl }: Settings = await (await fetch(`${url}/api/settings`)).json();
export const chain = createPublicClient({ transport: http(rpcUrl) });
export const launchOptions = {
  executablePath: process.env.CHROMIUM ?? execSync("command -v chromium").toString().trim(),
  args: ["--disable-gpu", "--disable-quic", "--disable-background-networking"],
};
export const browser = await chromium.launch(launchOptions);

after(async () => {
  await browser.close();
  server.kill();
});

export async function assertReceived(amount: string, address: Address = RECIPIENT): Promise<void> {
  assert.equal(await chain.getBalance({ address }), parseEther(amount));
}

export function mailsTo(email: string, text = ""): string[] {
  return mails.filter((it) => it.startsWith(`Mail to ${email}:`) && it.includes(text));
}

/** Waits for a mail with a text, removes it, and returns its last word. */
export async function takeMail(email: string, text: string): Promise<string> {
  for (let attempt = 0; attempt < 300; attempt++) {
    const [mail] = mailsTo(email, text);
    if (mail) return String(mails.splice(mails.indexOf(mail), 1)[0]?.split(" ").at(-1));
    await sleep(100);
  }
  assert.fail(`no "${text}" in:\n${mails.join("\n")}`);
}
