export default { networks: { quorate: { type: "http", url: process.env.RPC_URL, accounts: "remote" } } };
