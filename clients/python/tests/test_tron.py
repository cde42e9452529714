"""Tests against the transactions that tronweb built and signed."""

import json
from pathlib import Path

import pytest
from quorate_client._chains import WalletKey, tron

FILE = json.loads((Path(__file__).parents[3] / "tests/vectors/tron/transactions.json").read_bytes())
KEY = WalletKey("tron:nile", "ecdsa", bytes.fromhex(FILE["public_key"]), b"")


def assemble(raw: bytes, signature: bytes) -> str:
    return tron.plan(KEY, raw)([signature], b"").hex()


def test_addresses_and_signed_transactions_equal_those_of_tronweb() -> None:
    assert tron.address(KEY) == FILE["address"]
    for vector in FILE["accepted"].values():
        raw = bytes.fromhex(vector["raw"])
        assert assemble(raw, bytes.fromhex(vector["signature"])) == vector["signed"]
        assert tron.conflict_keys(raw) == []
    signed = bytes.fromhex(FILE["message"]["signed"])
    raw = tron.message(FILE["message"]["text"].encode())
    assert assemble(raw, signed[:64] + bytes([signed[64] - 27])) == signed.hex()


def test_wrong_signatures_other_senders_and_digests_are_refused() -> None:
    raw, good = (bytes.fromhex(FILE["accepted"]["trx"][name]) for name in ("raw", "signature"))
    other = bytes.fromhex(FILE["accepted"]["memo"]["signature"])
    for signature in (good[:64], good[:64] + bytes([good[64] ^ 1]), other):
        with pytest.raises(ValueError, match="signature"):
            assemble(raw, signature)
    with pytest.raises(ValueError, match="owner_address"):
        tron.plan(KEY, bytes.fromhex(FILE["refused"]["other_owner"]))
    with pytest.raises(ValueError, match="protobuf"):
        tron.plan(KEY, b"\x5a" * 32)
