// Errors in the user's words. Browsers, libraries and proxies word theirs for developers, so none of those is shown.

import { type ErrorCode, WalletError } from "quorate-wallet";
import { BaseError, ExecutionRevertedError } from "viem";

/** An error whose message is written for the user. */
export class UserError extends Error {}

/** An error that only another sign-in can end. */
export class SignInError extends UserError {}

export const NO_ANSWER = "The server did not answer. Check your connection, or try again later.";
export const STORAGE_FAILED = "The browser's storage failed. Free some disk space and try again.";
const UNEXPECTED = "This step failed unexpectedly. Reload the page and continue.";

const EXPLANATIONS: { [C in ErrorCode]?: string } = {
  blocked: "The server sent a false answer, so payments are stopped. Ask its operator why.",
  codeMismatch: "The code does not match this request. Ask for it again.",
  declined: "The server declined this payment. Ask its operator why.",
  frozen: "The server's operator has frozen this wallet. Ask them why.",
  invalidArgument: "A text that you pasted or opened is not valid. Ask for it again, and copy all of it.",
  invalidReply: NO_ANSWER,
  limitExceeded: "This payment would exceed your daily limit. Send less, or try again tomorrow.",
  locked: "This passkey does not unlock the wallet. Sign in with your newest one.",
  loginRequired: "The server could not confirm your sign-in. Try again, or sign out and in.",
  nameTaken: "This account has a wallet. If you never saw its address, reload the page and create another.",
  noCopy: "This passkey does not open the server's copy. Sign in with your newest one.",
  recoveryPending: "A recovery is pending. Finish or cancel it first.",
  staleRequest: "This request was cancelled or has expired. Start again.",
  storage: STORAGE_FAILED,
  tooEarly: "The waiting time is not over. Try again when it ends.",
  tooFewGuardians: "This needs the wallet's recovery key, or a different guardian's reply in each field. Check them.",
  unavailable: NO_ANSWER,
  unsupported: "The wallet could not start. Check your connection and reload the page, or use a newer browser.",
  wrongWallet: "This is for another wallet, or names other guardians. Check it with the wallet's owner.",
};

export function hasCode(error: unknown, ...codes: ErrorCode[]): boolean {
  return error instanceof WalletError && codes.includes(error.code);
}

/** The package reports any failure to get a token as `loginRequired`, with that failure as its cause. */
export function causeOf(error: unknown): unknown {
  return error instanceof WalletError ? (error.cause ?? error) : error;
}

export function explain(error: unknown): string {
  const cause = causeOf(error);
  if (cause instanceof UserError) return cause.message;

  console.error(cause);
  if (cause instanceof WalletError) return EXPLANATIONS[cause.code] ?? UNEXPECTED;
  if (!(cause instanceof BaseError)) return UNEXPECTED;
  if (cause.walk((it) => it instanceof ExecutionRevertedError))
    return "The recipient does not accept this payment. Check the address.";
  return "The Ethereum network did not answer, or refused. Check your connection, or try again later.";
}
