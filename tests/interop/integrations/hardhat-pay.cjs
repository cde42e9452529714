const { provider } = require("hardhat").network;

async function pay() {
  const hash = await provider.send("eth_sendTransaction", [{ to: process.env.PAYEE, value: "0x1f" }]);
  while (!(await provider.send("eth_getTransactionReceipt", [hash]))) await new Promise((wake) => setTimeout(wake, 50));
}
pay();
