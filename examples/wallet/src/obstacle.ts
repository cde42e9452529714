// The screens of a device that has a wallet, but cannot pay. The watch for recoveries continues on them, because such a
// device can often still veto, and because the server may have lied.

import type { ErrorCode } from "quorate-wallet";
import { causeOf, explain, hasCode, SignInError } from "./errors.js";
import { earlierStore } from "./recovery.js";
import type { Session, View } from "./session.js";
import { alertText, form, panel, secondary, show, text } from "./ui.js";
import { recoverHere, recoveryWarning, savedWasWarned } from "./warning.js";

export type Obstacle = "lostShare" | "newGuardians" | "signedOut";

const LOST_SHARE: ErrorCode[] = ["alreadyReleased", "locked", "noCopy", "notFound", "staleShare", "wrongDevice"];

/** Returns nothing for an error that a retry may end. */
export async function obstacleOf(session: Session, error: unknown): Promise<Obstacle | undefined> {
  if (causeOf(error) instanceof SignInError) return "signedOut";
  if (!hasCode(error, ...LOST_SHARE)) return undefined;

  const info = await session.wallet.info().catch(() => undefined);
  return hasCode(error, "staleShare") && info?.hasNewGuardians ? "newGuardians" : "lostShare";
}

function signInAgain(): HTMLElement {
  return form("Sign in again", [], () => location.reload());
}

function showLostShare(session: Session, cause: unknown): void {
  let title = "This device has lost its half of the key";
  if (hasCode(cause, "wrongDevice")) title = "Your wallet has moved";
  if (hasCode(cause, "locked")) title = "Your passkey did not unlock this wallet";
  show(
    title,
    recoveryWarning(session, "lostShare"),
    text("This device cannot pay. Sign in with your newest passkey. If that does not help, set the device up again."),
    signInAgain(),
    recoverHere(session, "secondary"),
    earlierStore(session),
  );
}

/** A thief's device can finish the owner's change and keep its secrets, so only the owner can tell whether all is well. */
function showNewGuardians(session: Session): void {
  async function importCopy(view: View): Promise<void> {
    await session.wallet.importCopy();
    // The change that this device warned of was finished, not cancelled.
    await savedWasWarned(session).set(undefined);
    await session.resume(view);
  }
  show(
    "Your guardians have changed",
    recoveryWarning(session, "newGuardians"),
    text("Did you finish that change yourself, on another device?"),
    form("Yes, that was me", [], () => importCopy("home")),
    panel(
      "If it was not you",
      text("Somebody has your passkey, and may get your key with the server's help."),
      text("Shut them out, and then send your funds to a new wallet."),
      secondary("No, shut them out", () => importCopy("new-passkey")),
    ),
  );
}

export function showObstacle(session: Session, obstacle: Obstacle, cause: unknown): void {
  if (obstacle === "lostShare") showLostShare(session, cause);
  else if (obstacle === "newGuardians") showNewGuardians(session);
  else show("You are not signed in", recoveryWarning(session, obstacle), alertText(explain(cause)), signInAgain());
}
