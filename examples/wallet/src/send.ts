// The screens of a payment.

import { formatEther, getAddress, type Hex, parseTransaction } from "viem";
import { parseAmount } from "./amount.js";
import { Payments } from "./payments.js";
import type { Session } from "./session.js";
import { element, field, form, grouped, hasCode, live, panel, secondary, show, text } from "./ui.js";
import { backHome, recoveryWarning } from "./warning.js";

/** Balances and limits are rounded down to this many wei. */
const SHOWN_WEI = 10n ** 14n;

export function roundedEther(wei: bigint): string {
  return `${formatEther(wei - (wei % SHOWN_WEI))} ETH`;
}

export function remainingLimit(payments: Payments): HTMLElement {
  const node = text("Checking your daily limit…");
  return live(node, async () => {
    node.textContent = await payments.limit().then(
      ({ remaining, amount }) =>
        `You can still send ${roundedEther(remaining)}. Your limit is ${roundedEther(amount)} in any 24 hours, with fees.`,
      () => "Your daily limit cannot be shown now.",
    );
  });
}

function showReview(session: Session, payments: Payments, unsigned: Hex, isSigned: boolean): void {
  const { to, value = 0n, gas = 0n, maxFeePerGas = 0n } = parseTransaction(unsigned);
  const summary = panel(
    "Amount",
    element("strong", { className: "amount" }, `${formatEther(value)} ETH`),
    element("h2", {}, "Recipient"),
    grouped(getAddress(to ?? "")),
    text(`Fee: at most ${formatEther(gas * maxFeePerGas)} ETH`),
  );
  const home = (): Promise<void> => session.resume("home");
  const unblock = secondary("Trust the server again", () => session.wallet.unblock().then(() => unblock.remove()));
  show(
    isSigned ? "Finish your payment" : "Review your payment",
    recoveryWarning(session),
    summary,
    isSigned ? text("It may have been sent already. Finishing it cannot pay twice.") : remainingLimit(payments),
    form(isSigned ? "Finish" : "Pay", [], async () => {
      const result = await payments.send(unsigned).catch((error) => {
        if (hasCode(error, "blocked")) summary.append(unblock);
        throw error;
      });
      // Without a result, the open payment is another one, which must not be forgotten.
      const done = form("Done", [], result ? () => payments.close(unsigned).then(home) : home);
      if (result?.hash) summary.append(element("h2", {}, "Transaction"), grouped(result.hash));
      show(result?.title ?? "Another tab has handled this payment", recoveryWarning(session), summary, done);
    }),
    secondary("Back", () => payments.cancel().then(home)),
  );
  // Most of the signature's work is done while the user reads. Paying reports any error again.
  if (!isSigned) session.wallet.prepare().catch(() => {});
}

/** No new payment starts while one is open. */
export async function showPayment(session: Session): Promise<void> {
  const payments = await Payments.of(session);
  const open = await payments.open.get();
  if (open) return showReview(session, payments, open.unsigned, open.signed !== undefined);

  const fields = [
    field("Address", { name: `${session.login.account}/recipient`, placeholder: "0x…" }),
    field("Amount in ETH", { name: `${session.login.account}/amount`, inputMode: "decimal" }),
  ];
  show(
    "Send ETH",
    recoveryWarning(session),
    remainingLimit(payments),
    form("Review", fields, (to, amount) => payments.draft(to, parseAmount(amount)).then(() => showPayment(session))),
    backHome(session),
  );
}
