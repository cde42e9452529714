// Shuts out a stolen device. At every step, one passkey both signs in and opens the server's copy: the old passkeys
// are removed only after the new one has opened the wallet.

import { explain, UserError } from "./errors.js";
import { createPasskey, type Login, signInWith } from "./login.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { alertText, form, panel, secondary, show, text } from "./ui.js";
import { walletName } from "./wallet-name.js";
import { backHome, recoveryWarning } from "./warning.js";

export const UNFINISHED_SHUT_OUT =
  "The stolen device may still pay, and your old passkey may no longer open the wallet elsewhere. Keep both passkeys.";

interface ShutOut {
  oldPasskeyId: string;
  oldStore: string;
  newPasskeyId: string;
}

function savedShutOut(session: Session): Saved<ShutOut> {
  return session.saved("shut-out");
}

/** Returns the shut-out that this session's passkey has begun. A full disk must not hide the wallet. */
export async function unfinishedShutOut(session: Session): Promise<ShutOut | undefined> {
  const shutOut = await savedShutOut(session)
    .get()
    .catch(() => undefined);
  return shutOut?.oldPasskeyId === session.login.passkeyId ? shutOut : undefined;
}

async function moveTo(session: Session, next: Login): Promise<void> {
  if (!next.copySecret) throw new UserError("This passkey cannot open a copy. Use another passkey provider.");
  // Written first, because the refresh can succeed although this page sees it fail.
  const shutOut = { oldPasskeyId: session.login.passkeyId, oldStore: session.storeName, newPasskeyId: next.passkeyId };
  await savedShutOut(session).set(shutOut);

  try {
    if (next.failure) throw next.failure;
    // This refresh makes every other device's share useless, and only the new passkey opens the new one.
    const wallet = await session.open(next.copySecret);
    await wallet.enableCopy().finally(() => wallet.close());
    await session.switchTo(next);
  } catch (error) {
    showUnfinished(session, shutOut, explain(error));
  }
}

async function replacePasskey(session: Session): Promise<void> {
  const { login } = session;
  // The server refuses a refresh until then.
  if (await session.wallet.sync())
    throw new UserError("A recovery or a change of guardians is pending. Cancel it first.");
  const name = walletName(login.account);
  await moveTo(session, await createPasskey(login.account, name, (body) => login.call("/api/register", body)));
}

function showUnfinished(session: Session, { newPasskeyId }: ShutOut, problem = ""): void {
  show(
    "The shut-out is not finished",
    recoveryWarning(session),
    text(UNFINISHED_SHUT_OUT),
    alertText(problem),
    form("Finish with the new passkey", [], async () => moveTo(session, await signInWith(newPasskeyId))),
    secondary("Make another passkey", () => replacePasskey(session)),
    backHome(session),
  );
}

export async function showNewPasskey(session: Session): Promise<void> {
  const shutOut = await unfinishedShutOut(session);
  if (shutOut) return showUnfinished(session, shutOut);

  show(
    "Shut out a stolen device",
    recoveryWarning(session),
    panel(
      "Do this first",
      text("Remove the device from the account that syncs your passkeys. Otherwise it gets the new passkey too."),
    ),
    panel(
      "What this stops",
      text("Your old passkey and all other devices can no longer sign in or pay. Your address stays the same."),
    ),
    panel(
      "What this does not stop",
      text("A payment that the thief has already signed can still be sent. Check your payments."),
      text("The stolen device can cancel any recovery. To end that, ask the server's operator, or move your funds."),
    ),
    form("Replace my passkey", [], () => replacePasskey(session)),
    backHome(session),
  );
}

/** Ends a replacement, also one that a reload interrupted, and says so. Returns whether it succeeded. */
export async function removeOtherPasskeys(session: Session): Promise<boolean> {
  // One of the others may be the only passkey that opens the copy.
  if (await unfinishedShutOut(session)) return false;

  session.view = "home";
  try {
    await session.login.call("/api/remove-other-passkeys", {});
    // The old passkey opens its store, which has the new share.
    const shutOut = await savedShutOut(session).get();
    if (shutOut?.newPasskeyId === session.login.passkeyId) indexedDB.deleteDatabase(shutOut.oldStore);
  } catch {
    return false;
  }
  session.login.isReplacement = false;
  show(
    "Only your new passkey works now",
    recoveryWarning(session),
    text("Delete the old one from your password manager, and sign in again on your other devices."),
    form("Continue", [], () => session.resume()),
  );
  return true;
}
