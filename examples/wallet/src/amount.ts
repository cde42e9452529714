import { parseEther } from "viem";
import { UserError } from "./errors.js";

/** Returns a typed amount of ETH in wei. The decimal separator is a point or, as on many phones' keypads, a comma. */
export function parseAmount(typed: string): bigint {
  if (/^[1-9]\d{0,2}[.,]\d{3}$/.test(typed)) {
    const whole = typed.replace(/[.,]/, "");
    throw new UserError(`${typed} can be read in two ways. Write ${whole} for thousands, or ${typed}0 for a fraction.`);
  }
  if (!/^(\d{1,12}|\d{0,12}[.,]\d{1,18})$/.test(typed))
    throw new UserError("This amount is not valid. Write it like 0.25 or 0,25, without separators for thousands.");
  return parseEther(typed.replace(",", "."));
}
