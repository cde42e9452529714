import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { type Address, createTestClient, defineChain, http, parseEther, publicActions, walletActions } from "viem";
import { foundry } from "viem/chains";

/** An RPC request. `forward` gives the node's response. */
export interface RpcCall {
  method: string;
  params: string[];
  forward(): Promise<object>;
}

/** Returns the response to a call, or `undefined` to close the connection without one. */
export type RpcFault = (call: RpcCall) => object | undefined | Promise<object | undefined>;

async function startAnvil(chainId: number): Promise<string> {
  const args = ["--host", "127.0.0.1", "--port", "0", "--chain-id", String(chainId)];
  const child = spawn(process.env.QUORATE_ANVIL || "anvil", args, { stdio: ["ignore", "pipe", "inherit"] });
  process.on("exit", () => child.kill());
  await once(child, "spawn");
  for await (const line of createInterface(child.stdout)) {
    const [, address] = /^Listening on (\S+)/.exec(line) ?? [];
    if (!address) continue;
    (child.stdout.resume() as unknown as { unref(): void }).unref();
    child.unref();
    return `http://${address}`;
  }
  throw new Error("anvil did not start");
}

/** Starts anvil. `chain` reaches it through a proxy that can fail, and `node` directly. */
export async function startChain(id: number = foundry.id) {
  const direct = await startAnvil(id);
  let fault: RpcFault | undefined;

  async function answer(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const headers = { "access-control-allow-origin": "*", "access-control-allow-headers": "*" };
    if (incoming.method !== "POST") return void outgoing.writeHead(204, headers).end();
    const body = await text(incoming);
    const { id, method, params } = JSON.parse(body);
    const json = { "content-type": "application/json" };
    const forward = async () => (await fetch(direct, { method: "POST", headers: json, body })).json();
    const response = await (fault ? fault({ method, params, forward }) : forward());
    if (!response) return void outgoing.destroy();
    outgoing.writeHead(200, { ...headers, ...json }).end(JSON.stringify({ jsonrpc: "2.0", id, ...response }));
  }

  const proxy = createServer((incoming, outgoing) => answer(incoming, outgoing).catch(() => outgoing.destroy()));
  await once(proxy.on("connection", (socket) => socket.unref()).listen(0, "127.0.0.1"), "listening");
  proxy.unref();

  const url = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const chain = defineChain({ ...foundry, id, rpcUrls: { default: { http: [url] } } });
  const client = createTestClient({ chain, mode: "anvil", transport: http(direct), pollingInterval: 50 });
  const node = client.extend(publicActions).extend(walletActions);
  return {
    chain,
    node,
    fund: (address: Address) => node.setBalance({ address, value: parseEther("100") }),
    /** Runs `action` while `next` answers the calls of one method, or of all. */
    async failing<T>(method: string | undefined, next: RpcFault, action: () => Promise<T>): Promise<T> {
      fault = (call) => (!method || call.method === method ? next(call) : call.forward());
      try {
        return await action();
      } finally {
        fault = undefined;
      }
    },
  };
}
