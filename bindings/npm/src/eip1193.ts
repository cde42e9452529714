import type { EIP1193Provider } from "viem";
import { ensure } from "./arguments.js";
import { RequestHandler } from "./provider/handler.js";
import type { Listener, ProviderInfo, ProviderOptions, WalletProvider } from "./provider/types.js";
import { toViemAccount } from "./viem.js";
import type { Wallet } from "./wallet.js";

export { ProviderRpcError } from "./provider/error.js";
export type { ConfirmationRequest, ProviderInfo, ProviderOptions, WalletProvider } from "./provider/types.js";

const DOMAIN_NAME = /^(?=.{1,253}$)(?:[a-z\d](?:[a-z\d-]{0,61}[a-z\d])?(?:\.(?!$)|$))+$/i;

/** Returns an EIP-1193 provider with one account of an ECDSA wallet. */
export async function toEip1193Provider(wallet: Wallet, options: ProviderOptions): Promise<WalletProvider> {
  ensure(typeof options?.confirm === "function", "confirm is missing; pass a function that asks the user");
  ensure(
    Array.isArray(options.chains) && options.chains.length > 0 && options.chains.every((it) => it?.id > 0),
    "invalid chains; pass an array of at least one viem chain",
  );

  const listeners: [event: string, listener: Listener][] = [];
  const handler = new RequestHandler(await toViemAccount(wallet, options), options, (event, value) => {
    // A listener's exception must not fail the request that caused the event.
    for (const [name, listener] of listeners) if (name === event) queueMicrotask(() => listener(value));
  });

  const provider = Object.freeze({
    request: (request: unknown) => handler.handle(request),
    disconnect: () => handler.setConnected(false),
    on(event: string, listener: Listener) {
      listeners.push([event, listener]);
      return provider;
    },
    removeListener(event: string, listener: Listener) {
      const index = listeners.findLastIndex((it) => it[0] === event && it[1] === listener);
      if (index >= 0) listeners.splice(index, 1);
      return provider;
    },
  }) as WalletProvider;
  return provider;
}

/** Announces a provider to this page's dapps by EIP-6963, until the returned function is called. */
export function announceProvider(provider: EIP1193Provider, { name, icon, rdns }: ProviderInfo): () => void {
  ensure(typeof globalThis.window?.dispatchEvent === "function", "there is no window; announce the provider in a page");
  ensure(typeof name === "string" && name !== "", "invalid name; pass the wallet's name as users know it");
  ensure(/^data:image\//.test(icon), "invalid icon; pass an image as a data URI");
  ensure(DOMAIN_NAME.test(rdns ?? ""), "invalid rdns; pass your domain name in reverse order, as in com.example");

  const detail = Object.freeze({ info: Object.freeze({ uuid: crypto.randomUUID(), name, icon, rdns }), provider });
  const announce = () => window.dispatchEvent(new CustomEvent("eip6963:announceProvider", { detail }));
  window.addEventListener("eip6963:requestProvider", announce);
  announce();
  return () => window.removeEventListener("eip6963:requestProvider", announce);
}
