import {
  type Address,
  bytesToHex,
  concat,
  type Hex,
  hashStruct,
  hexToBytes,
  type LocalAccount,
  numberToHex,
  type Signature,
  serializeSignature,
  serializeTransaction,
  stringToBytes,
  type TypedDataDefinition,
  toPrefixedMessage,
  toRlp,
  validateTypedData,
} from "viem";
import { toAccount } from "viem/accounts";
import { signedPart } from "./typed-data.js";
import type { KeyOptions } from "./types.js";
import type { Wallet } from "./wallet.js";

const NO_SIGNATURE = { r: undefined, s: undefined, v: undefined, yParity: undefined };

/** Writes values as `eth_signTypedData_v4` takes them. `value` has been through `toJSON`, which a `Buffer` has. */
function jsonValue(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const original = this[key];
  if (original instanceof Uint8Array) return bytesToHex(original);
  return typeof original === "bigint" ? original.toString() : value;
}

function rlpInteger(value: number): Hex {
  return value ? numberToHex(value) : "0x";
}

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
      // A signature covers neither an earlier signature nor the blobs of EIP-4844.
      const hasBlobs = transaction.blobs !== undefined || transaction.sidecars !== undefined;
      const unsigned = { ...transaction, ...NO_SIGNATURE, ...(hasBlobs && { sidecars: false }) } as typeof transaction;
      return serialize(transaction, await sign(await serialize(unsigned)));
    },
    async signAuthorization(authorization) {
      const { chainId, nonce } = authorization;
      const address = authorization.contractAddress ?? authorization.address;
      const preimage = concat(["0x05", toRlp([rlpInteger(chainId), address, rlpInteger(nonce)])]);
      return { address, chainId, nonce, ...(await sign(preimage)) };
    },
    async signTypedData(parameters) {
      const { domain, message, primaryType, types: declared } = signedPart(parameters as TypedDataDefinition);
      const types = declared as Record<string, unknown>;
      validateTypedData({ domain, message, primaryType, types });
      const hashes = [hashStruct({ data: domain, primaryType: "EIP712Domain", types })];
      if (primaryType !== "EIP712Domain") hashes.push(hashStruct({ data: message, primaryType, types }));
      const context = stringToBytes(JSON.stringify({ domain, message, primaryType, types }, jsonValue));
      return serializeSignature(await sign(concat(["0x1901", ...hashes]), context));
    },
  });
}
