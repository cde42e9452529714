// A viem account that signs with a Quorate wallet.

import {
  type Address,
  bytesToHex,
  getTypesForEIP712Domain,
  hexToBytes,
  type LocalAccount,
  serializeTransaction,
  serializeTypedData,
  stringToBytes,
  type TypedDataDefinition,
  toPrefixedMessage,
} from "viem";
import { toAccount } from "viem/accounts";
import type { Client } from "../client.js";
import { type AdapterOptions, signContent, walletOn } from "./signer.js";

export type { AdapterOptions };

/** Returns an account for `createWalletClient`. It cannot sign bare hashes or EIP-7702 authorizations. */
export async function quorateAccount(
  client: Client,
  selector: string,
  options: AdapterOptions = {},
): Promise<LocalAccount> {
  const wallet = await walletOn("ethereum", client, selector);
  const sign = async (raw: Uint8Array) => bytesToHex((await signContent(client, wallet, raw, options)).signedTx);
  return toAccount({
    address: wallet.address as Address,
    signMessage: async ({ message }) => sign(hexToBytes(toPrefixedMessage(message))),
    async signTransaction(transaction, { serializer = serializeTransaction } = {}) {
      const unsigned = { ...transaction, r: undefined, s: undefined, v: undefined, yParity: undefined };
      return sign(hexToBytes(await serializer(unsigned as typeof transaction)));
    },
    async signTypedData(parameters) {
      const { domain = {}, types, ...rest } = parameters as TypedDataDefinition;
      const complete = { EIP712Domain: getTypesForEIP712Domain({ domain }), ...types };
      const typedData = { ...rest, domain, types: complete } as unknown as TypedDataDefinition;
      return sign(stringToBytes(serializeTypedData(typedData)));
    },
  });
}
