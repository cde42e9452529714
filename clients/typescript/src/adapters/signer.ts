// Signs for libraries whose interfaces have no place for an idempotency key.

import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import type { Client, Waiting } from "../client.js";
import { fields } from "../codec.js";
import { FixError, malformed } from "../errors.js";
import type { Order } from "../intent.js";
import { hasEnded } from "../status.js";
import type { Released } from "../verify.js";
import type { Wallet } from "../wallet.js";
import { WALLETS } from "../wallets.js";

/** The most requests for the same bytes that can end unsigned. */
const MAX_REQUESTS = 64;

/** Options for every request of an adapter. */
export interface AdapterOptions
  extends Pick<Order, "note" | "lifetimeMs">,
    Pick<Waiting, "patienceMs" | "signal" | "onStatus"> {}

/** Returns a pinned wallet, for an adapter that exposes its address. */
export async function walletOn(family: string, client: Client, selector: string): Promise<Wallet> {
  return checkFamily(family, await client[WALLETS].pinned(selector));
}

export function checkFamily(family: string, wallet: Wallet): Wallet {
  if (!wallet.chain.startsWith(`${family}:`)) {
    throw malformed("wallet", `${wallet.id} is on ${wallet.chain}; this adapter needs a wallet on ${family}`);
  }
  return wallet;
}

/**
 * Signs under an idempotency key derived from the bytes, so that a repeated call joins the earlier request. If that
 * request has already ended without a signature, the bytes are submitted again under the next key. That is safe only
 * for fixed bytes: the earlier request may have been signed, and another blockhash would make a second payment.
 */
export async function signContent(
  client: Client,
  wallet: Wallet,
  rawTx: Uint8Array,
  options: AdapterOptions & Waiting,
): Promise<Released> {
  const { note, lifetimeMs, onStatus, recentBlockhash } = options;
  const digest = bytesToHex(sha256(fields(wallet.id, wallet.chain, wallet.keyId, rawTx)));
  for (let count = 0; ; count++) {
    const order = { wallet: wallet.id, rawTx, idempotencyKey: `content:${digest}:${count}`, note, lifetimeMs };
    const startedMs = Date.now();
    let isCurrent = recentBlockhash !== undefined;
    try {
      return await client.sign(order, {
        ...options,
        onStatus(status) {
          isCurrent ||= status.intent.created_ms >= startedMs || !hasEnded(status) || status.state === "released";
          if (isCurrent) onStatus?.(status);
        },
      });
    } catch (error) {
      if (isCurrent || !(error instanceof FixError && error.status) || count + 1 === MAX_REQUESTS) throw error;
    }
  }
}
