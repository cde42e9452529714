// The pages and rows of the books, as docs/reference/books.md specifies them.

import { matches, utf8 } from "../codec.js";
import { decoding, ensure, FixError } from "../errors.js";

/** A page has version 2 if it credits a payment from a watched address. */
const VERSIONS = [1, 2];

/** A final change of one address's balance of one asset. It is never edited; a correction is a further row. */
export interface Row {
  /** Unique in a book. A deposit has the `movement_id` of its webhooks. */
  id: string;
  /** Whether it is a deposit to credit, once per `id`, to the owner of `address`. Check `marks` first. */
  creditable: boolean;
  /** The cause, such as `deposit`, `sweep` or `fee`. A newer watcher may write further kinds. */
  kind: string;
  chain: string;
  block: number;
  /** The block's time. */
  time_ms: number;
  /** `ID`, or `ID/7` for deposit address 7. */
  wallet: string;
  address: string;
  /** The asset, as in the policy. */
  asset: string;
  /** The change, in base units; negative for a loss. */
  amount: bigint;
  transaction_hash?: string;
  /** The request for which the nodes signed the transaction. */
  request_id?: string;
  /** The sender of a gain, or the recipient of a loss. */
  counterparty?: string;
  /** Warnings, such as `block_list`, `lookalike` or `unscreened`; `internal` on a payment from your own wallet. */
  marks: string[];
  /** The id of the row that this one cancels. */
  reverses?: string;
  /** The block's hash, for coins from contracts. */
  block_hash?: string;
}

/** The extent of the books on one chain. */
export interface ChainProgress {
  chain: string;
  /** The last block before the books. */
  opened_block: number;
  opened_ms: number;
  /** The last block whose transactions are booked. */
  block: number;
  block_hash: string;
  block_ms: number;
  /** Every balance was compared with the chain at this block or a later one. */
  reconciled_block?: number;
  reconciled_ms?: number;
}

export interface Page {
  cluster_id: string;
  book: string;
  number: number;
  previous: string | undefined;
  issued_ms: number;
  chains: ChainProgress[];
  rows: Row[];
}

type EncodedRow = Omit<Row, "amount" | "creditable" | "marks"> & { amount: string; marks?: string[] };

/** Decodes a page that is known to be the watcher's. */
export function decodePage(bytes: Uint8Array): Page {
  return decoding(
    () => {
      const { version, cluster_id, book, number, previous, issued_ms, chains, rows } = JSON.parse(utf8(bytes));
      ensure(VERSIONS.includes(version), "its version is unknown");
      ensure(
        matches(book, /^[0-9a-f]{32}$/) && [number, issued_ms].every(Number.isSafeInteger) && Array.isArray(chains),
        "a field is malformed",
      );
      return { cluster_id, book, number, previous: previous ?? undefined, issued_ms, chains, rows: rows.map(readRow) };
    },
    () => new FixError("unknown_format", "a signed page of the books has an unknown format; upgrade this client"),
  );
}

/** Returns whether a page has a deposit from a watched address. */
export function creditsOwnPayment({ rows }: Page): boolean {
  return rows.some(isOwnDeposit);
}

/** Returns a row as the deposit of an own payment, if it can be one. */
export function asOwnPayment(row: Row): Row | undefined {
  const payment =
    row.kind === "internal"
      ? readRow({ ...row, amount: `${row.amount}`, kind: "deposit", marks: [...row.marks, "internal"] })
      : row;
  return isOwnDeposit(payment) ? payment : undefined;
}

function isOwnDeposit(row: Row): boolean {
  return row.creditable && row.marks.includes("internal");
}

function readRow(row: EncodedRow): Row {
  const texts = [row.id, row.kind, row.chain, row.wallet, row.address, row.asset];
  ensure(texts.every((text) => typeof text === "string") && matches(row.amount, /^-?\d{1,78}$/), "a row is malformed");
  const amount = BigInt(row.amount);
  const creditable = row.kind === "deposit" && amount > 0n && (row.reverses ?? null) === null;
  return { ...row, amount, marks: row.marks ?? [], creditable };
}
