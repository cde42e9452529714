// ANCHOR: connect
import { connect, createConfig, http } from "@wagmi/core";
import type { Wallet } from "quorate-wallet";
import { announceProvider, type ProviderOptions, toEip1193Provider } from "quorate-wallet/eip1193";
import type { Chain } from "viem";

const icon = `data:image/svg+xml,${encodeURIComponent('<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 96 96"/>')}`;

/** `confirm` shows the request to the user, and returns true for consent. */
export async function connectWagmi(wallet: Wallet, chain: Chain, confirm: ProviderOptions["confirm"]) {
  const provider = await toEip1193Provider(wallet, { chains: [chain], confirm });
  announceProvider(provider, { name: "My wallet", icon, rdns: "com.example.wallet" });

  const config = createConfig({ chains: [chain], transports: { [chain.id]: http() } });
  const connector = config.connectors.find((it) => it.id === "com.example.wallet");
  if (connector) await connect(config, { connector });
  return config;
}
// ANCHOR_END: connect
