import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAmount } from "../src/amount.js";

test("a comma and a point are both decimal separators", () => {
  const milliether = { "0,6": 600n, "0.6": 600n, ",5": 500n, "0,125": 125n, "1,2500": 1_250n, "1000": 1_000_000n };
  for (const [typed, amount] of Object.entries(milliether))
    assert.equal(parseAmount(typed), amount * 10n ** 15n, typed);
});

test("an amount that may have a separator for thousands is refused", () => {
  for (const typed of ["1,000", "1.000", "12,345", "999.999"]) assert.throws(() => parseAmount(typed), /two ways/);
  for (const typed of ["1,000.5", "1.000,5", "1 000", "1,", "", "-1", "1e3", "0x10", `0.${"1".repeat(19)}`])
    assert.throws(() => parseAmount(typed), /not valid/);
});
