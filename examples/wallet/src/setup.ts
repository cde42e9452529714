// Creation. The wallet has no address until the user has entered its recovery key again.

import { hex } from "@scure/base";
import { decryptGuardianData, encryptGuardianData, type WalletInfo } from "quorate-wallet";
import { pack } from "./messages.js";
import { recoveryKeyField, withRecoveryKey, withSeed } from "./recovery-key.js";
import { Saved } from "./saved.js";
import type { Session } from "./session.js";
import { copyable, element, form, panel, show, text } from "./ui.js";

/** Whether the account seems to have no wallet yet. It only chooses the first screen; the server decides. */
export function savedIsNew(account: string): Saved<boolean> {
  return new Saved(`${account}/is-new`);
}

/** The recovery key's seed, encrypted. It stays only until the user has saved it, so that a reload shows the same key. */
export function savedSeed(session: Session): Saved<string> {
  return session.saved(`seed-${session.login.passkeyId}`);
}

function seedOf(session: Session): Promise<Uint8Array> {
  const [saved, { secret }] = [savedSeed(session), session.login];
  return saved.lock(async (encrypted) => {
    if (encrypted) return (await decryptGuardianData(secret, encrypted)).seed;
    const seed = crypto.getRandomValues(new Uint8Array(32));
    await saved.set(await encryptGuardianData(secret, { seed, cards: [] }));
    return seed;
  });
}

export async function createWallet(session: Session): Promise<WalletInfo> {
  return withSeed(await seedOf(session), (key) => session.wallet.create("ecdsa", key.guardians));
}

export async function showRecoveryKey(session: Session, { card, guardians }: WalletInfo): Promise<void> {
  const saved = pack("recovery-key", { seed: hex.encode(await seedOf(session)), card });
  const file = { href: `data:text/plain,${saved}`, download: "wallet-recovery-key.txt" };
  show(
    "Save your recovery key",
    text("If you lose your passkey, this key brings your wallet back. It includes your wallet's card."),
    panel(
      "Keep it off this device",
      text("Use a USB stick, for example, and not the account that syncs your passkey. It is shown only now."),
      copyable("Your recovery key", saved),
      element("a", file, "Download it as a file"),
    ),
    form("Open my wallet", [recoveryKeyField()], async (entered) => {
      const rehearsal = await session.wallet.rehearse();
      const answers = await withRecoveryKey(entered, guardians, (key, savedCard) =>
        key.answer((it) => it.rehearse(savedCard, rehearsal, guardians)),
      );
      await session.wallet.confirmRehearsal(answers);
      await session.resume();
    }),
  );
}
