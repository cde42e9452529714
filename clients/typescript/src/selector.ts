// Wallet selectors and child ranges, which name a wallet's deposit addresses.

import { identifier } from "./codec.js";
import { ensure, malformed } from "./errors.js";

export const LAST_INDEX = 2 ** 31 - 1;
const INDEX = "(0|[1-9][0-9]{0,9})";
const SELECTOR = new RegExp(`^([^/]*)(?:/${INDEX})?(?:/to/${INDEX})?$`);
const RANGE = new RegExp(`^m((?:/[0-9]+)*)/(?:\\*|${INDEX}-${INDEX})((?:/[0-9]+)*)$`);

/** The `wallet` of a request: `ID`, `ID/7`, `ID/to/9` or `ID/7/to/9`. */
export interface WalletSelector {
  readonly id: string;
  /** The deposit address that sends; undefined for the main address. */
  readonly child: number | undefined;
  /** The deposit address that receives. */
  readonly toChild: number | undefined;
}

/** The keys whose paths differ in one step, the index, with both ends included. */
export interface ChildRange {
  readonly parentPath: readonly number[];
  readonly first: number;
  readonly last: number;
  /** The steps after the index. */
  readonly suffix: readonly number[];
}

export function parseSelector(text: string): WalletSelector {
  const [, id, ...parts] = (typeof text === "string" && SELECTOR.exec(text)) || [];
  const [child, toChild] = parts.map((part) => (part === undefined ? undefined : Number(part)));
  if (id === undefined || Math.max(child ?? 0, toChild ?? 0) > LAST_INDEX) {
    throw malformed("wallet", "must be ID, ID/7, ID/to/9 or ID/7/to/9, with indices below 2^31");
  }
  return { id: identifier("wallet", id), child, toChild };
}

/** Parses the `children` key of a wallet in a policy: `m/1/*`, `m/1/0-99999` or `m/44/60/0-99999/0/0`. */
export function parseChildRange(text: string | undefined): ChildRange {
  const [, parent, first = 0, last = LAST_INDEX, suffix = ""] = RANGE.exec(text ?? "") ?? [];
  ensure(parent !== undefined, "the wallet has no valid range of deposit addresses");
  const steps = (path: string) => path.split("/").slice(1).map(Number);
  return { parentPath: steps(parent), first: Number(first), last: Number(last), suffix: steps(suffix) };
}

/** Refuses an index that the wallet could not spend from. */
export function checkChild({ first, last }: Pick<ChildRange, "first" | "last">, index: number): number {
  if (!Number.isInteger(index) || !(index >= first && index <= last) || index < 0 || index > LAST_INDEX) {
    throw malformed("child", `${index} is outside the wallet's range ${first}-${last}`);
  }
  return index;
}

/** Returns the path of a child below the root key. */
export function childPath(range: ChildRange, index: number): number[] {
  return [...range.parentPath, checkChild(range, index), ...range.suffix];
}
