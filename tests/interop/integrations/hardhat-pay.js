import { setTimeout } from "node:timers/promises";
import { network } from "hardhat";

const { provider } = await network.create();
const hash = await provider.request({ method: "eth_sendTransaction", params: [{ to: process.env.PAYEE, value: "0x1f" }] });
while (!(await provider.request({ method: "eth_getTransactionReceipt", params: [hash] }))) await setTimeout(50);
