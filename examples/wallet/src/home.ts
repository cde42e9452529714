import type { WalletInfo } from "quorate-wallet";
import { renderSVG } from "uqr";
import { formatEther, getAddress } from "viem";
import { guardiansPanel } from "./add-guardians.js";
import { signOut } from "./login.js";
import { UNFINISHED_SHUT_OUT, unfinishedShutOut } from "./new-passkey.js";
import { Payments } from "./payments.js";
import { remainingLimit, roundedEther } from "./send.js";
import type { Session, View } from "./session.js";
import { copyButton, element, form, grouped, live, panel, secondary, show, text, warningPanel } from "./ui.js";
import { walletName } from "./wallet-name.js";
import { exposureWarning, recoveryWarning } from "./warning.js";

/** The list comes from the chain, so it also has the payments of other devices, and survives cleared storage. */
function paymentList(payments: Payments): HTMLElement {
  const node = element("div", { className: "stack" });
  let shown = 0;
  return live(node, async () => {
    const count = await payments.count().catch(() => shown);
    const latest = count === shown ? undefined : await payments.latest(count).catch(() => undefined);
    if (!latest) return;
    shown = count;
    const entries = latest.flatMap(({ value, to, hash, isPaid }) => [
      isPaid
        ? element("h3", {}, `${formatEther(value)} ETH`)
        : element("h3", { className: "failed" }, `Failed: ${formatEther(value)} ETH. Only the fee was paid`),
      element("small", {}, `To ${to ? getAddress(to) : "a new contract"}`, element("br", {}), `Hash ${hash}`),
    ]);
    node.replaceChildren(panel("Your latest payments", ...entries));
  });
}

export async function showHome(session: Session, info: WalletInfo): Promise<void> {
  const payments = await Payments.of(session);
  const { address } = payments.account;
  const open = await payments.open.get();
  const shutOut = await unfinishedShutOut(session);
  // This is the last wait, because the panel can have a live part.
  const guardians = await guardiansPanel(session, info);

  const balance = element("strong", { className: "amount" }, "…");
  const update = async (): Promise<void> => {
    balance.textContent = await payments.balance().then(roundedEther, () => "Offline");
  };
  const unfinished = (title: string, advice: string, view: View = "home"): HTMLElement =>
    warningPanel(
      title,
      text(advice),
      form("Try again", [], () => session.resume(view)),
    );
  const qrCode = `data:image/svg+xml,${encodeURIComponent(renderSVG(address, { border: 4 }))}`;
  show(
    "Your wallet",
    recoveryWarning(session),
    exposureWarning(session),
    info.hasCopy ? "" : unfinished("Only this browser has your wallet", "The server has no copy of it yet."),
    shutOut ? unfinished("The shut-out is not finished", UNFINISHED_SHUT_OUT, "new-passkey") : "",
    session.login.isReplacement && !shutOut
      ? unfinished("Your old passkeys still sign in", "Removing them failed.")
      : "",
    panel(
      "Balance",
      live(balance, update),
      remainingLimit(payments),
      form(open ? "Continue your payment" : "Send", [], () => session.resume("send")),
      secondary("Get test ETH", () => payments.addTestCoins().then(update)),
    ),
    panel(
      "Your address",
      element("img", { src: qrCode, alt: "Your address as a QR code" }),
      grouped(address),
      copyButton("Copy the address", address),
    ),
    guardians,
    panel(
      "Your devices",
      info.hasCopy && !shutOut
        ? text("Your passkey opens this wallet in any browser, also after its data was cleared.")
        : "",
      text(`Your passkeys and mails call it ${walletName(session.login.account)}.`),
      secondary("Shut out a stolen device", () => session.resume("new-passkey")),
      secondary("Sign out", () => signOut(session.login)),
    ),
    paymentList(payments),
  );
}
