import {
  type Address,
  bytesToHex,
  concat,
  getTypesForEIP712Domain,
  type Hex,
  hashStruct,
  hexToBytes,
  type LocalAccount,
  type Signature,
  serializeSignature,
  serializeTransaction,
  stringify,
  stringToBytes,
  type TypedDataDefinition,
  toPrefixedMessage,
  validateTypedData,
} from "viem";
import { toAccount } from "viem/accounts";
import type { KeyOptions } from "./types.js";
import type { Wallet } from "./wallet.js";

/**
 * Returns a viem account for an ECDSA wallet. It signs no bare hash, because the server must see what it signs. The
 * server gets typed data as JSON in the batch's context.
 */
export async function toViemAccount(wallet: Wallet, { path }: KeyOptions = {}): Promise<LocalAccount> {
  async function sign(preimage: Hex, context?: Uint8Array): Promise<Signature> {
    const item = { scheme: "ecdsaKeccak256", path, preimage: hexToBytes(preimage) } as const;
    const [{ bytes, recoveryId: yParity = 0 }] = await wallet.sign([item], { context });
    return {
      r: bytesToHex(bytes.subarray(0, 32)),
      s: bytesToHex(bytes.subarray(32)),
      v: 27n + BigInt(yParity),
      yParity,
    };
  }

  return toAccount({
    address: (await wallet.address("ethereum", { path })) as Address,
    signMessage: async ({ message }) => serializeSignature(await sign(toPrefixedMessage(message))),
    async signTransaction(transaction, options) {
      const serialize = options?.serializer ?? serializeTransaction;
      // The signature of EIP-4844 does not cover the blobs.
      const signed = transaction.type === "eip4844" ? { ...transaction, sidecars: false as const } : transaction;
      return serialize(transaction, await sign(await serialize(signed)));
    },
    async signTypedData(parameters) {
      const { domain = {}, message, primaryType, types: declared } = parameters as TypedDataDefinition;
      const types = { EIP712Domain: getTypesForEIP712Domain({ domain }), ...declared } as Record<string, unknown>;
      validateTypedData({ domain, message, primaryType, types });
      const hashes = [hashStruct({ data: domain, primaryType: "EIP712Domain", types })];
      if (primaryType !== "EIP712Domain") hashes.push(hashStruct({ data: message, primaryType, types }));
      const context = stringToBytes(stringify({ domain, message, primaryType, types }));
      return serializeSignature(await sign(concat(["0x1901", ...hashes]), context));
    },
  });
}
