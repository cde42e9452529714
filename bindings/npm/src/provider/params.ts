// Parsers of a dapp's parameters, which are untrusted.

import {
  type Address,
  type Hex,
  hashTypedData,
  hexToBytes,
  isAddress,
  serializeAccessList,
  stringToHex,
  type TransactionRequest,
  type TypedDataDefinition,
} from "viem";
import { signedPart } from "../typed-data.js";
import { Code, check, ProviderRpcError, reasonOf } from "./error.js";

const MAX_JSON_LENGTH = 1024 * 1024;
const BYTES = /^0x(?:[\da-f]{2})*$/i;
const QUANTITY = /^0x[\da-f]{1,64}$/i;
const TRANSACTION_TYPES = ["legacy", "eip2930", "eip1559"] as const;
const UNSUPPORTED_FIELDS = ["authorizationList", "blobs", "blobVersionedHashes", "maxFeePerBlobGas"];

function parseJson(text: string): unknown {
  return JSON.parse(text, (key, value) => {
    // A larger number has already been rounded, so the user would sign another amount.
    if (typeof value === "number" && !Number.isSafeInteger(value))
      throw new Error(`${key} is not an exact integer; pass it as a string`);
    return value ?? undefined;
  });
}

/** Runs a parser on a copy of the parameters, which the dapp cannot change while the user reads them. */
export function parseParams<T>(params: unknown, parser: (params: unknown[]) => T): T {
  try {
    if (!Array.isArray(params)) throw new Error("pass an array");
    const text = JSON.stringify(params);
    if (text.length > MAX_JSON_LENGTH) throw new Error("they have more than 1 MiB");
    return parser(parseJson(text) as unknown[]);
  } catch (error) {
    if (error instanceof ProviderRpcError) throw error;
    throw new ProviderRpcError(Code.invalidParams, `invalid parameters: ${reasonOf(error)}`);
  }
}

export function checkSigner(value: unknown, account: Address): void {
  const isOwn = typeof value === "string" && value.toLowerCase() === account.toLowerCase();
  check(isOwn, Code.unauthorized, "the signer is not this wallet's account; use the result of eth_accounts");
}

export function parseQuantity(name: string, value: unknown): bigint | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== "string" || !QUANTITY.test(value)) throw new Error(`${name} must be a hexadecimal number`);
  return BigInt(value);
}

function checkChainId(value: bigint | undefined, chainId: number): void {
  if (value !== undefined && value !== BigInt(chainId))
    throw new Error(`chainId is ${value}, but chain ${chainId} is active; switch the chain first`);
}

export function parseTransaction(value: unknown, account: Address, chainId: number): TransactionRequest {
  if (typeof value !== "object") throw new Error("the transaction must be an object");
  const fields = value as Record<string, unknown>;
  const quantity = (name: string) => parseQuantity(name, fields[name]);
  checkSigner(fields.from ?? account, account);
  checkChainId(quantity("chainId"), chainId);

  const { to, input, data = input, accessList } = fields as TransactionRequest & { input?: Hex };
  if (to !== undefined && !isAddress(to as string)) throw new Error("to must be an address with a valid checksum");
  if (data !== undefined && (typeof data !== "string" || !BYTES.test(data) || data !== (input ?? data)))
    throw new Error("data must be hexadecimal bytes, and equal to input if both are set");
  if (to === undefined && (data ?? "0x") === "0x") throw new Error("the transaction needs to, or a contract's code");
  serializeAccessList(accessList);

  const [typeNumber, nonce] = [quantity("type"), quantity("nonce")];
  const type = typeNumber === undefined ? undefined : TRANSACTION_TYPES[Number(typeNumber)];
  if ((typeNumber !== undefined && !type) || UNSUPPORTED_FIELDS.some((name) => fields[name] !== undefined))
    throw new Error("only transactions of types 0, 1 and 2 are supported");
  if (nonce !== undefined && nonce > Number.MAX_SAFE_INTEGER) throw new Error("nonce must be below 2^53");

  const amounts = ["value", "gas", "gasPrice", "maxFeePerGas", "maxPriorityFeePerGas"].map((it) => [it, quantity(it)]);
  const transaction = { to, data, accessList, type, nonce: nonce === undefined ? undefined : Number(nonce) };
  return { ...transaction, ...Object.fromEntries(amounts) };
}

/** Dapps also pass a message as plain text. */
export function parseMessage(value: unknown): { message: Hex; text: string | undefined } {
  if (typeof value !== "string") throw new Error("the message must be a string");
  const message = BYTES.test(value) ? (`0x${value.slice(2)}` as const) : stringToHex(value);
  try {
    return { message, text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(hexToBytes(message)) };
  } catch {
    return { message, text: undefined };
  }
}

export function parseTypedData(value: unknown, chainId: number): TypedDataDefinition {
  const parsed = typeof value === "string" ? parseJson(value) : value;
  if (typeof parsed !== "object") throw new Error("the typed data must be an object or its JSON");
  const { domain } = parsed as TypedDataDefinition;
  if (domain?.chainId !== undefined) {
    checkChainId(BigInt(domain.chainId), chainId);
    domain.chainId = chainId;
  }

  // The user is not asked about data that cannot be signed.
  const typedData = signedPart(parsed as TypedDataDefinition);
  hashTypedData(typedData);
  return typedData;
}
