// Chooses the screen from stored state, so that a reload continues at the same step.

import { showGuardian } from "./guardian.js";
import { showHome } from "./home.js";
import { savedRecovery, showLostShare, showRecovery } from "./recovery.js";
import { register, type Session, signIn } from "./session.js";
import { savedSetup, showGuardianChoice, showRehearsal } from "./setup.js";
import { element, explain, form, hasCode, panel, secondary, show, text } from "./ui.js";

async function route(session: Session): Promise<void> {
  try {
    const info = await session.wallet.info();
    if (!info) return savedSetup(session).get() ? await showGuardianChoice(session) : showRecovery(session);
    savedSetup(session).set(undefined);
    savedRecovery(session).set(undefined);
    await (info.isRecoverable ? showHome(session, info) : showRehearsal(session, info));
  } catch (error) {
    if (!hasCode(error, "locked")) throw error;
    showLostShare(session, "Your passkey did not unlock this wallet");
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
    form("Create a wallet", [], async () => {
      await register();
      await (await signIn(route)).resume();
    }),
    secondary("Sign in with a passkey", async () => (await signIn(route)).resume()),
    element("a", { href: "#guardian" }, "I am someone's guardian"),
  );
}

addEventListener("hashchange", () => location.reload());
if (location.hash) showGuardian(location.hash).catch((error) => show("This link does not work", text(explain(error))));
else showWelcome();
