// Adding guardians is a change of guardians: the recovery key approves it, a delay follows, and then they confirm.

import type { Guardians, WalletInfo } from "quorate-wallet";
import { guardianLink, THRESHOLD, unpack } from "./messages.js";
import { recoveryKeyField, withRecoveryKey } from "./recovery-key.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { field, form, panel, pasteField, secondary, show, text } from "./ui.js";
import { backHome, recoveryWarning } from "./warning.js";

const NUMBERS = [1, 2, 3];

export function savedChange(session: Session): Saved<{ request: string; readyAtMs: number }> {
  return session.saved("guardian-change");
}

/** The guardians' names, by DID. They stay on this device. */
function savedNames(session: Session): Saved<Record<string, string>> {
  return session.saved("names");
}

/** The DIDs of the guardians that confirmed the last rehearsal on this device. */
function savedConfirmed(session: Session): Saved<string[]> {
  return session.saved("confirmed");
}

function hasPeople({ members }: Guardians): boolean {
  return members.length > THRESHOLD;
}

async function namesOf(session: Session, { members }: Guardians): Promise<string[]> {
  const names = await savedNames(session).get();
  return members.flatMap(({ did }) => names?.[did] ?? []).sort();
}

export async function guardiansPanel(session: Session, { guardians }: WalletInfo): Promise<HTMLElement> {
  const [change, confirmed] = [await savedChange(session).get(), await savedConfirmed(session).get()];
  const names = (await namesOf(session, guardians)).join(", ");
  let [status, action] = ["If you lose your passkey, only your recovery key brings your wallet back.", "Add guardians"];
  if (hasPeople(guardians)) {
    const isConfirmed = confirmed?.every((did) => guardians.members.some((it) => it.did === did));
    status = `Your recovery key works, and so do any two of your three guardians${names && ` (${names})`}`;
    status += isConfirmed ? "." : ", once they have confirmed. This device has not seen that yet.";
    action = "Check your guardians";
  }
  return panel(
    "Recovery",
    text(status),
    secondary(change ? "Finish adding guardians" : action, () => session.resume("guardians")),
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
        throw new Error("Two contacts are the same. Ask three different people.");
      await savedNames(session).update((earlier) => ({ ...earlier, ...names }));

      await withRecoveryKey(values.at(-1) ?? "", info.guardians, async (key, card) => {
        const next = { threshold: THRESHOLD, members: [...key.guardians.members, ...people] };
        const { request, code } = await session.wallet.requestRecovery(card, next);
        const approvals = await key.answer((it) => it.approve(card, request, code, next));
        await savedChange(session).set({ request, readyAtMs: await session.wallet.startRecovery(request, approvals) });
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

export async function showGuardians(session: Session, info: WalletInfo): Promise<void> {
  const change = await savedChange(session).get();
  if (!change) return hasPeople(info.guardians) ? showRehearsal(session, info) : showChoice(session, info);

  const close = (): Promise<void> =>
    savedChange(session)
      .set(undefined)
      .then(() => session.resume());
  show(
    "Your guardians are being added",
    recoveryWarning(session),
    panel(
      `Ready on ${new Date(change.readyAtMs).toLocaleString()}`,
      text("The wait gives you time to cancel a change that is not yours. You can pay meanwhile."),
    ),
    form("Continue", [], () => session.wallet.changeGuardians(change.request).then(close)),
    secondary("Cancel the change", () => session.wallet.vetoRecovery().then(close)),
    backHome(session),
  );
}
