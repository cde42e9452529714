import assert from "node:assert";
import { createWalletClient, erc20Abi, http, publicActions, verifyMessage } from "viem";
import { foundry } from "viem/chains";

const { RPC_URL, FROM, PAYEE, TOKEN } = process.env;
const transport = http(RPC_URL, { timeout: 60_000 });
const client = createWalletClient({ account: FROM, chain: foundry, transport, pollingInterval: 50 }).extend(publicActions);

// Concurrent calls without nonces.
const hashes = await Promise.all([
  ...[1n, 2n, 3n, 4n, 5n].map((value) => client.sendTransaction({ to: PAYEE, value })),
  client.writeContract({ address: TOKEN, abi: erc20Abi, functionName: "transfer", args: [PAYEE, 42n] }),
]);
await Promise.all(hashes.map((hash) => client.waitForTransactionReceipt({ hash })));

const message = "Sign in with viem";
assert(await verifyMessage({ address: FROM, message, signature: await client.signMessage({ message }) }));
