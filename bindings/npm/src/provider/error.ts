import { findWalletError, messageOf } from "../error.js";

/**
 * The codes of EIP-1193 and EIP-1474, and those on which wallets and nodes agree. viem repeats a request after -32005,
 * -32603 or a code that it does not know, so the provider's own errors have none of those.
 */
export const Code = {
  reverted: 3,
  tryAgainLater: 1013,
  userRejected: 4001,
  unauthorized: 4100,
  unsupportedMethod: 4200,
  disconnected: 4900,
  chainDisconnected: 4901,
  unknownChain: 4902,
  busy: -32002,
  rejected: -32003,
  invalidRequest: -32600,
  methodNotFound: -32601,
  invalidParams: -32602,
} as const;

/** A failed request of EIP-1193. The message can quote the server or the RPC, so show it only as text. */
export class ProviderRpcError extends Error {
  override readonly name = "ProviderRpcError";

  constructor(
    readonly code: number,
    message: string,
    readonly data?: unknown,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

export function check(condition: unknown, code: number, message: string): asserts condition {
  if (!condition) throw new ProviderRpcError(code, message);
}

/** Returns the error of a request that conflicts with an earlier transaction. */
export function notSignedError(hash: string, reason: string): ProviderRpcError {
  return new ProviderRpcError(Code.rejected, `this transaction was not signed, because ${hash} ${reason}`, { hash });
}

/** Returns the error of a request that would close the gap at `nonce`, behind which an equal payment waits. */
export function queuedPaymentError(hash: string, nonce: number): ProviderRpcError {
  return notSignedError(hash, `can still make this payment after nonce ${nonce}; send another transaction first`);
}

function rootCause(error: unknown): unknown {
  const causes = new Set([error]);
  for (const cause of causes) if (cause instanceof Error && cause.cause) causes.add(cause.cause);
  return [...causes].at(-1);
}

/** Returns the innermost message, without the RPC's URL and the request, which viem adds. */
export function reasonOf(error: unknown): string {
  const cause = rootCause(error) as { details?: string; shortMessage?: string; message?: string } | undefined;
  return cause?.details ?? cause?.shortMessage ?? cause?.message ?? messageOf(error);
}

/** Returns the JSON-RPC error with which a node has answered, or `undefined` if it has not answered. */
export function nodeErrorOf(error: unknown): ProviderRpcError | undefined {
  const cause = rootCause(error) as { code?: unknown; data?: unknown } | undefined;
  if (typeof cause?.code !== "number" || cause instanceof DOMException) return undefined;
  return new ProviderRpcError(cause.code, reasonOf(error), cause.data);
}

/** Converts the failure of a request that signs. A revert keeps its data, from which dapps decode the reason. */
export function signingErrorOf(error: unknown): ProviderRpcError {
  if (error instanceof ProviderRpcError) return error;
  const cause = findWalletError(error);
  if (cause) return new ProviderRpcError(Code.rejected, cause.message, { code: cause.code }, { cause });

  const nodeError = nodeErrorOf(error);
  if (nodeError?.code === Code.reverted) return nodeError;
  return new ProviderRpcError(Code.rejected, `the request failed before anything was sent: ${reasonOf(error)}`);
}
