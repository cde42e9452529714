module.exports = { networks: { quorate: { url: process.env.RPC_URL, accounts: "remote" } } };
