// Recovery without a copy: the card, approvals, the delay and the parts, all from the recovery key or from guardians.

import type { Guardian, Guardians, RecoveryRequest } from "quorate-wallet";
import { hasCode, UserError } from "./errors.js";
import { guardianLink, isSameCopy, unpack, type WalletCopy } from "./messages.js";
import { recoveryKeyField, withRecoveryKey } from "./recovery-key.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { createWallet } from "./setup.js";
import {
  type Content,
  element,
  form,
  grouped,
  live,
  panel,
  pasteField,
  secondary,
  show,
  text,
  warningPanel,
} from "./ui.js";

interface Recovery extends WalletCopy, RecoveryRequest {
  usesKey?: boolean;
  /** Set if the guardians have changed since their cards were made. */
  hasOutdatedCards?: boolean;
  readyAtMs?: number;
  release?: string;
}

export function savedRecovery(session: Session): Saved<Recovery> {
  return session.saved(`recovery-${session.storeName}`);
}

async function advance(session: Session, recovery: Recovery | undefined): Promise<void> {
  await savedRecovery(session).set(recovery);
  // Until the server has accepted a request, a sign-in opens the earlier store, which may still warn and veto.
  if (recovery) await session.keepStore();
  await session.resume();
}

export function earlierStore(session: Session): Content {
  return session.store > 0 ? secondary("Try this device's earlier key", () => session.useStore(session.store - 1)) : "";
}

/** The recovery key does not know the other guardians, so it becomes the only one. */
function startWithKey(session: Session, entered: string): Promise<void> {
  return withRecoveryKey(entered, undefined, async ({ guardians, answer }, card) => {
    const { request, code } = await session.wallet.requestRecovery(card, guardians);
    const approvals = await answer((key) => key.approve(card, request, code, guardians));
    const readyAtMs = await session.wallet.startRecovery(request, approvals);
    await advance(session, { card, guardians, request, code, readyAtMs, usesKey: true });
  });
}

async function finishWithKey(session: Session, { guardians, request, code }: Recovery, entered: string): Promise<void> {
  await withRecoveryKey(entered, guardians, async ({ answer }, card) => {
    const release = await session.wallet.releaseBackup(request);
    await session.wallet.restore(request, await answer((key) => key.release(card, release, code)));
  }).catch((error) => {
    if (!hasCode(error, "alreadyRestored")) throw error;
  });
  await session.resume();
}

/** Returns a request, unless the list has a removed guardian. The server checks that before any approval. */
async function requestIfCurrent(
  { wallet }: Session,
  card: string,
  guardians: Guardians,
): Promise<RecoveryRequest | undefined> {
  const requested = await wallet.requestRecovery(card, guardians);
  try {
    await wallet.startRecovery(requested.request, []);
  } catch (error) {
    if (hasCode(error, "wrongWallet")) return undefined;
    if (!hasCode(error, "tooFewGuardians")) throw error;
  }
  return requested;
}

/** The server can only shorten the cards' list, because it could name its own keys as the new guardians. */
async function withoutRemoved(session: Session, { card, guardians }: WalletCopy, dids: string[]): Promise<Guardians> {
  const listOf = (members: Guardian[]): Guardians => ({ threshold: guardians.threshold, members });
  const senders = guardians.members.filter(({ did }) => dids.includes(did));
  if (!(await requestIfCurrent(session, card, listOf(senders))))
    throw new UserError("One of these two is no longer your guardian. Ask a current one for their card.");

  const remaining = [...senders];
  for (const member of guardians.members.filter((it) => !senders.includes(it))) {
    if (await requestIfCurrent(session, card, listOf([...senders, member]))) remaining.push(member);
  }
  return listOf(remaining);
}

async function startWithCards(session: Session, first: string, second: string): Promise<void> {
  // One guardian alone could name another wallet, or other guardians.
  const [{ from, ...copy }, { from: other, ...otherCopy }] = [unpack("card", first), unpack("card", second)];
  if (from === other) throw new UserError("Both cards are from the same guardian. Ask a second one.");
  if (!isSameCopy(copy, otherCopy)) throw new UserError("The cards differ. Ask your third guardian.");
  const { card } = copy;
  const requested = await requestIfCurrent(session, card, copy.guardians);
  if (requested) return advance(session, { card, guardians: copy.guardians, ...requested });

  const guardians = await withoutRemoved(session, copy, [from, other]);
  const shortened = await session.wallet.requestRecovery(card, guardians);
  await advance(session, { card, guardians, ...shortened, hasOutdatedCards: true });
}

function showChoice(session: Session): void {
  const cards = [1, 2].map((number) => pasteField(`Card ${number}`, `${session.login.account}/card-${number}`));
  show(
    "Recover your wallet",
    text(
      "This passkey does not open your wallet. If you have another, reload and sign in with it. When a recovery finishes, your other devices stop working.",
    ),
    panel(
      "With your recovery key",
      text("If you have guardians, add them again afterwards."),
      form("Use my recovery key", [recoveryKeyField()], (entered) => startWithKey(session, entered)),
    ),
    panel(
      "With your guardians",
      text("Ask two of them to open this link and send you your card directly. Never accept a forwarded one."),
      guardianLink(),
      form("Use my guardians", cards, (first, second) => startWithCards(session, first, second)),
    ),
    earlierStore(session) ||
      secondary("I have not created a wallet yet", () => createWallet(session).then(() => session.resume())),
  );
}

/** Replaces the screen once a started recovery has ended, so that nobody waits for it in vain. */
function recoveryWatch(session: Session, request: string): HTMLElement {
  const node = element("div", { className: "stack" });
  return live(node, async () => {
    // Starting it again changes nothing while it is pending.
    await session.wallet.startRecovery(request, []).catch((error) => {
      if (!hasCode(error, "staleRequest") || !node.isConnected) return;
      show(
        "Your recovery was cancelled",
        text("Another device has ended it. If that device is stolen, first ask the server's operator to revoke it."),
        form("Start again", [], () => advance(session, undefined)),
      );
    });
  });
}

export async function showRecovery(session: Session): Promise<void> {
  const [wallet, recovery] = [session.wallet, await savedRecovery(session).get()];
  if (!recovery) return showChoice(session);
  const { card, guardians, request, usesKey, readyAtMs, release } = recovery;
  const replies = [1, 2].map((number) => pasteField(`Reply ${number}`, `${recovery.code}/reply-${number}`));
  const code = panel("Your code", grouped(recovery.code), text("Read it to them in person or on the phone."));
  const restart = secondary("Start again", () => advance(session, undefined));
  if (readyAtMs === undefined) {
    show(
      "Ask two guardians to approve",
      recovery.hasOutdatedCards
        ? warningPanel(
            "These cards are older than your last change of guardians",
            text("Those you removed stay out, and those you added are not on the cards. Add them again afterwards."),
          )
        : "",
      text("Send them this link. A waiting time starts when you enter their replies."),
      guardianLink({ step: "approve", card, guardians, payload: request }),
      code,
      form("Start the recovery", replies, async (...approvals) =>
        advance(session, { ...recovery, readyAtMs: await wallet.startRecovery(request, approvals) }),
      ),
      restart,
    );
  } else if (release === undefined) {
    show(
      "Your recovery has started",
      recoveryWatch(session, request),
      panel(
        `Ready on ${new Date(readyAtMs).toLocaleString()}`,
        text("Your other devices can cancel it until it finishes. You can close this page."),
      ),
      usesKey
        ? form("Open my wallet", [recoveryKeyField()], (entered) => finishWithKey(session, recovery, entered))
        : form("Continue", [], async () =>
            advance(session, { ...recovery, release: await wallet.releaseBackup(request) }),
          ),
      restart,
    );
  } else {
    show(
      "Ask two guardians to finish",
      recoveryWatch(session, request),
      text("Send them this new link. Their replies unlock your wallet on this device."),
      guardianLink({ step: "release", card, guardians, payload: release }),
      code,
      form("Open my wallet", replies, async (...parts) => {
        await wallet.restore(request, parts);
        await session.resume();
      }),
      restart,
    );
  }
}
