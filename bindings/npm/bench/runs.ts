import { parseArgs } from "node:util";

const { values, positionals } = parseArgs({ options: { json: { type: "boolean" } }, allowPositionals: true });

export const IS_JSON = values.json === true;
export const RUNS = Number(positionals[0] ?? 21);
if (!Number.isInteger(RUNS) || RUNS < 1) throw new Error("invalid number of runs; pass a positive integer");

export function median(values: number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
}
