"""Tests deposit addresses against vectors from third-party libraries."""

import json
from pathlib import Path
from typing import Any

import pytest
from quorate_client import FixError, Pin, StopError, schema
from quorate_client._selector import parse_selector
from quorate_client._wallet import plan, read_wallet, select_wallet

VECTORS = json.loads((Path(__file__).parents[3] / "vectors/client/deposits.json").read_bytes())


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


@pytest.mark.parametrize("case", [case for case in VECTORS["cases"] if "sweep_from_7" in case])
def test_a_signature_verifies_under_the_sending_childs_key_only(case: dict[str, Any]) -> None:
    wallet = read_wallet("deposits", schema.Wallet(**case["wallet"]))
    raw, signature, signed = (bytes.fromhex(case["sweep_from_7"][key]) for key in ("raw_tx", "signature", "signed_tx"))
    assert plan(select_wallet(wallet, "deposits/7"), raw)([signature], signed) == signed
    for other in ("deposits", "deposits/8", "deposits/to/7"):
        with pytest.raises(ValueError, match="signature"):
            plan(select_wallet(wallet, other), raw)([signature], signed)


@pytest.mark.parametrize("case", VECTORS["cases"])
def test_deposit_addresses_need_a_full_pin_and_the_root_of_the_pinned_key(case: dict[str, Any]) -> None:
    given, key = case["wallet"], case["wallet"]["key"]
    pin = Pin(given["address"], key["public_key"], key["chain_code"])
    assert select_wallet(read_wallet("deposits", schema.Wallet(**given), pin), "deposits/7").pinned
    with pytest.raises(FixError, match=r"^pins "):
        select_wallet(read_wallet("deposits", schema.Wallet(**given), pin.address), "deposits/7")
    assert read_wallet("deposits", schema.Wallet(**given), pin).deposit_key
    assert read_wallet("deposits", schema.Wallet(**given), pin.address).deposit_key is None
    other_root = schema.Wallet(**{**given, "key": {**key, "root_chain_code": "00" * 32}})
    with pytest.raises(StopError, match="root key"):
        read_wallet("deposits", other_root, pin)
