import type { WalletInfo } from "quorate-wallet";
import { renderSVG } from "uqr";
import { formatEther, getAddress } from "viem";
import { guardiansPanel } from "./add-guardians.js";
import { Payments } from "./payments.js";
import { remainingLimit, roundedEther } from "./send.js";
import type { Session } from "./session.js";
import { copyButton, element, form, grouped, live, panel, secondary, show, text, warningPanel } from "./ui.js";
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
    const entries = latest.flatMap(({ value, to, hash }) => [
      element("h3", {}, `${formatEther(value)} ETH`),
      element("small", {}, `To ${to ? getAddress(to) : "a new contract"}`, element("br", {}), `Hash ${hash}`),
    ]);
    node.replaceChildren(panel("Your latest payments", ...entries));
  });
}

export async function showHome(session: Session, info: WalletInfo): Promise<void> {
  const payments = await Payments.of(session);
  const [{ address }, open, guardians] = [
    payments.account,
    await payments.open.get(),
    await guardiansPanel(session, info),
  ];
  const balance = element("strong", { className: "amount" }, "…");
  const update = async (): Promise<void> => {
    balance.textContent = await payments.balance().then(roundedEther, () => "Offline");
  };
  const unfinished = (title: string, advice: string): HTMLElement =>
    warningPanel(
      title,
      text(advice),
      form("Try again", [], () => session.resume()),
    );
  const qrCode = `data:image/svg+xml,${encodeURIComponent(renderSVG(address, { border: 4 }))}`;
  show(
    "Your wallet",
    recoveryWarning(session),
    exposureWarning(session),
    info.hasCopy ? "" : unfinished("Only this browser has your wallet", "The server has no copy of it yet."),
    session.login.isReplacement ? unfinished("Your old passkeys still sign in", "Removing them failed.") : "",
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
      text("Your passkey opens this wallet in any browser, also after its data was cleared."),
      secondary("Shut out a stolen device", () => session.resume("new-passkey")),
    ),
    paymentList(payments),
  );
}
