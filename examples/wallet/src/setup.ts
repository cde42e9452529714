// Creation. The wallet has no address until its guardians have shown that they can recover it.

import type { Guardians, WalletInfo } from "quorate-wallet";
import { guardianLink, THRESHOLD, unpack } from "./messages.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { field, form, hasCode, panel, pasteField, secondary, show, text } from "./ui.js";

/** Whether the account seems to have no wallet yet. It only chooses the first screen; the server decides. */
export function savedIsNew(session: Session): Saved<boolean> {
  return session.saved("is-new");
}

/** The guardians' names, by DID. They stay on this device. */
function savedNames(session: Session): Saved<Record<string, string>> {
  return session.saved("names");
}

export async function guardianNames(session: Session, { members }: Guardians): Promise<string[]> {
  const names = await savedNames(session).get();
  return members.map(({ did }) => names?.[did] ?? `Guardian …${did.slice(-6)}`).sort();
}

/** An account has one wallet, and only its guardians can approve other guardians. */
function startAgain(session: Session): HTMLElement {
  return secondary("Start again with a new passkey", session.replaceAccount);
}

async function create(session: Session, guardians: Guardians): Promise<void> {
  try {
    await session.wallet.create("ecdsa", guardians);
  } catch (error) {
    if (!hasCode(error, "nameTaken")) throw error;
    await savedIsNew(session).set(false);
    return show(
      "This passkey already has a wallet",
      text("It was created earlier, and keeps the guardians that you chose then."),
      form("Continue with that wallet", [], session.resume),
      startAgain(session),
    );
  }
  await session.resume();
}

export function showGuardianChoice(session: Session): void {
  const panels = [1, 2, 3].map((number) =>
    panel(`Guardian ${number}`, field("Name", { maxLength: 60 }), pasteField("Contact")),
  );
  show(
    "Choose three guardians",
    text(
      "Send them this link. Each sends you a contact to paste here. To try it alone, open the link in three new tabs.",
    ),
    guardianLink(),
    form("Continue", panels, async (...values) => {
      const members = values.filter((_, index) => index % 2 === 1).map((contact) => unpack("contact", contact));
      const names = Object.fromEntries(members.map(({ did }, index) => [did, values[2 * index] ?? ""]));
      if (Object.keys(names).length < members.length)
        throw new Error("Two contacts are the same. Ask three different people.");
      await savedNames(session).update((earlier) => ({ ...earlier, ...names }));
      await create(session, { threshold: THRESHOLD, members });
    }),
  );
}

export async function showRehearsal(session: Session, { card, guardians }: WalletInfo): Promise<void> {
  const [payload, names] = [await session.wallet.rehearse(), await guardianNames(session, guardians)];
  show(
    "Ask them to confirm",
    text(
      "This link gives your guardians your wallet's card, and checks that they can help you. Then you get your address.",
    ),
    guardianLink({ step: "rehearse", card, guardians, payload }),
    form(
      "Open my wallet",
      names.map((name) => pasteField(`Reply from ${name}`)),
      async (...answers) => {
        // With only two, either of them could prevent a recovery.
        await session.wallet.confirmRehearsal(answers, { required: answers.length });
        await session.resume();
      },
    ),
    startAgain(session),
  );
}
