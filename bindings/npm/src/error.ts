/** The kind of a failure. The manual has the action for each, and later versions may add kinds. */
export type ErrorCode =
  | "alreadyReleased"
  | "alreadyRestored"
  | "blocked"
  | "closed"
  | "codeMismatch"
  | "declined"
  | "frozen"
  | "idempotencyMismatch"
  | "invalidArgument"
  | "invalidReply"
  | "limitExceeded"
  | "locked"
  | "loginRequired"
  | "nameTaken"
  | "noCopy"
  | "notFound"
  | "notRecoverable"
  | "recoveryPending"
  | "staleRequest"
  | "staleShare"
  | "storage"
  | "tooEarly"
  | "tooFewGuardians"
  | "unavailable"
  | "unsupported"
  | "wrongDevice"
  | "wrongWallet";

/** A failed call. No error shows that nothing was signed. The message can quote the server, so show it only as text. */
export class WalletError extends Error {
  override readonly name = "WalletError";

  constructor(
    readonly code: ErrorCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

/** Returns the `WalletError` that is `error` or one of its causes. Libraries such as viem wrap a signer's errors. */
export function findWalletError(error: unknown): WalletError | undefined {
  const seen = new Set<unknown>();
  for (let cause = error; cause instanceof Error && !seen.has(cause); cause = cause.cause) {
    if (cause instanceof WalletError) return cause;
    seen.add(cause);
  }
  return undefined;
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
