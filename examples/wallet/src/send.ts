// The screens of a payment.

import { formatEther, getAddress, parseTransaction } from "viem";
import { explain, hasCode } from "./errors.js";
import { type OpenPayment, Payments } from "./payments.js";
import type { Session } from "./session.js";
import { alertText, element, field, form, grouped, live, panel, presetField, secondary, show, text } from "./ui.js";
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

function fieldName(session: Session, entry: keyof OpenPayment["entries"]): string {
  return `${session.login.account}/${entry}`;
}

/** Only a dropped payment returns to the form. Any other may have been sent, and the form would invite a second one. */
async function leaveReview(session: Session, payments: Payments, { entries, unsigned }: OpenPayment): Promise<void> {
  if (!(await payments.cancel(unsigned))) return session.resume("home");

  presetField(fieldName(session, "recipient"), entries.recipient);
  presetField(fieldName(session, "amount"), entries.amount);
  await showPayment(session);
}

function showReview(session: Session, payments: Payments, payment: OpenPayment, problem = ""): void {
  const { unsigned } = payment;
  const isSigned = payment.signed !== undefined;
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

  async function pay(): Promise<void> {
    try {
      const result = await payments.send(unsigned);
      // Without a result, the open payment is another one, which must not be forgotten.
      const done = form("Done", [], result ? () => payments.close(unsigned).then(home) : home);
      if (result?.hash) summary.append(element("h2", {}, "Transaction"), grouped(result.hash));
      show(result?.title ?? "Another tab has handled this payment", recoveryWarning(session), summary, done);
    } catch (error) {
      // An error alone would suggest that nothing was paid.
      const open = await payments.open.get();
      if (open?.signed) return showReview(session, payments, open, explain(error));
      if (hasCode(error, "blocked")) summary.append(unblock);
      throw error;
    }
  }

  const signedNote = "It is signed, and may have been sent. Do not pay it another way: finishing it cannot pay twice.";
  show(
    isSigned ? "Finish your payment" : "Review your payment",
    recoveryWarning(session),
    summary,
    isSigned ? text(signedNote) : remainingLimit(payments),
    alertText(problem),
    form(isSigned ? "Finish" : "Pay", [], pay),
    secondary("Back", () => leaveReview(session, payments, payment)),
  );
  // Most of the signature's work is done while the user reads. Paying reports any error again.
  if (!isSigned) session.wallet.prepare().catch(() => {});
}

/** No new payment starts while one is open. */
export async function showPayment(session: Session): Promise<void> {
  const payments = await Payments.of(session);
  const open = await payments.open.get();
  if (open) return showReview(session, payments, open);

  const fields = [
    field("Address", { name: fieldName(session, "recipient"), placeholder: "0x…" }),
    field("Amount in ETH", { name: fieldName(session, "amount"), inputMode: "decimal" }),
  ];
  show(
    "Send ETH",
    recoveryWarning(session),
    remainingLimit(payments),
    form("Review", fields, (to, amount) => payments.draft(to, amount).then(() => showPayment(session))),
    backHome(session),
  );
}
