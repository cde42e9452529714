// Shuts out a stolen device. At every step, one passkey both signs in and opens the server's copy: the old passkeys
// are removed only after the new one has opened the wallet.

import { createPasskey } from "./login.js";
import type { Session } from "./session.js";
import { form, panel, show, text } from "./ui.js";
import { backHome, recoveryWarning } from "./warning.js";

async function replacePasskey(session: Session): Promise<void> {
  const { login } = session;
  // The server refuses a refresh until then.
  if (await session.wallet.sync()) throw new Error("A recovery or a change of guardians is pending. Cancel it first.");
  const next = await createPasskey(login.account, "Wallet", (body) => login.call("/api/register", body));
  if (!next.copySecret) throw new Error("This passkey cannot open a copy. Use another passkey provider.");

  // This refresh makes every other device's share useless, and only the new passkey opens the new one.
  const wallet = await session.open(next.copySecret);
  await wallet.enableCopy().finally(() => wallet.close());
  await session.switchTo(next);
  // The old passkey opens this store, which has the new share.
  indexedDB.deleteDatabase(session.storeName);
}

export function showNewPasskey(session: Session): void {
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
  session.view = "home";
  try {
    await session.login.call("/api/remove-other-passkeys", {});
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
