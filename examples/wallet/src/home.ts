import type { WalletInfo } from "quorate-wallet";
import { toViemAccount } from "quorate-wallet/viem";
import { renderSVG } from "uqr";
import { formatEther, getAddress, type Hex, parseTransaction } from "viem";
import { Payments } from "./payments.js";
import { showLostShare } from "./recovery.js";
import type { Session } from "./session.js";
import { savedNames } from "./setup.js";
import { element, explain, field, form, grouped, hasCode, panel, secondary, show, text } from "./ui.js";

const POLL_MS = 3_000;
/** Balances are rounded down to this many wei. */
const SHOWN_WEI = 10n ** 14n;

/** Repeats `update` while the node is on the page. */
function live(node: HTMLElement, update: () => Promise<void>): HTMLElement {
  const tick = async (): Promise<void> => {
    if (!node.isConnected) return;
    await update();
    setTimeout(tick, POLL_MS);
  };
  setTimeout(tick);
  return node;
}

/** Every screen of an open wallet has it, so that nothing stands between the user and a veto. */
function recoveryWarning(session: Session): HTMLElement {
  const node = element("div", { className: "stack", ariaLive: "assertive" });
  const [deadline, problem] = [text(""), text("")];
  const veto = form("Cancel the recovery", [], async () => {
    await session.wallet.vetoRecovery().catch((error) => {
      if (!hasCode(error, "alreadyReleased")) throw error;
      showLostShare(session, "It is too late to cancel. Warn your guardians");
    });
    warning.remove();
  });
  const warning = Object.assign(panel("Someone is recovering your wallet", deadline, veto), { className: "warning" });
  return live(node, async () => {
    try {
      const pending = await session.wallet.sync();
      problem.remove();
      if (!pending) return warning.remove();
      deadline.textContent = `If this is not you, cancel it before ${new Date(pending.readyAtMs).toLocaleString()}.`;
      if (!warning.isConnected) node.append(warning);
    } catch (error) {
      if (hasCode(error, "wrongDevice")) return showLostShare(session, "Your wallet has moved");
      if (hasCode(error, "staleShare", "notFound"))
        return showLostShare(session, "This device has lost its half of the key");
      problem.textContent = explain(error);
      node.append(problem);
    }
  });
}

function showReview(session: Session, payments: Payments, unsigned: Hex, isSigned: boolean): void {
  const { to, value = 0n, gas = 0n, maxFeePerGas = 0n } = parseTransaction(unsigned);
  const summary = panel(
    `${formatEther(value)} ETH to`,
    grouped(getAddress(to ?? "")),
    text(`Fee: at most ${formatEther(gas * maxFeePerGas)} ETH`),
  );
  const unblock = secondary("Trust the server again", () => session.wallet.unblock().then(() => unblock.remove()));
  const done = form("Done", [], () => {
    payments.close(unsigned);
    return session.resume();
  });
  show(
    isSigned ? "Finish your payment" : "Review your payment",
    recoveryWarning(session),
    summary,
    form(isSigned ? "Finish" : "Pay", [], async () => {
      const result = await payments.send(unsigned).catch((error) => {
        if (hasCode(error, "blocked")) summary.append(unblock);
        throw error;
      });
      show(result, recoveryWarning(session), summary, done);
    }),
    text(isSigned ? "It may have been sent already. Finishing it cannot pay twice." : ""),
    secondary("Back", () => payments.cancel().then(session.resume)),
  );
  // Most of the signature's work is done while the user reads. Paying reports any error again.
  if (!isSigned) session.wallet.prepare().catch(() => {});
}

function showPaymentForm(session: Session, payments: Payments): void {
  show(
    "Send ETH",
    recoveryWarning(session),
    text(`You can send ${formatEther(BigInt(session.settings.dailyLimit))} ETH in any 24 hours, including fees.`),
    form(
      "Review",
      [field("Address", { placeholder: "0x…" }), field("Amount in ETH", { inputMode: "decimal" })],
      (to, amount) => payments.draft(to, amount).then(() => showPayment(session, payments)),
    ),
    secondary("Back", session.resume),
  );
}

/** No new payment starts while one is open. */
function showPayment(session: Session, payments: Payments): void {
  const open = payments.open.get();
  if (open) showReview(session, payments, open.unsigned, open.signed !== undefined);
  else showPaymentForm(session, payments);
}

function guardianList(session: Session, { guardians }: WalletInfo): HTMLElement {
  const names = savedNames(session).get();
  const rows = guardians.members.map(({ did }) => element("div", {}, names?.[did] ?? `Guardian …${did.slice(-6)}`));
  return panel(`Any ${guardians.threshold} guardians can help you recover`, ...rows);
}

export async function showHome(session: Session, info: WalletInfo): Promise<void> {
  const account = await toViemAccount(session.wallet);
  const payments = new Payments(session, account);
  const balance = element("strong", { className: "amount" }, "…");
  const update = async (): Promise<void> => {
    balance.textContent = await payments.balance().then(
      (wei) => `${formatEther(wei - (wei % SHOWN_WEI))} ETH`,
      () => "Offline",
    );
  };
  const qrCode = `data:image/svg+xml,${encodeURIComponent(renderSVG(account.address, { border: 4 }))}`;
  show(
    "Your wallet",
    recoveryWarning(session),
    panel(
      "Balance",
      live(balance, update),
      form(payments.open.get() ? "Continue your payment" : "Send", [], () => showPayment(session, payments)),
      secondary("Get test ETH", () => payments.addTestCoins().then(update)),
    ),
    panel("Your address", element("img", { src: qrCode, alt: "Your address as a QR code" }), grouped(account.address)),
    guardianList(session, info),
  );
}
