"""Tests deposit addresses against vectors from third-party libraries."""

import json
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest
from conftest import Servers, pin_of
from quorate_client import DepositKey, FixError, LocalKey, Order, Pins, StopError, SyncClient, Wallet, schema
from quorate_client._selector import parse_selector
from quorate_client._wallet import plan, read_wallet, select_wallet

VECTORS = json.loads((Path(__file__).parents[3] / "tests/vectors/client/deposits.json").read_bytes())


def test_selectors_have_one_spelling() -> None:
    for text in VECTORS["selectors"]["valid"]:
        parse_selector(text)
    for text in VECTORS["selectors"]["invalid"]:
        with pytest.raises(FixError, match=r"^wallet "):
            parse_selector(text)


@pytest.mark.parametrize("case", VECTORS["cases"])
def test_addresses_are_derived_within_the_range_only(case: dict[str, Any]) -> None:
    wallet = read_wallet("deposits", schema.Wallet(**case["wallet"]))
    assert wallet.deposit_key
    for index, address in case["addresses"].items():
        assert wallet.deposit_key.address(int(index)) == address
        assert select_wallet(wallet, f"deposits/{index}").address == address
        assert select_wallet(wallet, f"deposits/to/{index}").address == wallet.address
    refused: list[Any] = [*case["outside"], -1, 7.5, True]
    for index in refused:
        with pytest.raises(FixError, match=r"^child "):
            wallet.deposit_key.address(index)


@pytest.mark.parametrize("case", VECTORS["cases"])
def test_a_deposit_key_is_taken_as_the_cli_prints_it(case: dict[str, Any]) -> None:
    key = read_wallet("deposits", schema.Wallet(**case["wallet"])).deposit_key
    assert key
    printed: dict[str, Any] = json.loads(json.dumps(asdict(key), default=bytes.hex))
    for index, address in case["addresses"].items():
        assert DepositKey(**printed).address(int(index)) == address

    printed["chain_code"] = "not hexadecimal"
    with pytest.raises(FixError, match=r"^deposit_key "):
        DepositKey(**printed)


@pytest.mark.parametrize("case", [case for case in VECTORS["cases"] if "sweep_from_7" in case])
def test_a_signature_verifies_under_the_sending_childs_key_only(case: dict[str, Any]) -> None:
    wallet = read_wallet("deposits", schema.Wallet(**case["wallet"]))
    raw, signature, signed = (bytes.fromhex(case["sweep_from_7"][key]) for key in ("raw_tx", "signature", "signed_tx"))
    assert plan(select_wallet(wallet, "deposits/7"), raw)([signature], signed) == signed
    for other in ("deposits", "deposits/8", "deposits/to/7"):
        with pytest.raises(ValueError, match="signature"):
            plan(select_wallet(wallet, other), raw)([signature], signed)


def test_an_address_beyond_the_watched_range_is_not_handed_out_but_can_sign(servers: Servers) -> None:
    case = next(case for case in VECTORS["cases"] if "sweep_from_7" in case)
    answer = dict(case["wallet"])
    url = servers.start(lambda _: (200, {}, json.dumps(answer).encode()))
    nodes, wallets = ["01" * 32, "02" * 32], {"deposits": pin_of(answer)}
    pins = Pins(format=1, cluster_id="c-01", threshold=2, nodes=nodes, wallets=wallets, watcher_keys=[])

    with SyncClient(url, initiator="backend", key=LocalKey("11" * 32), pins=pins) as client:
        assert client.wallet("deposits/7").address == case["addresses"]["7"]
        answer["last_watched_index"] = 6
        with pytest.raises(FixError, match=r"^child .*watch\.lookahead"):
            client.wallet("deposits/7")
        client.prepare(Order("deposits/7", bytes.fromhex(case["sweep_from_7"]["raw_tx"]), idempotency_key="sweep-7"))
        answer["last_watched_index"] = 7
        assert client.wallet("deposits/7").address == case["addresses"]["7"]


@pytest.mark.parametrize("case", VECTORS["cases"])
def test_a_pin_covers_the_key_the_chain_the_path_and_the_range(case: dict[str, Any]) -> None:
    given, key = case["wallet"], case["wallet"]["key"]
    field = "children" if "children" in given else "suffixed_children"
    children = given[field]

    def read(**changes: object) -> Wallet:
        return read_wallet("deposits", schema.Wallet(**{**given, **changes}), pin_of(given))

    assert select_wallet(read(), "deposits/7").address == case["addresses"]["7"]
    for changes in [
        {"chain": given["chain"] + "0"},
        {"key_id": "00" * 32},
        {"path": [*given["path"], 0]},
        # The pinned values are repeated where they are not used.
        {"path": [*given["path"], 0], "key": {**given, **key}},
        {"key": {**key, "chain_code": "00" * 32}},
        {field: {**children, "parent_path": [*children["parent_path"], 9]}},
        {field: {**children, "suffix": [*children.get("suffix", []), 0]}},
        {"children": children, "suffixed_children": {**children, "suffix": [9]}},
    ]:
        with pytest.raises(StopError, match=r"differs from its pin.*quorate wallet pins"):
            read(**changes)
    with pytest.raises(StopError, match="root key"):
        read(key={**key, "root_chain_code": "00" * 32})

    assert read(**{field: {**children, "first": 0, "last": 2**31 - 1}}).deposit_key == read().deposit_key
    with pytest.raises(FixError, match=r"^child "):
        select_wallet(read(**{field: {**children, "last": 6}}), "deposits/7")
    without_range = pin_of({**given, field: None})
    assert read_wallet("deposits", schema.Wallet(**given), without_range).deposit_key is None


@pytest.mark.parametrize("case", [case for case in VECTORS["cases"] if "suffixed_children" in case["wallet"]])
def test_the_coordinator_cannot_drop_a_pinned_suffix(case: dict[str, Any]) -> None:
    given, children = case["wallet"], case["wallet"]["suffixed_children"]
    pin = pin_of(given)
    assert pin.covers(7)
    dropped: list[dict[str, Any]] = [
        {"suffixed_children": {**children, "suffix": []}},
        {"suffixed_children": None, "children": {**children, "suffix": None}},
    ]
    for changes in dropped:
        with pytest.raises(StopError, match="differs from its pin in children"):
            read_wallet("deposits", schema.Wallet(**{**given, **changes}), pin)
