import assert from "node:assert";
import { Contract, JsonRpcProvider, Transaction } from "ethers";

const { RPC_URL, FROM, PAYEE, TOKEN } = process.env;
const provider = new JsonRpcProvider(RPC_URL, undefined, { pollingInterval: 50, cacheTimeout: -1 });
const signer = await provider.getSigner();
const token = new Contract(TOKEN, ["function transfer(address, uint256)"], signer);
await (await token.transfer(PAYEE, 52n)).wait();

const signed = await signer.signTransaction({ to: PAYEE, value: 51n, nonce: await signer.getNonce("pending") });
assert.equal(Transaction.from(signed).from, FROM);
await (await provider.broadcastTransaction(signed)).wait();
provider.destroy();
