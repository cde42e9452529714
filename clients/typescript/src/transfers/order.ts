// Validates a transfer as the caller wrote it, and checks the coordinator's conversion against it.

import { matches } from "../codec.js";
import { decoding, ensure, malformed, StopError, wrongAnswer } from "../errors.js";
import { checkIdempotencyKey } from "../intent.js";
import type { components } from "../schema.js";
import { parseSelector } from "../selector.js";
import { depositAddress, type Wallet } from "../wallet.js";
import type { TransferIntent } from "./payload.js";

const TEXT = /^[ -~]{1,192}$/;
const COIN_DECIMALS = new Map(Object.entries({ bitcoin: 8, ethereum: 18, solana: 9, tron: 6 }));
/** Base units, or a number and a symbol. Commas separate thousands only. */
const FEE_CAP = /^(\d+|(\d+|[1-9]\d{0,2}(,\d{3})+)(\.\d+)? [\w.+-]+)$/;
/** The policy names the coin, so any other symbol is read as the coin. These would then be far too large. */
const SUBUNIT = / ([gkm]?wei|lamports?|sat(oshi)?s?|sun)$/i;

/** A payment for the relayer to make. */
export interface TransferOrder {
  /** The wallet's id in the policy. `ID/7` sends from its deposit address 7; `ID/to/7` funds that address. */
  wallet: string;
  /** A number and its unit, such as `25 USDC`. */
  amount: string;
  /** The recipient's address. It can be omitted for `ID/to/7`. */
  recipient?: string;
  /** The caller's unique identifier for the payment. */
  idempotencyKey: string;
  /** A memo that goes on the chain, where the chain supports one. */
  memo?: string;
  /** The highest fee, such as `0.002 ETH`; the wallet's limit by default. */
  feeCap?: string;
  /** One line for the approvers. */
  note?: string;
  /** How long transactions may be signed for it. By default a day plus the policy's delay. */
  lifetimeMs?: number;
}

export function checkOrder({ wallet, amount, recipient, idempotencyKey, memo = "", feeCap }: TransferOrder): void {
  const { toChild } = parseSelector(wallet);
  checkIdempotencyKey(idempotencyKey);
  if (!matches(amount, TEXT)) throw malformed("amount", 'must be an ASCII string such as "25 USDC"');
  if (!(recipient === undefined ? toChild !== undefined : matches(recipient, /^[!-~]{1,192}$/))) {
    throw malformed("recipient", "must be an address, without spaces");
  }
  if (!matches(memo, /^[ -~]{0,80}$/)) throw malformed("memo", "must be at most 80 printable ASCII characters");
  if (feeCap !== undefined && !(matches(feeCap, TEXT) && FEE_CAP.test(feeCap) && !SUBUNIT.test(feeCap))) {
    throw malformed("fee_cap", `must be an amount of the chain's coin, such as "0.002 ETH"`);
  }
}

/** Returns the caller's recipient, or else derives the deposit address that the selector names. */
export function recipientOf({ wallet: selector, recipient }: TransferOrder, { depositKey }: Wallet): string {
  if (recipient !== undefined) return recipient;
  const { toChild } = parseSelector(selector);
  if (!depositKey || toChild === undefined) throw malformed("recipient", "is required");
  return depositAddress(depositKey, toChild);
}

/** Compares addresses. Letter case is ignored only for hexadecimal and bech32 written in a single case. */
export function isSameAddress(chain: string, written: string, canonical: string): boolean {
  const isCaseless = chain.startsWith("bitcoin:")
    ? /^(BC|TB|BCRT)1[0-9A-Z]+$/.test(written)
    : chain.startsWith("ethereum:") && /^0x([0-9a-f]+|[0-9A-F]+)$/.test(written);
  return written === canonical || (isCaseless && written.toLowerCase() === canonical.toLowerCase());
}

/**
 * Builds the payment to sign. The coordinator is trusted for none of it: recipient and fee cap are checked here, and
 * the nodes check asset and amount against the stated amount.
 */
export function readConversion(
  order: TransferOrder,
  wallet: Wallet,
  answer: components["schemas"]["PreparedTransfer"],
): TransferIntent {
  if (answer.chain !== wallet.chain || answer.key_id !== wallet.keyId) {
    throw new StopError("wrong_key", `wallet ${wallet.id} now has another key or chain; check the policy`);
  }
  const written = recipientOf(order, wallet);
  return decoding(() => {
    const { asset, recipient } = answer;
    ensure(matches(asset, TEXT), "the asset is invalid");
    ensure(isSameAddress(wallet.chain, written, recipient), `the recipient is ${recipient} instead of ${written}`);
    const feeCap = order.feeCap === undefined ? undefined : readAmount(answer.fee_cap);
    ensure(
      order.feeCap === undefined || feeCap === coinAmount(wallet.chain, order.feeCap),
      `a fee cap of ${feeCap} base units is not ${order.feeCap}`,
    );
    const { amount: statedAmount, memo = "" } = order;
    return { asset, amount: readAmount(answer.amount), statedAmount, recipient, memo, feeCap };
  }, wrongAnswer);
}

function readAmount(text: unknown): bigint {
  ensure(matches(text, /^\d{1,78}$/) && BigInt(text) < 2n ** 256n, "an amount is invalid");
  return BigInt(text);
}

/** Converts a written amount of the chain's coin to base units. */
function coinAmount(chain: string, text: string): bigint {
  const [number = "", symbol] = text.split(" ");
  const [whole = "", fraction = ""] = number.split(".");
  const decimals = symbol ? COIN_DECIMALS.get(chain.replace(/:.*/, "")) : 0;
  const digits = fraction.replace(/0+$/, "");
  ensure(decimals !== undefined && digits.length <= decimals, `it accepts the invalid fee cap ${text}`);
  return BigInt(whole.replaceAll(",", "") + digits.padEnd(decimals, "0"));
}
