// Signs opaque messages, for adapters of chains that Quorate does not decode.

import { isBytes } from "@noble/hashes/utils.js";
import { opaque } from "../chains/opaque.js";
import type { Client } from "../client.js";
import { malformed } from "../errors.js";
import { WALLETS } from "../wallets.js";
import { type AdapterOptions, checkFamily, signContent } from "./signer.js";

/** Options of an opaque request. `note` is the description, which approvers see marked as unverified. */
export interface OpaqueOptions extends AdapterOptions {
  /** The payment's identifier, under which any other message is a `conflict`. By default derived from the message. */
  idempotencyKey?: string;
}

/**
 * Signs a whole message with an opaque wallet, and returns the locally verified signature of 64 bytes: Ed25519, or
 * ECDSA's r and low s over the message's SHA-256. A repeated call joins the earlier request.
 */
export async function signOpaque(
  client: Client,
  walletId: string,
  message: Uint8Array,
  options: OpaqueOptions = {},
): Promise<Uint8Array> {
  if (!isBytes(message)) throw malformed("message", "must be a Uint8Array");
  const rawTx = opaque.message(message);
  const wallet = checkFamily("opaque", await client[WALLETS].forSigning(walletId));

  const { idempotencyKey, note, lifetimeMs } = options;
  const released =
    idempotencyKey === undefined
      ? await signContent(client, wallet, rawTx, options)
      : await client.sign({ wallet: wallet.id, rawTx, idempotencyKey, note, lifetimeMs }, options);
  return released.signedTx;
}
