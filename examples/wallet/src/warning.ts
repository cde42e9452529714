// Watches for a recovery, and lets the user veto it.

import type { ErrorCode } from "quorate-wallet";
import { savedChange } from "./add-guardians.js";
import { earlierStore } from "./recovery.js";
import type { Session } from "./session.js";
import { element, explain, form, hasCode, live, secondary, show, text, warningPanel } from "./ui.js";

const LOST_SHARE: ErrorCode[] = ["alreadyReleased", "locked", "noCopy", "notFound", "staleShare", "wrongDevice"];

export function backHome(session: Session): HTMLElement {
  return secondary("Back", () => session.resume("home"));
}

function recoverHere(session: Session, className = ""): HTMLElement {
  return form("Set up this device again", [], () => session.useStore(session.store + 1), className);
}

/** Every screen of an open wallet has it, so that nothing stands between the user and a veto. */
export function recoveryWarning(session: Session, { isShareLost = false } = {}): HTMLElement {
  const node = element("div", { className: "stack", ariaLive: "assertive" });
  const [deadline, problem] = [text(""), element("p", { role: "alert" })];
  const veto = form("Cancel it", [], async () => {
    try {
      await session.wallet.vetoRecovery();
      warning.remove();
    } catch (error) {
      if (!hasCode(error, "alreadyReleased")) throw error;
      // Only an outdated build on the other device ends the right to veto.
      deadline.replaceWith(text("It is too late to cancel. Warn your guardians, and recover your wallet yourself."));
      veto.replaceWith(recoverHere(session));
    }
  });
  const warning = warningPanel("Someone is recovering your wallet or changing its guardians", deadline, veto);
  return live(node, async () => {
    try {
      const pending = await session.wallet.sync();
      problem.remove();
      const ownChange = await savedChange(session)
        .get()
        .catch(() => undefined);
      if (!pending || (!pending.replacesDevice && pending.readyAtMs === ownChange?.readyAtMs)) return warning.remove();
      deadline.textContent = `If this is not you, cancel it before ${new Date(pending.readyAtMs).toLocaleString()}.`;
      if (!warning.isConnected) node.append(warning);
    } catch (error) {
      if (!hasCode(error, ...LOST_SHARE)) {
        problem.textContent = `This page cannot check for recoveries. ${explain(error)}`;
        node.append(problem);
      } else if (isShareLost) {
        problem.textContent = "This device cannot check for recoveries. Ask your guardians to approve none but yours.";
        node.append(problem);
      } else if (node.isConnected) {
        showLostShare(session, error);
      }
    }
  });
}

/** A product replaces the recovery key and the guardians here. This example cannot replace the key. */
export function exposureWarning(session: Session): HTMLElement {
  const node = element("div", { className: "stack" });
  const advice = text(
    "A recovery was cancelled at its last step. If it was not yours, whoever started it may get your key with the server's help.",
  );
  const warning = warningPanel("Move your funds to a new wallet", advice);
  return live(node, async () => {
    const info = await session.wallet.info().catch(() => undefined);
    if (info?.shouldChangeGuardians && !warning.isConnected) node.append(warning);
  });
}

/** The watch continues here, because the server may have lied. */
export function showLostShare(session: Session, cause: unknown): void {
  let title = "This device has lost its half of the key";
  if (hasCode(cause, "wrongDevice")) title = "Your wallet has moved";
  if (hasCode(cause, "locked")) title = "Your passkey did not unlock this wallet";
  show(
    title,
    recoveryWarning(session, { isShareLost: true }),
    text("This device cannot pay. Sign in with your newest passkey. If that does not help, set the device up again."),
    form("Sign in again", [], () => location.reload()),
    recoverHere(session, "secondary"),
    earlierStore(session),
  );
}
