// Reads the watcher's books. No row is delivered before a pinned key's signature covers it, and none is skipped.

import { bytesToHex, hexToBytes, utf8ToBytes } from "@noble/hashes/utils.js";
import { isNotFound } from "../calls.js";
import { matches, taggedHash } from "../codec.js";
import { FixError, malformed, RetryError, StopError, wrongAnswer } from "../errors.js";
import { get, type Http } from "../http.js";
import type { components } from "../schema.js";
import { checkEd25519 } from "../signatures.js";
import { advance, type BooksCursor, formatCursor, type PagePosition, parseCursor } from "./cursor.js";
import { asOwnPayment, type ChainProgress, creditsOwnPayment, decodePage, type Page, type Row } from "./page.js";

/** A watcher issues a page at least every minute. */
const DEFAULT_MAX_AGE_MS = 300_000;
const CHECK_KEYS = "check the watcher keys, then investigate the coordinator";
const PASS_INTERNAL_ROW = "pass the id of an `internal` row with a positive amount";
const WAIT_FOR_PAGE =
  "wait until the watcher has resent it; if it is lost, follow docs/guides/books.md before you reset the cursor";
const STOP_CREDITING =
  'stop crediting such payments by hand, as docs/guides/books.md describes under "Upgrade a backend", then pass acceptOwnPayments: true';

type Answer = components["schemas"]["SignedPages"];

export interface BooksOptions {
  /** The public keys that may sign pages, in hexadecimal. Take them from your configuration, never from the service. */
  watcherKeys: readonly string[];
  /** The cursor of the last batch that you stored. Without one, reading starts at the first row. */
  cursor?: string | null;
  /** How far the newest page's time may be from this host's; five minutes by default. */
  maxAgeMs?: number;
  /**
   * States that you do not credit payments to your own deposit addresses by hand. Otherwise reading stops before the
   * first one, with the code `own_payment`.
   */
  acceptOwnPayments?: boolean;
  /** Aborts the reading, with the signal's reason. */
  signal?: AbortSignal;
}

/** The verified rows of consecutive pages. */
export interface RowBatch {
  /** The rows, in the order of the book. There may be none. */
  rows: Row[];
  /** The extent of the books on each chain, with these rows. */
  chains: ChainProgress[];
  /** The position after these rows. Store it in the same database transaction as the credits. */
  cursor: string;
  /**
   * Whether the reader went back, because the coordinator does not have the cursor's page. Rows may repeat from here
   * on, and earlier ones may no longer be in the book. To sum rows, start again without a cursor.
   */
  rewound: boolean;
}

/**
 * Makes one pass over the books. It ends whatever the coordinator answers: each answer extends the signed chain, uses
 * up one of the cursor's positions, or is the last, and a pass is rewound at most once.
 */
export async function* readBooks(http: Http, clusterId: string, options: BooksOptions): AsyncGenerator<RowBatch> {
  const keys = readKeys(options?.watcherKeys);
  const { cursor: stored = null, maxAgeMs = DEFAULT_MAX_AGE_MS, acceptOwnPayments = false, signal } = options;
  if (typeof maxAgeMs !== "number" || !(maxAgeMs >= 0)) throw malformed("max_age", "must be zero or more milliseconds");
  if (typeof acceptOwnPayments !== "boolean") throw malformed("accept_own_payments", "must be true or false");
  let cursor = stored === null ? undefined : parseCursor(stored);
  let positions = cursor?.positions ?? [];
  let [rewound, wasRewound] = [false, false];
  for (;;) {
    const answer = await listPages(http, positions[0]?.hash, signal);
    const floor = cursor?.positions.find(({ isFloor }) => isFloor);
    if (cursor && floor && positions.length === 0) {
      // The answer only shows whether the coordinator has another book.
      const [first] = authenticate(answer?.pages ?? [], keys);
      if (first) checkSuccession(first, undefined, clusterId, cursor.book);
      const lack = `the coordinator lacks page ${floor.number} of the books, which has a deposit from a contract`;
      throw new RetryError("missing_page", `${lack}; ${WAIT_FOR_PAGE}`);
    }
    if (!answer) {
      // An `unknown` that the reader cannot act on amounts to withholding pages.
      if (wasRewound || positions.length === 0) break;
      [positions, rewound] = [positions.slice(1), true];
      continue;
    }
    const received = authenticate(answer.pages, keys);
    const refused = acceptOwnPayments ? undefined : received.find(creditsOwnPayment);
    const pages = refused ? received.slice(0, received.indexOf(refused)) : received;
    if (refused && pages.length === 0) {
      checkSuccession(refused, positions[0], clusterId, cursor?.book ?? refused.book);
      const found = `page ${refused.number} of the books credits a payment from your own wallet to a deposit address`;
      throw new FixError("own_payment", `${found}; ${STOP_CREDITING}`);
    }
    const newest = pages.at(-1);
    if (!newest) break;
    const book = cursor?.book ?? newest.book;
    for (const page of pages) {
      checkSuccession(page, positions[0], clusterId, book);
      positions = advance(positions, page);
    }
    cursor = { book, issuedMs: newest.issued_ms, positions };
    yield { rows: pages.flatMap(({ rows }) => rows), chains: newest.chains, cursor: formatCursor(cursor), rewound };
    [rewound, wasRewound] = [false, wasRewound || rewound];
    if (!answer.has_more && !refused) break;
  }
  checkAge(cursor, maxAgeMs);
}

/** Returns the row with this id as the deposit of an own payment. */
export async function ownPaymentIn(batches: AsyncIterable<RowBatch>, rowId: string): Promise<Row> {
  for await (const { rows } of batches) {
    const row = rows.find(({ id }) => id === rowId);
    const payment = row && asOwnPayment(row);
    if (payment) return payment;
  }
  throw new FixError("unknown", `the books have no own payment with this id; ${PASS_INTERNAL_ROW}`);
}

function readKeys(texts: readonly string[]): Uint8Array[] {
  if (!Array.isArray(texts) || texts.length === 0 || !texts.every((text) => matches(text, /^[0-9a-f]{64}$/i))) {
    throw malformed("watcher_keys", "must be a list of one or more public keys of 64 hexadecimal digits");
  }
  return texts.map(hexToBytes);
}

/** Returns nothing if the coordinator does not know the page `after`. */
async function listPages(http: Http, after: string | undefined, signal?: AbortSignal): Promise<Answer | undefined> {
  try {
    const answer = await http.call<Answer>(get("/v1/books", { after }), signal);
    const hasPages = Array.isArray(answer.pages) && answer.pages.every((signed) => typeof signed?.page === "string");
    if (!hasPages || typeof answer.has_more !== "boolean") throw wrongAnswer("it is no list of pages");
    return answer;
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

/**
 * Decodes pages that the watcher wrote. It starts with the last, so that it parses only bytes that a signature or the
 * hash in an authentic page covers.
 */
function authenticate(signed: Answer["pages"], keys: Uint8Array[]): (Page & PagePosition)[] {
  const pages: (Page & PagePosition)[] = [];
  for (const { page, signature } of [...signed].reverse()) {
    const bytes = utf8ToBytes(page);
    const digest = taggedHash("books/page", bytes);
    const hash = bytesToHex(digest);
    if (pages.at(-1)?.previous !== hash && !keys.some((key) => isSigned(key, digest, signature))) {
      throw new StopError("bad_signature", `a page of the books is altered, or no pinned key signed it; ${CHECK_KEYS}`);
    }
    const decoded = decodePage(bytes);
    const isFloor = decoded.rows.some((row) => row.creditable && typeof row.block_hash === "string");
    pages.push({ ...decoded, hash, isFloor });
  }
  return pages.reverse();
}

function isSigned(key: Uint8Array, digest: Uint8Array, signature: string): boolean {
  try {
    checkEd25519(key, digest, hexToBytes(signature));
    return true;
  } catch {
    return false;
  }
}

function checkSuccession(page: Page, before: PagePosition | undefined, clusterId: string, book: string): void {
  if (page.cluster_id !== clusterId) {
    throw new StopError("other_cluster", `the books belong to another cluster; ${CHECK_KEYS}`);
  }
  if (page.number !== (before ? before.number + 1 : 0) || page.previous !== before?.hash) {
    const message = `page ${page.number} of the books does not follow the page before it; investigate the coordinator`;
    throw new StopError("skipped_page", message);
  }
  if (page.book !== book) {
    const gap = `the coordinator has book ${page.book}, not the cursor's, so deposits in the gap have no rows`;
    throw new FixError("other_book", `${gap}; reconcile them with the chain, then read without a cursor`);
  }
}

function checkAge(cursor: BooksCursor | undefined, maxAgeMs: number): void {
  const stale = (what: string) =>
    new RetryError("stale_books", `${what}; check the watcher and the coordinator, then read again`);
  if (!cursor) throw stale("the coordinator has no books");
  const ageMs = Date.now() - cursor.issuedMs;
  const seconds = Math.ceil(Math.abs(ageMs) / 1000);
  if (ageMs > maxAgeMs) throw stale(`the newest page of the books is ${seconds} s old`);
  if (-ageMs > maxAgeMs) {
    const message = `the newest page of the books is dated ${seconds} s in the future`;
    throw new RetryError("future_page", `${message}; check the clocks of this host and the watcher`);
  }
}
