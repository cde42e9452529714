"""Reads the watcher's books. No row is delivered before a pinned key's signature covers it, and none is skipped."""

import math
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from itertools import takewhile

from .. import schema
from .._codec import matches, now_ms, tagged_hash
from .._errors import FixError, RetryError, StopError, malformed
from .._http import Http, get
from .._signatures import check_ed25519
from .cursor import BooksCursor, PagePosition, advance
from .page import ChainProgress, Page, Row, decode_page

# A watcher issues a page at least every minute.
DEFAULT_MAX_AGE = 300
CHECK_KEYS = "check the watcher keys, then investigate the coordinator"
CHECK_SERVICES = "check the watcher and the coordinator, then read again"
PASS_INTERNAL_ROW = "pass the id of an `internal` row with a positive amount"
WAIT_FOR_PAGE = (
    "wait until the watcher has resent it; if it is lost, follow docs/guides/books.md before you reset the cursor"
)
STOP_CREDITING = (
    'stop crediting such payments by hand, as docs/guides/books.md describes under "Upgrade a backend", '
    "then pass accept_own_payments=True"
)


@dataclass(frozen=True)
class RowBatch:
    """The verified rows of consecutive pages.

    Attributes:
        rows: The rows, in the order of the book. There may be none.
        chains: The extent of the books on each chain, with these rows.
        cursor: The position after these rows. Store it in the same database transaction as the credits.
        rewound: Whether the reader went back, because the coordinator does not have the cursor's page. Rows may repeat
            from here on, and earlier ones may no longer be in the book. To sum rows, start again without a cursor.
    """

    rows: list[Row]
    chains: list[ChainProgress]
    cursor: str
    rewound: bool


async def read_books(
    http: Http,
    cluster_id: str,
    watcher_keys: Sequence[str],
    stored: str | None,
    *,
    max_age: float,
    accept_own_payments: bool,
) -> AsyncIterator[RowBatch]:
    """Makes one pass over the books.

    It ends whatever the coordinator answers: each answer extends the signed chain, uses up one of the cursor's
    positions, or is the last, and a pass is rewound at most once.
    """
    keys = _read_keys(watcher_keys)
    if not isinstance(max_age, int | float) or not max_age >= 0:
        raise malformed("max_age", "must be zero or more seconds")
    if not isinstance(accept_own_payments, bool):
        raise malformed("accept_own_payments", "must be True or False")
    cursor = None if stored is None else BooksCursor.parse(stored)
    positions = cursor.positions if cursor else []
    rewound = was_rewound = False
    while True:
        answer = await _list_pages(http, positions[0].hash if positions else None)
        if cursor and not positions and (floor := cursor.positions[-1]).is_floor:
            # The answer only shows whether the coordinator has another book.
            for _, first in _authenticate(answer.pages if answer else [], keys)[:1]:
                _check_succession(first, None, cluster_id, cursor.book)
            lack = f"the coordinator lacks page {floor.number} of the books, which has a deposit from a contract"
            raise RetryError("missing_page", f"{lack}; {WAIT_FOR_PAGE}")
        if answer is None:
            # An `unknown` that the reader cannot act on amounts to withholding pages.
            if was_rewound or not positions:
                break
            positions, rewound = positions[1:], True
            continue
        if not (pages := _authenticate(answer.pages, keys)):
            break
        book = cursor.book if cursor else pages[-1][1].book
        has_more = answer.has_more
        if not accept_own_payments:
            earlier = list(takewhile(lambda it: not it[1].credits_own_payment, pages))
            if not earlier:
                _, first = pages[0]
                _check_succession(first, positions[0] if positions else None, cluster_id, book)
                found = f"page {first.number} of the books credits a payment from your own wallet to a deposit address"
                raise FixError("own_payment", f"{found}; {STOP_CREDITING}")
            has_more = has_more or len(earlier) < len(pages)
            pages = earlier
        _, newest = pages[-1]
        for digest, page in pages:
            _check_succession(page, positions[0] if positions else None, cluster_id, book)
            is_floor = any(row.creditable and row.block_hash is not None for row in page.rows)
            positions = advance(positions, PagePosition(page.number, digest, is_floor))
        cursor = BooksCursor(book, newest.issued_ms, positions)
        yield RowBatch([row for _, page in pages for row in page.rows], newest.chains, str(cursor), rewound)
        rewound, was_rewound = False, was_rewound or rewound
        if not has_more:
            break
    _check_age(cursor, max_age)


async def own_payment_in(batches: AsyncIterator[RowBatch], row_id: str) -> Row:
    """Returns the row with this id as the deposit of an own payment."""
    async for batch in batches:
        for row in batch.rows:
            if row.id != row_id:
                continue
            if row.kind == "internal":
                row.kind = "deposit"
                row.marks.append("internal")
            if row.creditable and "internal" in row.marks:
                return row
    raise FixError("unknown", f"the books have no own payment with this id; {PASS_INTERNAL_ROW}")


def _read_keys(texts: Sequence[str]) -> list[bytes]:
    if not isinstance(texts, Sequence) or not texts or not all(matches(text, r"[0-9a-fA-F]{64}") for text in texts):
        raise malformed("watcher_keys", "must be a list of one or more public keys of 64 hexadecimal digits")
    return [bytes.fromhex(text) for text in texts]


async def _list_pages(http: Http, after: str | None) -> schema.SignedPages | None:
    """Returns `None` if the coordinator does not know the page `after`."""
    try:
        return await http.call(schema.SignedPages, get("/v1/books", after=after))
    except FixError as error:
        if error.code != "unknown":
            raise
        return None


def _authenticate(signed: Sequence[schema.SignedPage], keys: list[bytes]) -> list[tuple[str, Page]]:
    """Decodes pages that the watcher wrote, and returns each with its hash.

    It starts with the last, so that it parses only bytes that a signature or the hash in an authentic page covers.
    """
    pages, covered = [], None
    for it in reversed(signed):
        digest = tagged_hash("books/page", it.page)
        if covered != digest.hex() and not any(_is_signed(key, digest, it.signature) for key in keys):
            message = f"a page of the books is altered, or no pinned key signed it; {CHECK_KEYS}"
            raise StopError("bad_signature", message)
        page = decode_page(it.page)
        covered = page.previous
        pages.append((digest.hex(), page))
    return pages[::-1]


def _is_signed(key: bytes, digest: bytes, signature: str) -> bool:
    try:
        check_ed25519(key, digest, bytes.fromhex(signature))
    except Exception:
        return False
    return True


def _check_succession(page: Page, before: PagePosition | None, cluster_id: str, book: str) -> None:
    if page.cluster_id != cluster_id:
        raise StopError("other_cluster", f"the books belong to another cluster; {CHECK_KEYS}")
    if (page.number, page.previous) != ((before.number + 1, before.hash) if before else (0, None)):
        message = f"page {page.number} of the books does not follow the page before it; investigate the coordinator"
        raise StopError("skipped_page", message)
    if page.book != book:
        gap = f"the coordinator has book {page.book}, not the cursor's, so deposits in the gap have no rows"
        raise FixError("other_book", f"{gap}; reconcile them with the chain, then read without a cursor")


def _check_age(cursor: BooksCursor | None, max_age: float) -> None:
    if cursor is None:
        raise RetryError("stale_books", f"the coordinator has no books; {CHECK_SERVICES}")
    age = (now_ms() - cursor.issued_ms) / 1000
    if age > max_age:
        raise RetryError("stale_books", f"the newest page of the books is {math.ceil(age)} s old; {CHECK_SERVICES}")
    if -age > max_age:
        message = f"the newest page of the books is dated {math.ceil(-age)} s in the future"
        raise RetryError("future_page", f"{message}; check the clocks of this host and the watcher")
