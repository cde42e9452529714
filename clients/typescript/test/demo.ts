// Access to the demo whose connection file is QUORATE_DEMO.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Client, localKey, type Options } from "../src/index.js";
import { loadPins } from "../src/node.js";

export const FILE = process.env.QUORATE_DEMO;

/** The options of tests that need `quorate demo --chain`. */
export const NEEDS_CHAIN = {
  skip: !(FILE && /^rpc_url = /m.test(readFileSync(FILE, "utf8"))) && "QUORATE_DEMO is not a demo with a chain",
};

export function demo(name: string): string {
  const value = readFileSync(`${FILE}`, "utf8").match(new RegExp(`^${name} = (".*")$`, "m"));
  return JSON.parse(value?.[1] ?? assert.fail(`the connection file has no ${name}`));
}

export async function connect(options: Partial<Options> = {}): Promise<Client> {
  const key = await localKey(readFileSync(demo("initiator_key"), "utf8"));
  return new Client({
    url: demo("http"),
    pins: loadPins(demo("pins")),
    initiator: demo("initiator"),
    key,
    ...options,
  });
}
