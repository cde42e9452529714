// Watches for a recovery, and lets the user veto it.

import type { PendingRecovery } from "quorate-wallet";
import { isPending, savedChange } from "./add-guardians.js";
import { explain, hasCode } from "./errors.js";
import { type Obstacle, obstacleOf, showObstacle } from "./obstacle.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { alertText, element, form, live, secondary, text, warningPanel } from "./ui.js";

/** Set from a warning until the user has read what follows it. A shut-out ends it, because it makes a new store. */
export function savedWasWarned(session: Session): Saved<true> {
  return session.saved(`warned-${session.storeName}`);
}

export function backHome(session: Session): HTMLElement {
  return secondary("Back", () => session.resume("home"));
}

export function recoverHere(session: Session, className = ""): HTMLElement {
  return form("Set up this device again", [], () => session.useStore(session.store + 1), className);
}

function deadlineText({ readyAtMs }: PendingRecovery): string {
  if (readyAtMs <= Date.now()) return "It can finish at any moment. If this is not you, cancel it now.";
  return `If this is not you, cancel it before ${new Date(readyAtMs).toLocaleString()}.`;
}

/** A veto takes nothing from whoever started the recovery. */
function cancellationAdvice(session: Session): HTMLElement {
  const node = warningPanel(
    "The attempt was cancelled",
    text("If it was not yours, somebody has your mail or passkey, and your recovery key or two of your guardians."),
    text("They can try again. Change your mail's password, shut them out, and then send your funds to a new wallet."),
    form("Shut them out", [], () => session.resume("new-passkey")),
    secondary("Dismiss", async () => {
      await savedWasWarned(session).set(undefined);
      node.remove();
    }),
  );
  return node;
}

/**
 * Every screen of an open wallet has it, so that nothing stands between the user and a veto. It changes the screen if
 * the device meets another obstacle than `shownObstacle`.
 */
export function recoveryWarning(session: Session, shownObstacle?: Obstacle): HTMLElement {
  const node = element("div", { className: "stack", ariaLive: "assertive" });
  const deadline = text("");
  const problem = alertText();
  const advice = cancellationAdvice(session);
  const veto = form("Cancel it", [], async () => {
    try {
      await session.wallet.vetoRecovery();
      warning.replaceWith(advice);
      scrollTo(0, 0);
    } catch (error) {
      if (!hasCode(error, "alreadyReleased")) throw error;
      // Only an outdated build on the other device ends the right to veto.
      deadline.replaceWith(text("It is too late to cancel. Warn your guardians, and recover your wallet yourself."));
      veto.replaceWith(recoverHere(session));
    }
  });
  const warning = warningPanel("Someone is recovering your wallet or changing its guardians", deadline, veto);
  warning.classList.add("urgent");

  async function check(): Promise<void> {
    const pending = await session.wallet.sync();
    problem.remove();
    const ownChange = await savedChange(session)
      .get()
      .catch(() => undefined);

    if (pending && !isPending(ownChange, pending)) {
      deadline.textContent = deadlineText(pending);
      if (warning.isConnected) return;
      node.replaceChildren(warning);
      await savedWasWarned(session).set(true);
    } else {
      warning.remove();
      const needsAdvice = session.view !== "new-passkey" && (await savedWasWarned(session).get());
      if (needsAdvice && !advice.isConnected) node.append(advice);
    }
  }

  async function report(error: unknown): Promise<void> {
    const obstacle = await obstacleOf(session, error);
    if (!obstacle) {
      problem.textContent = `This page cannot check for recoveries. ${explain(error)}`;
      node.append(problem);
    } else if (obstacle !== shownObstacle) {
      if (node.isConnected) showObstacle(session, obstacle, error);
    } else if (obstacle === "lostShare") {
      problem.textContent = "This device cannot check for recoveries. Ask your guardians to approve none but yours.";
      node.append(problem);
    }
  }
  return live(node, () => check().catch(report));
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
