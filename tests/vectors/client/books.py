"""Writes books.json: python3 books.py > books.json

The pages are encoded here and signed by libsodium. Each case states its expected result; no reader computes it.
"""

import json
from dataclasses import dataclass, replace
from hashlib import sha256

from nacl.signing import SigningKey

BOOK, OTHER_BOOK, START_MS = "b0" * 16, "c1" * 16, 1_795_168_800_000
WATCHER, NEXT_WATCHER, UNPINNED = (SigningKey(bytes([seed]) * 32) for seed in (1, 2, 3))
USED: dict[str, dict[str, str]] = {}


@dataclass(frozen=True)
class Page:
    name: str
    fields: dict
    text: str
    signature: bytes


def page_hash(text: str) -> bytes:
    prefix = sha256(b"quorate/policy/v1/books/page").digest()
    return sha256(prefix * 2 + len(text.encode()).to_bytes(4) + text.encode()).digest()


def row(number: int, kind: str, amount: int, **more: object) -> dict:
    place = {"chain": "ethereum:1", "block": 100 + number, "time_ms": START_MS, "wallet": "deposits/7"}
    change = {"address": "0x" + "11" * 20, "asset": "native", "amount": str(amount)}
    return {"id": f"{number:064x}", "kind": kind, **place, **change, **more}


def page(name: str, before: Page | None, *rows: dict, key: SigningKey = WATCHER, **changes: object) -> Page:
    number = before.fields["number"] + 1 if before else 0
    progress = {"chain": "ethereum:1", "opened_block": 99, "opened_ms": START_MS, "block": 200 + number}
    progress |= {"block_hash": "0x" + "22" * 32, "block_ms": START_MS}
    progress |= {"reconciled_block": 150, "reconciled_ms": START_MS} if before else {}
    fields = {"version": 1, "cluster_id": "c-01", "watcher": "watcher", "book": BOOK, "number": number}
    fields |= {"previous": before and page_hash(before.text).hex(), "issued_ms": START_MS + 1000 * number}
    fields |= {"chains": [progress], "rows": rows, **changes}
    text = json.dumps(fields, separators=(",", ":"), ensure_ascii=False)
    return Page(name, fields, text, key.sign(page_hash(text)).signature)


def altered(it: Page) -> Page:
    return replace(it, name=f"{it.name}, altered", text=it.text.replace('"amount":"', '"amount":"9'))


def cursor(*pages: Page) -> str:
    positions = (f"{it.fields['number']}-{page_hash(it.text).hex()}" for it in pages)
    form = "2" if any(it in FROM_CONTRACTS for it in pages[-1].fields["rows"]) else "1"
    return ".".join([form, pages[0].fields["book"], str(pages[0].fields["issued_ms"]), *positions])


def call(after: Page | None, pages: list[Page] | None, has_more: bool = False) -> dict:
    """Returns a call and its answer. Without `pages`, the answer is `unknown`."""
    USED.update({it.name: {"page": it.text, "signature": it.signature.hex()} for it in pages or []})
    names = None if pages is None else [it.name for it in pages]
    return {"after": after and page_hash(after.text).hex(), "pages": names, "has_more": has_more}


def batch(pages: list[Page], *checkpoints: Page, rewound: bool = False) -> dict:
    rows = [it for one in pages for it in one.fields["rows"]]
    rows = [{"id": it["id"], "amount": it["amount"], "creditable": it in CREDITABLE + FROM_CONTRACTS} for it in rows]
    chains = pages[-1].fields["chains"]
    return {"rows": rows, "chains": chains, "cursor": cursor(pages[-1], *checkpoints), "rewound": rewound}


def case(name: str, start: str | None, calls: list, batches: list, error: str | None = None, **options: object) -> dict:
    defaults = {"watcher_keys": [bytes(WATCHER.verify_key).hex()], "now_ms": START_MS + 60_000, "max_age_ms": None}
    return {"name": name, **defaults, **options, "cursor": start, "calls": calls, "batches": batches, "error": error}


def refused(name: str, pages: list[Page], error: str) -> dict:
    return case(name, AT_0, [call(A[0], pages)], [], error)


CREDITABLE = [
    row(1, "deposit", 2**256 - 1, transaction_hash="0x" + "33" * 32, counterparty="0x" + "44" * 20),
    row(2, "deposit", 5, marks=["unscreened"], reverses=None, block_hash=None),
    row(3, "deposit", 7, later_field="caf\u00e9 \U0001f4b0"),
    row(13, "deposit", 5, marks=["internal"]),
]
FROM_CONTRACTS = [row(number, "deposit", 3, block_hash=f"0x{number:064x}") for number in (11, 12)]
NOT_CREDITABLE = [
    row(4, "sweep", -5),
    row(5, "internal", 5, block_hash="0x" + "55" * 32),
    row(6, "held", 5),
    row(7, "staking", 5, creditable=True),
    row(8, "deposit", -5),
    row(9, "deposit", 0),
    row(10, "deposit", 5, reverses=f"{8:064x}"),
]
# The book's first branch. B and FORK are pages of a watcher that was restored at page 1 and at page 512.
A = [page("0", None, row(0, "opening", 9))]
for contents in ([CREDITABLE[0]], [CREDITABLE[1]], NOT_CREDITABLE, *[[]] * 767):
    A.append(page(str(len(A)), A[-1], *contents))
B = page("2, forked", A[1], *CREDITABLE[1:3], issued_ms=START_MS + 50_000)
FORK = page("513, forked", A[512], CREDITABLE[2])
# A branch with a floor at page 2.
C = [*A[:2], page("2, floor", A[1], FROM_CONTRACTS[0])]
while len(C) < 514:
    C.append(page(f"{len(C)}, after a floor", C[-1]))
NEXT_FLOOR = page("4, floor", C[3], FROM_CONTRACTS[1])
# A branch with a payment to an own deposit address, whose withdrawal alone stops no reader.
OWN_WITHDRAWAL = page("1, own withdrawal", A[0], CREDITABLE[0], row(14, "withdrawal", -5, marks=["internal"]))
OWN_PAYMENT = page("2, own payment", OWN_WITHDRAWAL, CREDITABLE[3], version=2)
OWN = [OWN_WITHDRAWAL, OWN_PAYMENT, page("3, after an own payment", OWN_PAYMENT, CREDITABLE[1])]
ROTATED = page("2, next key", A[1], key=NEXT_WATCHER)
NEW_BOOK = page("0, other book", None, CREDITABLE[2], book=OTHER_BOOK)
AT_0, AT_2, AT_770 = cursor(A[0]), cursor(A[2], A[0]), cursor(A[770], A[768], A[512])
LATE = {"now_ms": START_MS + 780_000}
BOTH_KEYS = [bytes(key.verify_key).hex() for key in (WATCHER, NEXT_WATCHER)]
UNSIGNED = replace(A[1], name="1, unsigned", signature=b"")
NOT_JSON = Page("not JSON", {}, "[", WATCHER.sign(page_hash("[")).signature)
FORGED = page("1, other key", A[0], CREDITABLE[2], key=UNPINNED)
LOST_2 = [call(A[2], None), call(A[0], None)]
AT_C4, LOST_FLOOR = cursor(C[4], C[2]), [call(C[4], None), call(C[2], None)]
BAD_CURSORS = {
    "is empty": "",
    "has another version": "3" + AT_2[1:],
    "has no page": f"1.{BOOK}.{START_MS}",
    "has a short book id": AT_2.replace(BOOK, BOOK[2:]),
    "is truncated": AT_2[:-1],
    "ends with a newline": AT_2 + "\n",
    "is in upper case": AT_0[:-64] + AT_0[-64:].upper(),
    "has a leading zero": AT_2.replace(".2-", ".02-"),
    "has a sign": AT_2.replace(".2-", ".+2-"),
    "has a huge number": AT_2.replace(".2-", f".{2**64}-"),
    "has a checkpoint that is no multiple of 256": cursor(A[2], A[1]),
    "has such a checkpoint before its floor": cursor(C[4], C[3], C[2]),
    "has checkpoints out of order": cursor(A[770], A[512], A[768]),
    "has three checkpoints": cursor(A[770], A[768], A[512], A[256]),
}

CASES = [
    case("from the first page", None, [call(None, A[:4])], [batch(A[:4], A[0])]),
    case("two answers", None, [call(None, A[:1], True), call(A[0], A[1:3])], [batch(A[:1]), batch(A[1:3], A[0])]),
    case("from a cursor", AT_2, [call(A[2], A[3:5])], [batch(A[3:5], A[0])]),
    case("nothing new", AT_2, [call(A[2], [])], []),
    case("only the last page needs a signature", AT_0, [call(A[0], [UNSIGNED, A[2]])], [batch(A[1:3], A[0])]),
    case(
        "a change of key", AT_0, [call(A[0], [A[1], ROTATED])], [batch([A[1], ROTATED], A[0])], watcher_keys=BOTH_KEYS
    ),
    case(
        "a new checkpoint replaces the oldest",
        cursor(A[767], A[512], A[256]),
        [call(A[767], [A[768]], True), call(A[768], A[769:])],
        [batch([A[768]], A[512], A[256]), batch(A[769:], A[768], A[512])],
        **LATE,
    ),
    # Forks
    case(
        "back to a checkpoint", AT_2, [call(A[2], None), call(A[0], [A[1], B])], [batch([A[1], B], A[0], rewound=True)]
    ),
    case(
        "back to the second checkpoint",
        AT_770,
        [call(A[770], None), call(A[768], None), call(A[512], [FORK])],
        [batch([FORK], A[512], rewound=True)],
        **LATE,
    ),
    case(
        "back to the first page",
        AT_2,
        [*LOST_2, call(None, A[:2], True), call(A[1], [B])],
        [batch(A[:2], A[0], rewound=True), batch([B], A[0])],
    ),
    case(
        "a fork during a pass",
        None,
        [call(None, A[:3], True), call(A[2], None), call(A[0], [A[1], B])],
        [batch(A[:3], A[0]), batch([A[1], B], A[0], rewound=True)],
    ),
    case("nothing after the checkpoint", AT_2, [call(A[2], None), call(A[0], [])], []),
    case("another book", AT_2, [*LOST_2, call(None, [NEW_BOOK])], [], "other_book"),
    case("another book, without a cursor", None, [call(None, [NEW_BOOK])], [batch([NEW_BOOK])]),
    # Deposits from contracts
    case("a floor", AT_0, [call(A[0], C[1:3], True), call(C[2], C[3:5])], [batch(C[1:3]), batch(C[3:5], C[2])]),
    case("a later floor", cursor(C[3], C[2]), [call(C[3], [NEXT_FLOOR])], [batch([NEXT_FLOOR])]),
    case(
        "no checkpoint replaces the floor",
        cursor(C[511], C[256], C[2]),
        [call(C[511], [C[512]], True), call(C[512], [C[513]])],
        [batch([C[512]], C[256], C[2]), batch([C[513]], C[512], C[2])],
        **LATE,
    ),
    case(
        "back to the floor",
        AT_C4,
        [call(C[4], None), call(C[2], [C[3], NEXT_FLOOR])],
        [batch([C[3], NEXT_FLOOR], rewound=True)],
    ),
    case("not beyond the floor", AT_C4, [*LOST_FLOOR, call(None, A[:3])], [], "missing_page"),
    case("a floor, and no book", AT_C4, [*LOST_FLOOR, call(None, [])], [], "missing_page"),
    case("a floor, and another book", AT_C4, [*LOST_FLOOR, call(None, [NEW_BOOK])], [], "other_book"),
    case("a floor, and a forged book", AT_C4, [*LOST_FLOOR, call(None, [altered(NEW_BOOK)])], [], "bad_signature"),
    case(
        "a floor lost during a pass",
        None,
        [call(None, C[:3], True), call(C[2], None), call(None, None)],
        [batch(C[:3])],
        "missing_page",
    ),
    case("another branch after the floor", cursor(C[2]), [call(C[2], [A[3]])], [], "skipped_page"),
    # Payments to own deposit addresses
    case("an own payment", AT_0, [call(A[0], OWN), call(OWN[0], OWN[1:])], [batch(OWN[:1], A[0])], "own_payment"),
    case("an accepted own payment", AT_0, [call(A[0], OWN)], [batch(OWN, A[0])], accept_own_payments=True),
    refused("an own payment out of sequence", OWN[1:], "skipped_page"),
    # A coordinator that lies
    case("has_more without pages", AT_2, [call(A[2], [], True)], [], "stale_books", **LATE),
    case("always unknown", AT_2, [*LOST_2, call(None, None)], [], "stale_books", **LATE),
    case(
        "a pass is rewound only once",
        AT_2,
        [call(A[2], None), call(A[0], [A[1]], True), call(A[1], None)],
        [batch([A[1]], A[0], rewound=True)],
    ),
    case(
        "an old branch",
        cursor(B, A[0]),
        [call(B, None), call(A[0], A[1:3])],
        [batch(A[1:3], A[0], rewound=True)],
        "stale_books",
        now_ms=START_MS + 340_000,
    ),
    case(
        "the same answer twice",
        AT_0,
        [call(A[0], [A[1]], True), call(A[1], [A[1]], True)],
        [batch([A[1]], A[0])],
        "skipped_page",
    ),
    case("a missing first page", None, [call(None, A[1:3])], [], "skipped_page"),
    case("a page of another branch", AT_2, [call(A[2], [page("3, forked", B)])], [], "skipped_page"),
    case("a forged other book", AT_2, [*LOST_2, call(None, [altered(NEW_BOOK)])], [], "bad_signature"),
    refused("a page missing at the start", A[2:4], "skipped_page"),
    refused("a page missing in the middle", [A[1], A[3]], "skipped_page"),
    refused("pages out of order", [A[2], A[1], A[3]], "skipped_page"),
    refused("a wrong number", [page("1, misnumbered", A[0], number=2)], "skipped_page"),
    refused("an altered last page", [A[1], altered(A[2])], "bad_signature"),
    refused("an altered earlier page", [altered(A[1]), A[2]], "bad_signature"),
    refused("an unsigned last page", [UNSIGNED], "bad_signature"),
    refused("a key that is not pinned", [FORGED], "bad_signature"),
    refused("a forged page before a signed one", [FORGED, A[2]], "bad_signature"),
    refused("a forged page after a signed one", [A[1], ROTATED], "bad_signature"),
    refused("a forged version", [page("1, forged version", A[0], version=3, key=UNPINNED)], "bad_signature"),
    refused("another cluster", [page("1, other cluster", A[0], cluster_id="c-02")], "other_cluster"),
    refused("a newer version", [page("1, version 3", A[0], version=3)], "unknown_format"),
    refused("a signed text that is no page", [NOT_JSON], "unknown_format"),
    refused(
        "an amount that is no integer", [page("1, 0x10", A[0], {**CREDITABLE[1], "amount": "0x10"})], "unknown_format"
    ),
    # Age
    case("no book", None, [call(None, [])], [], "stale_books"),
    case("five minutes old", None, [call(None, A[:1])], [batch(A[:1])], now_ms=START_MS + 300_000),
    case("older", None, [call(None, A[:1])], [batch(A[:1])], "stale_books", now_ms=START_MS + 300_001),
    case("an old cursor, and nothing new", AT_2, [call(A[2], [])], [], "stale_books", **LATE),
    case("a longer age", AT_2, [call(A[2], [])], [], max_age_ms=900_000, **LATE),
    case("a shorter age", AT_2, [call(A[2], [])], [], "stale_books", max_age_ms=1_000),
    case("five minutes ahead", None, [call(None, A[:1])], [batch(A[:1])], now_ms=START_MS - 300_000),
    case("further ahead", None, [call(None, A[:1])], [batch(A[:1])], "future_page", now_ms=START_MS - 300_001),
    # The caller's input
    case("no key", None, [], [], "no_watcher_key", watcher_keys=[]),
    *(case(f"a cursor that {fault}", text, [], [], "bad_cursor") for fault, text in BAD_CURSORS.items()),
]

# A book with a verified own payment, and after it an unverified one.
UNVERIFIED = page("3, unverified", OWN_PAYMENT, row(15, "internal", -5), row(16, "internal", 5), *NOT_CREDITABLE)
OWN_PAYMENTS = {
    "watcher_keys": [bytes(WATCHER.verify_key).hex()],
    "now_ms": START_MS + 60_000,
    "pages": call(None, [A[0], OWN_WITHDRAWAL, OWN_PAYMENT, UNVERIFIED])["pages"],
    "cases": [
        {"name": name, "row_id": f"{number:064x}", "row": found}
        for name, number, found in [
            ("an internal gain", 16, row(16, "deposit", 5, marks=["internal"])),
            ("a payment that is a deposit already", 13, CREDITABLE[3]),
            ("an internal loss", 15, None),
            ("a deposit from outside", 1, None),
            ("held funds", 6, None),
            ("no row", 99, None),
        ]
    ],
}

print(json.dumps({"cluster_id": "c-01", "pages": USED, "cases": CASES, "own_payments": OWN_PAYMENTS}, indent=1))
