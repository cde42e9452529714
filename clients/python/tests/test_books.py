"""Tests the reader of the books against vectors from an independent script."""

import json
import math
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
from conftest import Reply, Servers
from quorate_client import Client, FixError, LocalKey, QuorateError, RetryError, Row, RowBatch, StopError, SyncClient

VECTORS = json.loads((Path(__file__).parents[3] / "tests/vectors/client/books.json").read_bytes())
WHO = {"cluster_id": VECTORS["cluster_id"], "initiator": "svc", "key": LocalKey("0" * 64)}
KEY = "11" * 32
ERRORS: dict[str | None, object] = {
    None: None,
    "no_watcher_key": (FixError, "watcher_keys"),
    "bad_cursor": (FixError, "cursor"),
    **{code: (StopError, code) for code in ("bad_signature", "other_cluster", "skipped_page")},
    **{code: (FixError, code) for code in ("unknown_format", "other_book", "own_payment")},
    **{code: (RetryError, code) for code in ("stale_books", "future_page", "missing_page")},
}


def plain(batch: RowBatch) -> dict[str, object]:
    rows = [{"id": row.id, "amount": str(row.amount), "creditable": row.creditable} for row in batch.rows]
    chains = [chain.model_dump(exclude_none=True) for chain in batch.chains]
    return {"rows": rows, "chains": chains, "cursor": batch.cursor, "rewound": batch.rewound}


@pytest.mark.parametrize("case", VECTORS["cases"], ids=lambda case: case["name"])
def test_the_reader_passes_the_vectors(servers: Servers, monkeypatch: pytest.MonkeyPatch, case: dict[str, Any]) -> None:
    asked: list[str | None] = []

    def answer(request: BaseHTTPRequestHandler) -> Reply:
        asked.append(request.path.partition("/v1/books?after=")[2] or None)
        call = case["calls"][len(asked) - 1]
        if call["pages"] is None:
            return 404, {}, b'{"action": "fix", "code": "unknown"}'
        pages = [VECTORS["pages"][name] for name in call["pages"]]
        return 200, {}, json.dumps({"pages": pages, "has_more": call["has_more"]}).encode()

    monkeypatch.setattr("quorate_client._books.reader.now_ms", lambda: case["now_ms"])
    options = {"max_age": case["max_age_ms"] / 1000} if case["max_age_ms"] else {}
    if "accept_own_payments" in case:
        options["accept_own_payments"] = case["accept_own_payments"]
    batches, refusal = [], None
    with SyncClient(servers.start(answer), **WHO) as client:
        try:
            for batch in client.read_books(case["watcher_keys"], case["cursor"], **options):
                batches.append(plain(batch))
        except QuorateError as error:
            refusal = (type(error), error.field or error.code)
    assert refusal == ERRORS[case["error"]]
    assert asked == [call["after"] for call in case["calls"]]
    assert batches == case["batches"]


@pytest.mark.parametrize("case", VECTORS["own_payments"]["cases"], ids=lambda case: case["name"])
def test_an_own_payment_is_found_as_in_the_vectors(
    servers: Servers, monkeypatch: pytest.MonkeyPatch, case: dict[str, Any]
) -> None:
    book = VECTORS["own_payments"]
    pages = [VECTORS["pages"][name] for name in book["pages"]]
    reply: Reply = (200, {}, json.dumps({"pages": pages, "has_more": False}).encode())
    monkeypatch.setattr("quorate_client._books.reader.now_ms", lambda: book["now_ms"])
    with SyncClient(servers.start(lambda _: reply), **WHO) as client:
        if case["row"]:
            assert client.find_own_payment(book["watcher_keys"], case["row_id"]) == Row(**case["row"])
        else:
            with pytest.raises(FixError) as refusal:
                client.find_own_payment(book["watcher_keys"], case["row_id"])
            assert refusal.value.code == "unknown"


@pytest.mark.anyio
@pytest.mark.parametrize(
    "pages", [None, [None], [{"page": "\ud800", "signature": ""}], [{"page": "", "signature": "x"}]]
)
async def test_a_malformed_answer_is_refused(servers: Servers, pages: object) -> None:
    reply: Reply = (200, {}, json.dumps({"pages": pages, "has_more": False}).encode())
    async with Client(servers.start(lambda _: reply), **WHO) as client:
        with pytest.raises(StopError):
            await anext(client.read_books([KEY]))


@pytest.mark.anyio
@pytest.mark.parametrize(
    "wrong", [{"watcher_keys": KEY}, {"cursor": (None,)}, {"max_age": math.nan}, {"accept_own_payments": "no"}]
)
async def test_a_malformed_option_is_refused(servers: Servers, wrong: dict[str, Any]) -> None:
    options: dict[str, Any] = {"watcher_keys": [KEY], **wrong}
    async with Client(servers.start(lambda _: None), **WHO) as client:
        with pytest.raises(FixError) as refusal:
            await anext(client.read_books(**options))
    assert refusal.value.field in wrong
