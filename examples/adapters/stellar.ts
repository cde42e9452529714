// A Stellar signer for an `opaque:ed25519` wallet. The request holds only the transaction's hash.

import { StrKey, TransactionBuilder } from "@stellar/stellar-sdk";
import type { SignTransaction } from "@stellar/stellar-sdk/contract";
import { type Client, type OpaqueOptions, signOpaque } from "quorate-client";

/** The signing options of the SDK's `contract.Client`. `signTransaction` also signs classic transactions. */
export interface StellarSigner {
  /** The account's address. */
  publicKey: string;
  signTransaction: SignTransaction;
}

/** Returns a signer for the network with this passphrase, such as `Networks.TESTNET`. */
export async function stellarSigner(
  client: Client,
  walletId: string,
  networkPassphrase: string,
  options: OpaqueOptions = {},
): Promise<StellarSigner> {
  const { chain, publicKey } = await client.wallet(walletId);
  if (chain !== "opaque:ed25519") throw new Error(`wallet ${walletId} is on ${chain}; use one on opaque:ed25519`);
  const address = StrKey.encodeEd25519PublicKey(publicKey);

  return {
    publicKey: address,

    async signTransaction(xdr, asked = {}) {
      if ((asked.networkPassphrase ?? networkPassphrase) !== networkPassphrase) {
        throw new Error(`cannot sign for network "${asked.networkPassphrase}"; use "${networkPassphrase}"`);
      }
      if ((asked.address ?? address) !== address) throw new Error(`cannot sign for ${asked.address}; use ${address}`);
      if (asked.submit) throw new Error("this signer cannot submit; remove `submit` and send the signed transaction");

      const transaction = TransactionBuilder.fromXdr(xdr, networkPassphrase);
      const signature = await signOpaque(client, walletId, transaction.hash(), options);
      transaction.addSignature(address, Buffer.from(signature).toString("base64"));
      return { signedTxXdr: transaction.toXdr(), signerAddress: address };
    },
  };
}
