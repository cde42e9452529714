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
  ) {
    super(message);
  }
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
