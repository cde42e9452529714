// An xrpl.js signer for an `opaque:ed25519` wallet. The request holds the whole transaction.
//
// XRP's ECDSA accounts hash with SHA-512, so an `opaque:ecdsa` wallet cannot sign for them.

import { type Client, type OpaqueOptions, signOpaque } from "quorate-client";
import { deriveAddress, encode, encodeForSigning, hashes, type Transaction, validate, type Wallet } from "xrpl";

/** The signing part of xrpl.js's `Wallet`, whose own `sign` cannot wait for an approval. */
export interface XrpSigner extends Pick<Wallet, "address" | "publicKey"> {
  /** Signs an autofilled transaction. Pass the result's `tx_blob` to `submitAndWait`. */
  sign(transaction: Transaction): Promise<ReturnType<Wallet["sign"]>>;
}

export async function xrpSigner(client: Client, walletId: string, options: OpaqueOptions = {}): Promise<XrpSigner> {
  const { chain, publicKey: key } = await client.wallet(walletId);
  if (chain !== "opaque:ed25519") throw new Error(`wallet ${walletId} is on ${chain}; use one on opaque:ed25519`);
  const publicKey = `ED${toHex(key)}`;

  return {
    address: deriveAddress(publicKey),
    publicKey,

    async sign(transaction) {
      if (transaction.TxnSignature || transaction.Signers) {
        throw new Error("the transaction is already signed; submit it as it is");
      }
      // The caller may change its object while the approvers decide.
      const unsigned = { ...structuredClone(transaction), SigningPubKey: publicKey };
      validate(unsigned);

      const signature = await signOpaque(client, walletId, Buffer.from(encodeForSigning(unsigned), "hex"), options);
      const blob = encode({ ...unsigned, TxnSignature: toHex(signature) });
      return { tx_blob: blob, hash: hashes.hashSignedTx(blob) };
    },
  };
}

function toHex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex").toUpperCase();
}
