"""Tests against the vectors that the Rust client generated."""

import json
import subprocess
import sys
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from quorate_client import FixError, LocalKey, Order, Prepared, QuorateError, schema
from quorate_client._intent import sign_order
from quorate_client._key import Identity
from quorate_client._replacement import check_replacement
from quorate_client._statement import Call, Matter, sign_statement, sign_token
from quorate_client._verify import verify
from quorate_client._wallet import conflict_keys, read_wallet

pytestmark = pytest.mark.anyio


def load(name: str) -> tuple[Identity, int, list[dict[str, Any]]]:
    file = json.loads((Path(__file__).parents[3] / f"tests/vectors/client/{name}.json").read_bytes())
    assert file["cases"]
    return Identity(file["cluster_id"], file["initiator"], LocalKey(file["seed"])), file["now_ms"], file["cases"]


def verdict_on(request: str, answer: schema.Request, wallet: schema.Wallet) -> str:
    try:
        released = verify(request, answer, read_wallet(wallet.id, wallet))
    except QuorateError as error:
        assert not error.status or not (error.status.signatures or error.status.signed_tx)
        return f"{type(error).__name__.removesuffix('Error').lower()}:{error.code}"
    assert released.signed_tx.hex() == answer.signed_tx
    assert [signature.hex() for signature in released.signatures] == answer.signatures
    return "released"


@pytest.mark.parametrize("file", ["intents", "solana", "ethereum", "segwit", "taproot"])
async def test_orders_and_answers(file: str) -> None:
    who, now_ms, cases = load(file)
    for case in cases:
        given, wallet = case["order"], read_wallet(case["wallet"]["id"], schema.Wallet(**case["wallet"]))
        raw_tx = wallet.text_message(case["text"]) if "text" in case else bytes.fromhex(given["raw_tx"])
        lifetime = timedelta(milliseconds=given["lifetime_ms"])
        order = Order(wallet.id, raw_tx, given["idempotency_key"], given["note"], lifetime)
        if "refused" in case:
            with pytest.raises(FixError, match=f"^{case['refused']} "):
                await sign_order(order, wallet, who, now_ms)
            continue
        kept, signed = bytes(await sign_order(order, wallet, who, now_ms)), case["signed"]
        assert (kept.hex(), Prepared(kept).id) == (signed["intent"] + signed["signature"], signed["id"]), case["name"]
        for variant in case.get("variants", []):
            answer = schema.Request(**case["answer"] | variant["answer"])
            shown = schema.Wallet(**case["wallet"] | variant["wallet"])
            assert verdict_on(signed["id"], answer, shown) == variant["verdict"], (case["name"], variant["name"])


def test_typed_data_leaves_the_recursion_limit_alone() -> None:
    [raw_tx] = [case["order"]["raw_tx"] for case in load("ethereum")[2] if case["name"] == "EIP-712"]
    program = f"""
import sys
before = sys.getrecursionlimit()
from quorate_client._chains.ethereum import _typed_data
_typed_data({bytes.fromhex(raw_tx)!r})
assert sys.getrecursionlimit() == before
"""
    subprocess.run([sys.executable, "-c", program], check=True)


async def test_statements() -> None:
    who, _, cases = load("statements")
    for case in cases:
        speaker, nonce = replace(who, credential=case["credential"]), bytes.fromhex(case["nonce"])
        signed = await sign_statement(Matter(**case["matter"]), speaker, case["issued_ms"], nonce)
        assert signed.hex() == case["signed"]


async def test_tokens() -> None:
    who, _, cases = load("tokens")
    for case in cases:
        call = Call(case["method"], case["target"], case["body"].encode())
        assert await sign_token(call, who, case["expires_ms"]) == case["token"]


def test_the_error_of_a_failed_request_has_the_nodes_warning() -> None:
    case = load("solana")[2][0]
    failure = {"code": "conflict", "message": "no", "reasons": ["paid"], "hint": "look", "culprits": []}
    failed = schema.Request(**case["answer"] | {"state": "failed", "failure": failure})
    with pytest.raises(FixError, match="no; paid; look; this is no proof"):
        verify(failed.id, failed, read_wallet(case["wallet"]["id"], schema.Wallet(**case["wallet"])))


@pytest.mark.parametrize("file", ["solana", "ethereum", "segwit", "taproot"])
def test_replacements_are_those_of_the_rust_client(file: str) -> None:
    for case in load(file)[2]:
        if "refused" in case:
            continue
        wallet = read_wallet(case["wallet"]["id"], schema.Wallet(**case["wallet"]))
        assert conflict_keys(wallet, bytes.fromhex(case["order"]["raw_tx"])) == case["conflict_keys"], case["name"]
        signed = Prepared(bytes.fromhex(case["signed"]["intent"] + case["signed"]["signature"]))
        for field in ("wallet", "key_id", "chain"):
            with pytest.raises(FixError, match="another wallet, key or chain"):
                check_replacement(signed.id, signed.intent.model_copy(update={field: "00"}), signed.intent, wallet)
