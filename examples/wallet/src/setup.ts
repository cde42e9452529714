// Creation. The wallet has no address until its guardians have shown that they can recover it.

import type { Guardians, WalletInfo } from "quorate-wallet";
import { guardianLink, THRESHOLD, unpack } from "./messages.js";
import type { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { field, form, hasCode, panel, show, text } from "./ui.js";

/** An interrupted creation must be repeated with the same guardians. */
export function savedSetup(session: Session): Saved<{ guardians?: Guardians }> {
  return session.saved("setup");
}

/** The guardians' names, by DID. They stay on this device. */
export function savedNames(session: Session): Saved<Record<string, string>> {
  return session.saved("names");
}

async function create(session: Session, chosen: Guardians): Promise<void> {
  const setup = savedSetup(session);
  const guardians = setup.get()?.guardians ?? chosen;
  setup.set({ guardians });
  try {
    await session.wallet.create("ecdsa", guardians);
  } catch (error) {
    if (hasCode(error, "invalidArgument")) setup.set({});
    if (!hasCode(error, "nameTaken")) throw error;
    setup.set(undefined);
  }
  await session.resume();
}

export async function showGuardianChoice(session: Session): Promise<void> {
  const interrupted = savedSetup(session).get()?.guardians;
  if (interrupted) return create(session, interrupted);
  const panels = [1, 2, 3].map((number) =>
    panel(`Guardian ${number}`, field("Name", { maxLength: 60 }), field("Contact")),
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
      savedNames(session).set({ ...savedNames(session).get(), ...names });
      await create(session, { threshold: THRESHOLD, members });
    }),
  );
}

export async function showRehearsal(session: Session, { card, guardians }: WalletInfo): Promise<void> {
  const payload = await session.wallet.rehearse();
  show(
    "Ask them to confirm",
    text(
      "This link gives your guardians your wallet's card, and checks that they can help you. Then you get your address.",
    ),
    guardianLink({ step: "rehearse", card, guardians, payload }),
    form(
      "Open my wallet",
      guardians.members.map((_, index) => field(`Reply ${index + 1}`)),
      async (...answers) => {
        // With only two, either of them could prevent a recovery.
        await session.wallet.confirmRehearsal(answers, { required: answers.length });
        await session.resume();
      },
    ),
  );
}
