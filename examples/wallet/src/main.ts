// Chooses the screen from stored state, so that a reload continues at the same step.

import { showGuardian } from "./guardian.js";
import { showHome } from "./home.js";
import { savedRecovery, showRecovery } from "./recovery.js";
import { register, type Session, signIn } from "./session.js";
import { savedIsNew, showGuardianChoice, showRehearsal } from "./setup.js";
import { element, explain, form, hasCode, panel, secondary, show, text } from "./ui.js";
import { showLostShare } from "./warning.js";

async function route(session: Session): Promise<void> {
  try {
    const info = await session.wallet.info();
    if (!info) return (await savedIsNew(session).get()) ? showGuardianChoice(session) : await showRecovery(session);
    // A full disk must not hide the wallet, which can still veto.
    await Promise.allSettled([savedIsNew(session).set(false), savedRecovery(session).set(undefined)]);
    await (info.isRecoverable ? showHome(session, info) : showRehearsal(session, info));
  } catch (error) {
    if (!hasCode(error, "locked")) throw error;
    showLostShare(session, error);
  }
}

function showWelcome(): void {
  show(
    "A wallet that survives a lost phone",
    panel(
      "No seed phrase",
      text("Half of your key stays on this device, and half on the server. A payment needs both."),
    ),
    panel("A daily limit", text("Even with your phone, a thief can send only a limited amount each day.")),
    panel("People you trust", text("If you lose this device, two of your three guardians help you move to a new one.")),
    form("Create a wallet", [], () => register(route)),
    secondary("Sign in with a passkey", () => signIn(route)),
    element("a", { href: "#guardian" }, "I am someone's guardian"),
  );
}

addEventListener("hashchange", () => location.reload());
if (location.hash) showGuardian(location.hash).catch((error) => show("This link does not work", text(explain(error))));
else showWelcome();
