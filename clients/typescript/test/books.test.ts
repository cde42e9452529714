// Tests the reader of the books against vectors from an independent script.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { type BooksOptions, Client, localKey, type RowBatch } from "../src/index.js";

interface Case {
  name: string;
  watcher_keys: string[];
  now_ms: number;
  max_age_ms: number | null;
  accept_own_payments?: boolean;
  cursor: string | null;
  calls: { after: string | null; pages: string[] | null; has_more: boolean }[];
  batches: unknown[];
  error: keyof typeof ERRORS | null;
}

const ERRORS = {
  no_watcher_key: { name: "FixError", field: "watcher_keys" },
  bad_cursor: { name: "FixError", field: "cursor" },
  bad_signature: { name: "StopError", code: "bad_signature" },
  other_cluster: { name: "StopError", code: "other_cluster" },
  skipped_page: { name: "StopError", code: "skipped_page" },
  unknown_format: { name: "FixError", code: "unknown_format" },
  other_book: { name: "FixError", code: "other_book" },
  own_payment: { name: "FixError", code: "own_payment" },
  stale_books: { name: "RetryError", code: "stale_books" },
  future_page: { name: "RetryError", code: "future_page" },
  missing_page: { name: "RetryError", code: "missing_page" },
};

const file = new URL("../../../../tests/vectors/client/books.json", import.meta.url);
const vectors = JSON.parse(readFileSync(file, "utf8")) as {
  cluster_id: string;
  pages: Record<string, object>;
  cases: Case[];
  own_payments: {
    watcher_keys: string[];
    now_ms: number;
    pages: string[];
    cases: { name: string; row_id: string; row: { amount: string } | null }[];
  };
};
const who = {
  url: "http://localhost",
  clusterId: vectors.cluster_id,
  initiator: "svc",
  key: await localKey("0".repeat(64)),
};

async function read(answer: (url: URL) => Response, options: BooksOptions, batches: RowBatch[] = []): Promise<void> {
  const client = new Client({ ...who, fetch: async (url) => answer(new URL(url)) });
  for await (const batch of client.readBooks(options)) batches.push(batch);
}

for (const { name, watcher_keys: watcherKeys, cursor, calls, error, ...vector } of vectors.cases) {
  test(`books: ${name}`, async (t) => {
    t.mock.method(Date, "now", () => vector.now_ms);
    const [asked, batches]: [unknown[], RowBatch[]] = [[], []];
    const answer = (url: URL) => {
      const call = calls[asked.push(url.searchParams.get("after")) - 1];
      if (!call?.pages) return Response.json({ action: "fix", code: "unknown" }, { status: 404 });
      return Response.json({ pages: call.pages.map((page) => vectors.pages[page]), has_more: call.has_more });
    };
    const options = { maxAgeMs: vector.max_age_ms ?? undefined, acceptOwnPayments: vector.accept_own_payments };
    const pass = read(answer, { watcherKeys, cursor, ...options }, batches);
    await (error ? assert.rejects(pass, ERRORS[error]) : pass);
    assert.deepEqual(
      asked,
      calls.map(({ after }) => after),
    );
    const plain = batches.map((batch) => ({
      ...batch,
      rows: batch.rows.map(({ id, amount, creditable }) => ({ id, amount: `${amount}`, creditable })),
    }));
    assert.deepEqual(plain, vector.batches);
  });
}

for (const { name, row_id: rowId, row } of vectors.own_payments.cases) {
  test(`own payment: ${name}`, async (t) => {
    const book = vectors.own_payments;
    t.mock.method(Date, "now", () => book.now_ms);
    const pages = book.pages.map((page) => vectors.pages[page]);
    const client = new Client({ ...who, fetch: async () => Response.json({ pages, has_more: false }) });
    const found = client.findOwnPayment(book.watcher_keys, rowId);
    if (row) assert.deepEqual(await found, { ...row, amount: BigInt(row.amount), creditable: true });
    else await assert.rejects(found, { name: "FixError", code: "unknown" });
  });
}

test("books: malformed answers and options are refused", async () => {
  const watcherKeys = ["11".repeat(32)];
  for (const pages of [undefined, {}, [null], [{ page: 1 }], [{ page: "{}", signature: "no hex" }]]) {
    await assert.rejects(
      read(() => Response.json({ pages, has_more: false }), { watcherKeys }),
      { name: "StopError" },
    );
  }
  for (const [field, options] of [
    ["watcher_keys", undefined],
    ["watcher_keys", { watcherKeys: watcherKeys[0] }],
    ["cursor", { watcherKeys, cursor: 7 }],
    ["max_age", { watcherKeys, maxAgeMs: Number.NaN }],
    ["accept_own_payments", { watcherKeys, acceptOwnPayments: "no" }],
  ] as const) {
    await assert.rejects(
      read(() => assert.fail(), options as unknown as BooksOptions),
      { field },
    );
  }
});
