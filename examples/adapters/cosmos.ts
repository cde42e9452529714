// A CosmJS signer for an `opaque:ecdsa` wallet. The request holds the whole SignDoc.

import { encodeSecp256k1Signature, rawSecp256k1PubkeyToRawAddress } from "@cosmjs/amino";
import { toBech32 } from "@cosmjs/encoding";
import { makeSignBytes, type OfflineDirectSigner } from "@cosmjs/proto-signing";
import { type Client, type OpaqueOptions, signOpaque } from "quorate-client";

/** Returns a signer for `SigningStargateClient`. `prefix` starts the chain's addresses, such as `cosmos` or `osmo`. */
export async function cosmosSigner(
  client: Client,
  walletId: string,
  prefix: string,
  options: OpaqueOptions = {},
): Promise<OfflineDirectSigner> {
  const { chain, publicKey } = await client.wallet(walletId);
  if (chain !== "opaque:ecdsa") throw new Error(`wallet ${walletId} is on ${chain}; use one on opaque:ecdsa`);
  const address = toBech32(prefix, rawSecp256k1PubkeyToRawAddress(publicKey));

  return {
    getAccounts: async () => [{ address, algo: "secp256k1", pubkey: publicKey }],

    async signDirect(signerAddress, signDoc) {
      if (signerAddress !== address) throw new Error(`cannot sign for ${signerAddress}; send from ${address}`);
      const signature = await signOpaque(client, walletId, makeSignBytes(signDoc), options);
      return { signed: signDoc, signature: encodeSecp256k1Signature(publicKey, signature) };
    },
  };
}
