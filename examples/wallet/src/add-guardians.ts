// Adding guardians is a change of guardians: the recovery key approves it, a delay follows, and then they confirm.

import type { Guardians, PendingRecovery, WalletInfo } from "quorate-wallet";
import { UserError } from "./errors.js";
import { guardianLink, isSameCopy, THRESHOLD, unpack } from "./messages.js";
import { recoveryKeyField, withRecoveryKey } from "./recovery-key.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { element, field, form, live, panel, pasteField, secondary, show, text } from "./ui.js";
import { backHome, recoveryWarning } from "./warning.js";

const NUMBERS = [1, 2, 3];

interface GuardianChange {
  request: string;
  readyAtMs: number;
  next: Guardians;
  /** Set if another device has cancelled it, or a recovery has taken its place. */
  isCancelled?: true;
}

export function savedChange(session: Session): Saved<GuardianChange> {
  return session.saved("guardian-change");
}

export function isPending(change: GuardianChange | undefined, pending: PendingRecovery | undefined): boolean {
  return pending !== undefined && !pending.replacesDevice && pending.readyAtMs === change?.readyAtMs;
}

/** Draws the screen again once the server no longer has this change. */
function changeWatch(session: Session, change: GuardianChange): HTMLElement {
  const node = element("div", { className: "stack" });
  async function check(): Promise<void> {
    if (isPending(change, await session.wallet.sync())) return;

    // This device may have finished the change, and lost the reply.
    const info = await session.wallet.info();
    const isFinished = info && isSameCopy(info, { card: info.card, guardians: change.next });
    await savedChange(session).update((saved) => {
      if (saved?.request !== change.request) return saved;
      return isFinished ? undefined : { ...saved, isCancelled: true };
    });
    if (node.isConnected) await session.resume();
  }
  // The watch for recoveries meets the same errors, and reports them.
  return live(node, () => check().catch(() => {}));
}

/** The guardians' names, by DID. They stay on this device. */
function savedNames(session: Session): Saved<Record<string, string>> {
  return session.saved("names");
}

/** The DIDs of the guardians that confirmed the last rehearsal on this device. */
function savedConfirmed(session: Session): Saved<string[]> {
  return session.saved("confirmed");
}

/** The recovery key takes the other places. A recovery with outdated cards can leave fewer than three people. */
function peopleIn({ members }: Guardians): number {
  return members.length - THRESHOLD;
}

function hasAllPeople(guardians: Guardians): boolean {
  return peopleIn(guardians) >= NUMBERS.length;
}

async function namesOf(session: Session, { members }: Guardians): Promise<string[]> {
  const names = await savedNames(session).get();
  return members.flatMap(({ did }) => names?.[did] ?? []).sort();
}

export async function guardiansPanel(session: Session, { guardians }: WalletInfo): Promise<HTMLElement> {
  const [change, confirmed] = [await savedChange(session).get(), await savedConfirmed(session).get()];
  const names = (await namesOf(session, guardians)).join(", ");
  let [status, action] = ["If you lose your passkey, only your recovery key brings your wallet back.", "Add guardians"];
  if (hasAllPeople(guardians)) {
    const isConfirmed = confirmed?.every((did) => guardians.members.some((it) => it.did === did));
    status = `Your recovery key works, and so do any two of your three guardians${names && ` (${names})`}`;
    status += isConfirmed ? "." : ", once they have confirmed. This device has not seen that yet.";
    action = "Check your guardians";
  } else if (peopleIn(guardians) > 0) {
    status = `Your recovery kept only ${peopleIn(guardians)} of your three guardians. Choose all three again.`;
  }
  if (change && !change.isCancelled) {
    const finish = secondary("Finish adding guardians", () => session.resume("guardians"));
    return panel("Recovery", text(status), changeWatch(session, change), finish);
  }
  return panel(
    "Recovery",
    change ? text("Your change of guardians was cancelled.") : "",
    text(status),
    secondary(action, async () => {
      await savedChange(session).update((saved) => (saved?.isCancelled ? undefined : saved));
      await session.resume("guardians");
    }),
  );
}

function showChoice(session: Session, info: WalletInfo): void {
  const panels = NUMBERS.map((number) =>
    panel(
      `Guardian ${number}`,
      field("Name", { name: `${session.login.account}/name-${number}`, maxLength: 60 }),
      pasteField("Contact", `${session.login.account}/contact-${number}`),
    ),
  );
  show(
    "Choose three guardians",
    recoveryWarning(session),
    text("Send them this link. Each sends you a contact to paste here. Your recovery key keeps working."),
    guardianLink(),
    form("Continue", [...panels, recoveryKeyField()], async (...values) => {
      const people = NUMBERS.map((number) => unpack("contact", values[2 * number - 1] ?? ""));
      const names = Object.fromEntries(people.map(({ did }, index) => [did, values[2 * index] ?? ""]));
      if (Object.keys(names).length < people.length)
        throw new UserError("Two contacts are the same. Ask three different people.");
      await savedNames(session).update((earlier) => ({ ...earlier, ...names }));

      await withRecoveryKey(values.at(-1) ?? "", info.guardians, async (key, card) => {
        const next = { threshold: THRESHOLD, members: [...key.guardians.members, ...people] };
        const { request, code } = await session.wallet.requestRecovery(card, next);
        // The recovery key alone is a threshold of both the current and the new guardians.
        const approvals = await key.answer((it) => it.approve(card, request, code, next));
        const readyAtMs = await session.wallet.startRecovery(request, approvals);
        await savedChange(session).set({ request, readyAtMs, next });
      });
      await session.resume();
    }),
    backHome(session),
  );
}

async function showRehearsal(session: Session, info: WalletInfo): Promise<void> {
  const { card, guardians } = info;
  const [payload, names] = [await session.wallet.rehearse(), await namesOf(session, guardians)];
  const replies = NUMBERS.map((number) =>
    pasteField(`Reply from ${names[number - 1] ?? `guardian ${number}`}`, `${session.login.account}/reply-${number}`),
  );
  show(
    "Ask them to confirm",
    recoveryWarning(session),
    text("This link gives your guardians your wallet's card, and checks that they can help you."),
    guardianLink({ step: "rehearse", card, guardians, payload }),
    form("Finish", replies, async (...answers) => {
      // With only two, either of them could prevent a recovery.
      await savedConfirmed(session).set(await session.wallet.confirmRehearsal(answers, { required: answers.length }));
      await session.resume("home");
    }),
    secondary("Choose other guardians", () => showChoice(session, info)),
    backHome(session),
  );
}

function showCancelled(session: Session, info: WalletInfo): void {
  show(
    "Your change was cancelled",
    recoveryWarning(session),
    text("Your guardians are as before. If you did not cancel it on another device, shut out a stolen device first."),
    form("Start again", [], () => showChoice(session, info)),
    secondary("Shut out a stolen device", () => session.resume("new-passkey")),
    backHome(session),
  );
}

export async function showGuardians(session: Session, info: WalletInfo): Promise<void> {
  const change = await savedChange(session).get();
  if (!change) return hasAllPeople(info.guardians) ? showRehearsal(session, info) : showChoice(session, info);
  if (change.isCancelled) return showCancelled(session, info);

  const close = (): Promise<void> =>
    savedChange(session)
      .set(undefined)
      .then(() => session.resume());
  show(
    "Your guardians are being added",
    recoveryWarning(session),
    changeWatch(session, change),
    panel(
      `Ready on ${new Date(change.readyAtMs).toLocaleString()}`,
      text("The wait gives you time to cancel a change that is not yours. You can pay meanwhile."),
    ),
    form("Continue", [], () => session.wallet.changeGuardians(change.request).then(close)),
    secondary("Cancel the change", () => session.wallet.vetoRecovery().then(close)),
    backHome(session),
  );
}
