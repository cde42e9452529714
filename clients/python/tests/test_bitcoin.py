"""Anchors and unsupported inputs, against PSBTs and signatures that embit made."""

import json
from pathlib import Path

import pytest
from quorate_client._chains import WalletKey, bitcoin

FILE = json.loads((Path(__file__).parents[3] / "tests/vectors/client/psbt_inputs.json").read_bytes())


def key(scheme: str, chain: str = "bitcoin:regtest") -> WalletKey:
    public_key, chain_code = bytes.fromhex(FILE["public_key"]), bytes.fromhex(FILE["chain_code"])
    return WalletKey(chain=chain, scheme=scheme, public_key=public_key, chain_code=chain_code)


def test_an_anchor_is_spent_without_a_signature() -> None:
    for case in FILE["anchors"]:
        raw, signature = bytes.fromhex(case["psbt"]), bytes.fromhex(case["signature"])
        assemble = bitcoin.plan(key(case["scheme"]), raw)
        assert assemble([signature], b"").hex() == case["signed_tx"]
        with pytest.raises(ValueError, match="takes 1 signatures"):
            assemble([signature, signature], b"")
        assert bitcoin.conflict_keys(raw) == [case["conflict_key"]]


def test_unsupported_inputs_are_named() -> None:
    for case in FILE["refused"]:
        with pytest.raises(ValueError, match=case["name"]):
            bitcoin.plan(key("ecdsa"), bytes.fromhex(case["psbt"]))


def test_a_large_psbt_is_told_how_many_inputs_fit() -> None:
    raw = bytes.fromhex(FILE["anchors"][0]["psbt"])
    assert "about 1 of its 2 inputs" in bitcoin.split_advice(raw, len(raw) - 1)
    assert not bitcoin.split_advice(raw[1:], 1)


def test_testnet4_has_the_addresses_of_testnet() -> None:
    assert bitcoin.address(key("ecdsa", "bitcoin:testnet4")) == bitcoin.address(key("ecdsa", "bitcoin:testnet"))
