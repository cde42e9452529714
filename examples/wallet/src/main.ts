// Chooses the screen from stored state, so that a reload continues at the same step.

import type { WalletInfo } from "quorate-wallet";
import { showGuardians } from "./add-guardians.js";
import { explain, hasCode, UserError } from "./errors.js";
import { showGuardian } from "./guardian.js";
import { showHome } from "./home.js";
import { createPasskey, type Login, newAccount, request, signIn } from "./login.js";
import { removeOtherPasskeys, showNewPasskey } from "./new-passkey.js";
import { showObstacle } from "./obstacle.js";
import { savedRecovery, showRecovery } from "./recovery.js";
import { showPayment } from "./send.js";
import { Session } from "./session.js";
import { createWallet, savedIsNew, savedSeed, showRecoveryKey } from "./setup.js";
import { element, field, form, panel, secondary, show, text } from "./ui.js";
import { walletName } from "./wallet-name.js";

const VIEWS = { home: showHome, send: showPayment, guardians: showGuardians, "new-passkey": showNewPasskey };

/** Fills an empty store: a new account creates its wallet, and any other imports the server's copy. */
async function obtainWallet(session: Session): Promise<WalletInfo | undefined> {
  // A refused sign-in is reported in the backend's words.
  await session.authorization();
  if (await savedRecovery(session).get()) return undefined;
  const unlessRefused = (error: unknown): undefined => {
    if (!hasCode(error, "nameTaken", "noCopy", "notFound", "recoveryPending")) throw error;
  };
  const isNew = await savedIsNew(session.login.account).get();
  const created = isNew ? await createWallet(session).catch(unlessRefused) : undefined;
  return created ?? session.wallet.importCopy().catch(unlessRefused);
}

async function route(session: Session): Promise<void> {
  try {
    let info = (await session.wallet.info()) ?? (await obtainWallet(session));
    if (!info) return await showRecovery(session);
    if (session.login.failure) return showObstacle(session, "signedOut", session.login.failure);
    if (!info.isRecoverable) return await showRecoveryKey(session, info);

    // Neither a full disk nor a failing server may hide the wallet, which can still veto. The home screen offers a retry.
    const finished = [savedIsNew(session.login.account), savedSeed(session), savedRecovery(session)];
    await Promise.allSettled([session.keepStore(), ...finished.map((it) => it.set(undefined))]);
    if (!info.hasCopy) info = (await session.wallet.enableCopy().catch(() => undefined)) ?? info;
    if (session.login.isReplacement && (await removeOtherPasskeys(session))) return;
    await VIEWS[session.view](session, info);
  } catch (error) {
    if (!hasCode(error, "locked")) throw error;
    showObstacle(session, "lostShare", error);
  }
}

function start(login: Login): Promise<void> {
  history.replaceState(null, "", "/");
  return Session.start(login, route);
}

/** Signs in with a new passkey: that of a new account, or one that a mailed code adds. */
async function register(account: string, proof: { email: string } | { code: string }): Promise<void> {
  const login = await createPasskey(account, walletName(account), (it) =>
    request("/api/register", { ...it, ...proof }),
  );
  await start(login);
}

function emailField(): HTMLElement {
  return field("Email address", { name: "email", type: "email", autocomplete: "email" });
}

function showWelcome(): void {
  const hint = text("This makes a new, empty wallet, even if your email address already has one.");
  const create = form("Create a wallet", [hint, emailField()], async (email) => {
    const account = newAccount("owner");
    await savedIsNew(account).set(true);
    await register(account, { email });
  });
  show(
    "A wallet that survives a lost phone",
    text("Half of your key is on your devices, and half on the server. A payment needs both."),
    text("Even with your phone, a thief can send only a limited amount each day."),
    secondary("Sign in with a passkey", () => signIn("owner").then(start)),
    panel("New here?", create),
    element("a", { href: "#lost-passkey" }, "I lost my passkey"),
    element("a", { href: "#guardian" }, "I am someone's guardian"),
  );
}

function showLostPasskey(): void {
  const sent = text("");
  show(
    "Replace a lost passkey",
    text("A code by mail lets you sign in again. Your wallet then needs your recovery key or your guardians."),
    form("Mail me a code", [emailField()], async (email) => {
      await request("/api/mail-code", { email });
      sent.textContent = "If this address has a wallet, its code is in the terminal that runs this example.";
    }),
    sent,
    form("Create a new passkey", [field("Code from the mail", { name: "mail-code" })], async (code) => {
      const account = /^(owner-\w{32})\.[\w-]{32}$/.exec(code)?.[1];
      if (!account) throw new UserError("This is not a complete code. Copy the whole text again.");
      await register(account, { code });
    }),
    element("a", { href: "/" }, "Back"),
  );
}

addEventListener("hashchange", () => location.reload());
try {
  if (location.hash === "#lost-passkey") showLostPasskey();
  else if (location.hash) showGuardian(location.hash);
  else showWelcome();
} catch (error) {
  show("This link does not work", text(explain(error)), element("a", { href: "/" }, "Back"));
}
