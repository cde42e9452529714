"""Transfers and the synchronous client: the shared vectors and a misbehaving coordinator."""

import asyncio
import inspect
import json
import multiprocessing
import threading
from dataclasses import replace
from datetime import timedelta
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from conftest import Reply, Servers, pin_of
from quorate_client import (
    Client,
    FixError,
    LocalKey,
    Order,
    Pins,
    Prepared,
    QuorateError,
    RetryError,
    StopError,
    SyncClient,
    SyncTransfers,
    TransferIntent,
    TransferOrder,
    Transfers,
    TransferStatus,
)
from quorate_client._transfers.payload import encode_retry

VECTORS, ETHEREUM, CLOSINGS = (
    json.loads((Path(__file__).parents[3] / f"tests/vectors/client/{name}.json").read_bytes())
    for name in ("transfers", "ethereum", "closings")
)
*CASES, RETRY = VECTORS["cases"]
WALLET = ETHEREUM["cases"][0]["wallet"]
PAYMENT = {name: CASES[0]["transfer"][name] for name in ("asset", "amount", "recipient")}
ID = Prepared(bytes.fromhex(RETRY["retry"]["signed_transfer"])).id
ORDER = TransferOrder("hot", "25 USDC", PAYMENT["recipient"], idempotency_key="payout-7")
CONVERSION = {"chain": WALLET["chain"], "key_id": WALLET["key_id"], **PAYMENT}
ATTEMPT = {"id": ID, "state": "released", "round": 0, "created_ms": 1}
STATUS = {
    **PAYMENT,
    **dict.fromkeys(("created_ms", "updated_ms", "expires_ms", "round"), 1),
    "id": ID,
    "state": "sent",
    "vouched_by": "relayer",
    "detail": "sent",
    "revision": "01",
    "signed_intent": RETRY["retry"]["signed_transfer"],
    "wallet": "hot",
    "chain": "ethereum:31337",
    "initiator": "svc.payout",
    "idempotency_key": "payout-7",
    "amount_text": "25 USDC",
    "reasons": [],
    "attempts": [{**ATTEMPT, "transaction_hash": it} for it in RETRY["retry"]["earlier_hashes"]],
}
VOID = {"state": "void", "vouched_by": "nodes", "next_step": "Pay again.", "attempts": [], "closing_verified": True}
DENIED, MISSING = ({"code": code, "action": "fix"} for code in ("denied", "unknown"))
PINS = Pins(
    format=1,
    cluster_id="c-01",
    threshold=2,
    nodes=CLOSINGS["cases"][0]["identities"],
    wallets={"hot": pin_of(WALLET)},
    watcher_keys=[],
)


class Coordinator:
    """Converts and reports as told. An answer with an `action` is a refusal."""

    def __init__(self, servers: Servers, **options: Any) -> None:
        self.wallet: dict[str, Any] = {}
        self.conversion: dict[str, str] = {}
        self.status: dict[str, Any] = {}
        self.closing: dict[str, Any] = {}
        self.submission: dict[str, str] = {}
        self.submitted: list[dict[str, Any]] = []
        url = servers.start(self._answer)
        options = {"pins": PINS, "initiator": "svc.payout", **options}
        self.client = SyncClient(url, key=LocalKey(VECTORS["seed"]), **options)
        self.transfers = servers.enter_context(self.client).transfers

    def _answer(self, call: BaseHTTPRequestHandler) -> Reply:
        body = call.rfile.read(int(call.headers.get("content-length", 0)))
        status = {**STATUS, **self.status}
        if call.path == "/v1/transfers" and body:
            self.submitted.append(json.loads(body)["intent"])
            status |= self.submission
        answers = {"/v1/wallets/hot": WALLET | self.wallet, "/v1/transfers/prepare": {**CONVERSION, **self.conversion}}
        answers[f"/v1/transfers/{ID}/closing"] = {"transfer_id": ID, "commitments": [], "waivers": [], **self.closing}
        answer = answers.get(call.path, {"items": [status]} if call.path == "/v1/transfers" and not body else status)
        return 400 if "action" in answer else 200, {}, json.dumps(answer).encode()


@pytest.fixture
def mock(servers: Servers) -> Coordinator:
    return Coordinator(servers)


def test_payloads_match_the_vectors() -> None:
    for case in CASES:
        fields, payload = case["transfer"], bytes.fromhex(case["payload"])
        numbers = {name: int(fields[name]) for name in ("amount", "fee_cap") if fields[name]}
        payment = TransferIntent(**{**fields, **numbers})
        assert (payment.encode(), TransferIntent.decode(payload)) == (payload, payment)
    retry = RETRY["retry"]
    encoded = encode_retry(bytes.fromhex(retry["signed_transfer"]), retry["round"], retry["conflict_key"])
    assert encoded.hex() == RETRY["keyed_payload"]


def test_the_stated_amount_is_signed_and_an_earlier_transfer_is_returned(mock: Coordinator) -> None:
    mock.conversion = {"fee_cap": "1"}
    assert mock.transfers.send(replace(ORDER, recipient=PAYMENT["recipient"].lower())).id == ID
    assert mock.submitted[0]["raw_tx"] == CASES[0]["payload"]
    with pytest.raises(StopError, match="another payment"):
        mock.transfers.send(replace(ORDER, memo="other"))


def test_a_changed_recipient_fee_cap_or_key_is_not_signed(mock: Coordinator) -> None:
    capped = replace(ORDER, fee_cap="0.0020 ETH")
    for order, conversion in [
        (ORDER, {"recipient": PAYMENT["asset"][6:]}),
        (replace(ORDER, recipient=PAYMENT["recipient"].replace("aA", "Aa")), {}),
        (ORDER, {"amount": "9" * 78}),
        (ORDER, {"key_id": "00" * 32}),
        (capped, {"fee_cap": "20000000000000000"}),
        (capped, {}),
    ]:
        mock.conversion = conversion
        with pytest.raises(StopError):
            mock.transfers.send(order)
    assert not mock.submitted
    mock.conversion = {"fee_cap": "2000000000000000"}
    mock.transfers.send(capped)


def test_a_status_must_be_about_the_requested_transfer(mock: Coordinator) -> None:
    with pytest.raises(StopError):
        mock.transfers.get_by_key("other")
    for status in ({"id": "00" * 32}, {"amount": "1"}, {"recipient": PAYMENT["asset"]}):
        mock.status = status
        with pytest.raises(StopError):
            mock.transfers.get(ID)


def test_neither_a_timeout_an_outage_nor_a_new_state_is_reported_as_failed(mock: Coordinator) -> None:
    assert mock.transfers.wait(ID, patience=0.02).state == "sent"
    mock.status = {"state": "newer"}
    assert mock.transfers.wait(ID).state == "unknown"
    for code, action in (("unknown", "fix"), ("unavailable", "retry")):
        mock.status = {"code": code, "action": action}
        with pytest.raises(RetryError, match=f"{ID} may have been paid"):
            mock.transfers.wait(ID, patience=0.02)


def test_a_transfer_that_no_longer_converts_is_still_found_by_its_key(mock: Coordinator) -> None:
    mock.conversion = {"code": "malformed", "action": "fix"}
    assert mock.transfers.send(ORDER).id == ID
    with pytest.raises(FixError, match=f"{ID} has this idempotency key"):
        mock.transfers.send(replace(ORDER, amount="26 USDC"))


def test_a_refused_repetition_never_looks_unpaid(mock: Coordinator) -> None:
    for code, action in (("denied", "fix"), ("frozen", "ask")):
        mock.status, mock.submission = {}, {"code": code, "action": action, "detail": code}
        assert mock.transfers.send(ORDER).id == ID
        mock.status = {"code": "unknown", "action": "fix"}
        with pytest.raises(QuorateError, match=f"(^|may still be paid: ){code}$"):
            mock.transfers.send(ORDER)
    mock.status, mock.submission = {"code": "not_authorised", "action": "fix"}, {}
    with pytest.raises(FixError, match="may have paid"):
        mock.transfers.send(ORDER)


def test_a_state_that_allows_a_refund_must_be_consistent_and_the_amount_is_the_signed_one(mock: Coordinator) -> None:
    mock.closing = {"commitments": CLOSINGS["cases"][0]["commitments"]}
    for source, state in (("relayer", "unknown"), ("observers", "failed"), ("approvers", "failed")):
        mock.status = {"state": "failed", "vouched_by": source, "amount_text": "1 USDC"}
        status = mock.transfers.get(ID)
        assert (status.state, status.amount_text) == (state, "25 USDC")
    mock.status = {"state": "void"}
    with pytest.raises(StopError, match="has a signed transaction"):
        mock.transfers.get(ID)


def test_a_retry_needs_an_unknown_transfer_with_a_conflict_key(
    mock: Coordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorate_client._transfers.client.now_ms", lambda: VECTORS["now_ms"])
    with pytest.raises(FixError, match="only a transfer in the state unknown"):
        mock.transfers.retry(ID)
    mock.status = {"state": "unknown"}
    with pytest.raises(FixError, match="names no nonce or coin"):
        mock.transfers.retry(ID)
    assert not mock.submitted


def test_a_retry_names_the_conflict_key_and_expires_with_its_transfer(
    mock: Coordinator, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("quorate_client._transfers.client.now_ms", lambda: VECTORS["now_ms"])
    mock.status, mock.closing = {"state": "unknown"}, {"conflict_key": RETRY["retry"]["conflict_key"]}
    expires_ms = mock.transfers.retry(ID).intent.expires_ms
    assert (mock.submitted[0]["raw_tx"], mock.submitted[0]["expires_ms"]) == (RETRY["keyed_payload"], expires_ms)
    mock.closing = {"conflict_key": "a b"}
    with pytest.raises(StopError):
        mock.transfers.retry(ID)


@pytest.mark.parametrize("case", CLOSINGS["cases"], ids=lambda case: case["name"])
def test_closings_match_the_vectors(servers: Servers, case: dict[str, Any]) -> None:
    threshold = case["needed"] or len(case["identities"]) // 2 + 1
    mock = Coordinator(servers, pins=PINS.model_copy(update={"nodes": case["identities"], "threshold": threshold}))
    mock.status, mock.closing = VOID, {"commitments": case["commitments"]}
    status = mock.transfers.get(ID)
    assert (status.state, status.closing_verified) == (("void", True) if case["closed"] else ("unknown", False))


@pytest.mark.parametrize("closing", [{}, {"commitments": [7]}, MISSING, DENIED])
def test_no_call_reports_an_unproven_closing(
    servers: Servers, closing: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Client, "cancel", AsyncMock())
    mock = Coordinator(servers)
    for claim in ({}, {"state": "failed"}, {"state": "failed", "vouched_by": "observers"}):
        mock.status, mock.closing = {**VOID, **claim}, closing
        seen = [mock.transfers.send(ORDER), mock.transfers.get_by_key("payout-7"), *mock.transfers.list()]
        seen.append(mock.transfers.wait(ID, on_status=seen.append))
        for status in seen:
            assert (status.state, status.unknown_reason) == ("unknown", "closing_unverified")
            assert str(status.next_step).startswith("Do not refund")
        with pytest.raises(FixError, match="may still be paid"):
            mock.transfers.cancel(ID)


def test_without_pins_there_are_no_transfers(servers: Servers) -> None:
    cases: list[dict[str, Any]] = [
        {"cluster_id": "c-01", "pins": None},
        {"pins": None},
        {"pins": {}},
        {"cluster_id": "c-02"},
    ]
    for options in cases:
        with pytest.raises(FixError, match="quorate wallet pins", check=lambda error: error.code == "not_pinned"):
            Coordinator(servers, **options)


def test_a_wallet_that_is_newer_than_the_pins_pays_but_gives_no_address(servers: Servers) -> None:
    mock = Coordinator(servers, pins=PINS.model_copy(update={"wallets": {}}))
    mock.wallet = {"children": {"parent_path": [1], "first": 0, "last": 9}}
    assert mock.transfers.send(ORDER).id == ID
    for selector in ("hot", "hot/7"):
        with pytest.raises(FixError, match="quorate wallet pins"):
            mock.client.wallet(selector)
    with pytest.raises(FixError, match="quorate wallet pins"):
        mock.transfers.prepare(replace(ORDER, wallet="hot/to/7", recipient=None))


def test_a_default_lifetime_includes_the_initiators_longest_delay(mock: Coordinator) -> None:
    hour = 3_600_000
    own, other = ({"delay_ms": hours * hour, "initiators": [name]} for name, hours in (("svc.payout", 30), ("b", 99)))
    mock.wallet = {"delays": [{"delay_ms": 2 * hour}, own, other]}
    request = Order("hot", bytes.fromhex(ETHEREUM["cases"][0]["order"]["raw_tx"]), "payout-7")
    for prepared, hours in [
        (mock.transfers.prepare(ORDER), 24 + 30),
        (mock.client.prepare(request), 1 + 30),
        (mock.client.prepare(replace(request, lifetime=timedelta(hours=1))), 1),
    ]:
        assert prepared.intent.expires_ms - prepared.intent.created_ms == hours * hour


def test_a_closed_transfer_of_another_cluster_initiator_or_key_is_refused(servers: Servers) -> None:
    foreign = PINS.model_copy(update={"cluster_id": "c-02"})
    cases: list[tuple[dict[str, Any], str]] = [
        ({"pins": foreign}, "payout-7"),
        ({"initiator": "other"}, "payout-7"),
        ({}, "payout-8"),
    ]
    for options, key in cases:
        mock = Coordinator(servers, **options)
        mock.status, mock.closing = VOID, {"commitments": CLOSINGS["cases"][0]["commitments"]}
        with pytest.raises(StopError):
            mock.transfers.send(replace(ORDER, idempotency_key=key))
        with pytest.raises(StopError):
            mock.transfers.get_by_key(key)


def test_a_denied_call_has_an_unknown_outcome(servers: Servers) -> None:
    mock = Coordinator(servers)
    mock.status, mock.submission = MISSING, DENIED
    with pytest.raises(RetryError, match="may still be paid"):
        mock.transfers.send(ORDER)
    with pytest.raises(RetryError, match="may still be paid"):
        mock.transfers.submit(mock.transfers.prepare(ORDER))
    mock.status = DENIED
    with pytest.raises(RetryError, match="may still be paid"):
        mock.transfers.get(ID)


def test_invalid_pins_are_refused(tmp_path: Path) -> None:
    file, keys = tmp_path / "pins.json", PINS.nodes
    with pytest.raises(FixError, match="quorate wallet pins"):
        Pins.load(file)
    file.write_text(PINS.model_dump_json())
    assert Pins.load(file) == PINS

    changes: list[dict[str, Any]] = [
        {"nodes": nodes} for nodes in ([], ["00"], keys[0], [*keys, keys[0]], [*keys, keys[0].upper()])
    ]
    changes += [{"threshold": 1}, {"threshold": 4}, {"format": 2}, {"wallets": {"hot": {}}}]
    for change in changes:
        file.write_text(json.dumps({**PINS.model_dump(), **change}))
        with pytest.raises(FixError, match="quorate wallet pins"):
            Pins.load(file)


@pytest.mark.parametrize(
    ("field", "value"),
    [("amount", 25), ("recipient", None), ("memo", "é"), ("idempotency_key", 7)]
    + [("fee_cap", cap) for cap in ("", "0,002 ETH", "20 gwei")],
)
def test_bad_input_is_named_before_anything_is_submitted(mock: Coordinator, field: str, value: Any) -> None:
    with pytest.raises(FixError, match=f"^{field} "):
        mock.transfers.send(replace(ORDER, **{field: value}))
    assert not mock.submitted


def test_the_synchronous_client_has_every_method() -> None:
    for blocking, original in ((SyncClient, Client), (SyncTransfers, Transfers)):
        names = {name.replace("aclose", "close") for name in vars(original) if not name.startswith("_")}
        assert names == {name for name in vars(blocking) if not name.startswith("_")}
    assert "order" in inspect.signature(SyncTransfers.send).parameters


def test_callbacks_run_in_the_calling_thread_and_their_errors_name_the_transfer(mock: Coordinator) -> None:
    threads = []

    def fail(status: TransferStatus) -> None:
        threads.append((threading.current_thread(), mock.transfers.get(status.id).id))
        raise KeyError("mine")

    with pytest.raises(RetryError) as caught:
        mock.transfers.wait(ID, on_status=fail)
    assert (threads, caught.value.request) == ([(threading.current_thread(), ID)], ID)
    assert isinstance(caught.value.__cause__, KeyError)


def test_the_synchronous_client_works_inside_an_event_loop_and_after_a_fork(mock: Coordinator) -> None:
    async def ids() -> list[str]:
        return [status.id for status in mock.transfers.list()]

    assert asyncio.run(ids()) == [ID]
    child = multiprocessing.get_context("fork").Process(target=mock.transfers.get, args=(ID,), daemon=True)
    child.start()
    child.join(60)
    assert child.exitcode == 0
