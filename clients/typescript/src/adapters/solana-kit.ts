// Signers for @solana/kit that sign with a Quorate wallet.

import {
  address,
  assertIsTransactionWithinSizeLimit,
  type Blockhash,
  getCompiledTransactionMessageDecoder,
  getCompiledTransactionMessageEncoder,
  getTransactionDecoder,
  isTransactionWithBlockhashLifetime,
  signatureBytes,
  type Transaction,
  type TransactionBlockhashLifetime,
  type TransactionModifyingSigner,
  type TransactionPartialSigner,
} from "@solana/kit";
import type { Client } from "../client.js";
import { malformed } from "../errors.js";
import { only } from "../signatures.js";
import { type AdapterOptions, signContent, walletOn } from "./signer.js";

export type { AdapterOptions };

/** 32 zero bytes in base58. */
const NO_BLOCKHASH = "1".repeat(32);
const UNKNOWN_EXPIRY = 2n ** 64n - 1n;

/** Returns a signer that signs transactions unchanged. Their blockhash can expire while approvers decide. */
export async function quorateSigner(
  client: Client,
  selector: string,
  options: AdapterOptions = {},
): Promise<TransactionPartialSigner> {
  const wallet = await walletOn("solana", client, selector);
  return {
    address: address(wallet.address),
    signTransactions: async (transactions, { abortSignal } = {}) =>
      Promise.all(
        transactions.map(async ({ messageBytes }) => {
          const raw = Uint8Array.from(messageBytes);
          const { signatures } = await signContent(client, wallet, raw, withSignal(options, abortSignal));
          return { [wallet.address]: signatureBytes(only(signatures)) };
        }),
      ),
  };
}

/**
 * Returns a signer that sets the blockhash after approval. Transactions that differ only in their blockhash are then
 * one request, whatever its outcome, and are paid once. Give each payment its own memo.
 */
export async function quorateLateBlockhashSigner(
  client: Client,
  selector: string,
  latestBlockhash: () => Promise<TransactionBlockhashLifetime>,
  options: AdapterOptions = {},
): Promise<TransactionModifyingSigner> {
  const wallet = await walletOn("solana", client, selector);
  const sign = async (transaction: Transaction, abortSignal?: AbortSignal) => {
    if (!isTransactionWithBlockhashLifetime(transaction)) {
      throw malformed("transaction", "has no blockhash lifetime; use quorateSigner for a durable nonce");
    }
    const message = getCompiledTransactionMessageDecoder().decode(transaction.messageBytes);
    const raw = getCompiledTransactionMessageEncoder().encode({ ...message, lifetimeToken: NO_BLOCKHASH });
    let latest: TransactionBlockhashLifetime | undefined;
    const { signedTx } = await signContent(client, wallet, Uint8Array.from(raw), {
      ...withSignal(options, abortSignal),
      async recentBlockhash() {
        latest = await latestBlockhash();
        return latest.blockhash;
      },
    });
    const signed = getTransactionDecoder().decode(signedTx);
    const blockhash = getCompiledTransactionMessageDecoder().decode(signed.messageBytes).lifetimeToken as Blockhash;
    // An earlier call may have supplied the blockhash. A guessed expiry could report a payment as failed too early.
    const lastValidBlockHeight = latest?.blockhash === blockhash ? latest.lastValidBlockHeight : UNKNOWN_EXPIRY;
    const result = { ...signed, lifetimeConstraint: { blockhash, lastValidBlockHeight } };
    assertIsTransactionWithinSizeLimit(result);
    return result;
  };
  return {
    address: address(wallet.address),
    modifyAndSignTransactions: async (transactions, { abortSignal } = {}) =>
      Promise.all(transactions.map((transaction) => sign(transaction, abortSignal))),
  };
}

function withSignal(options: AdapterOptions, signal?: AbortSignal): AdapterOptions {
  return { ...options, signal: AbortSignal.any([options.signal ?? [], signal ?? []].flat()) };
}
