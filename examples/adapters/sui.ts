// A Sui signer for an `opaque:ed25519` wallet. The request holds only the hash of the transaction or message.
//
// Sui's ECDSA accounts sign that hash as a message of 32 bytes, which an `opaque:ecdsa` wallet refuses.

import { Signer } from "@mysten/sui/cryptography";
import { Ed25519PublicKey } from "@mysten/sui/keypairs/ed25519";
import { type Client, type OpaqueOptions, signOpaque } from "quorate-client";

/** Returns a signer that the SDK accepts in place of a key pair. */
export async function suiSigner(client: Client, walletId: string, options: OpaqueOptions = {}): Promise<Signer> {
  const { chain, publicKey } = await client.wallet(walletId);
  if (chain !== "opaque:ed25519") throw new Error(`wallet ${walletId} is on ${chain}; use one on opaque:ed25519`);

  class QuorateSigner extends Signer {
    override getKeyScheme(): "ED25519" {
      return "ED25519";
    }

    override getPublicKey(): Ed25519PublicKey {
      return new Ed25519PublicKey(publicKey);
    }

    override async sign(hash: Uint8Array): Promise<Uint8Array<ArrayBuffer>> {
      return Uint8Array.from(await signOpaque(client, walletId, hash, options));
    }
  }
  return new QuorateSigner();
}
