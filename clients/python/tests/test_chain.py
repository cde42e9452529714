"""Transfers and the web3.py middleware, against `quorate demo --chain` with the connection file QUORATE_DEMO."""

import asyncio
import json
import os
import secrets
import tomllib
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from eth_account import Account
from eth_account.messages import encode_defunct
from quorate_client import AskError, Client, FixError, LocalKey, Pins, SyncClient, TransferOrder
from quorate_client.web3 import quorate_middleware
from web3 import AsyncWeb3, Web3
from web3.types import RPCEndpoint

DEMO = tomllib.loads(Path(os.environ.get("QUORATE_DEMO", os.devnull)).read_text())
if "rpc_url" not in DEMO:
    pytest.skip("QUORATE_DEMO is not a demo with a chain", allow_module_level=True)
pytestmark = pytest.mark.anyio

HOT, PAYEE = DEMO["ethereum_wallet"], DEMO["ethereum_to"]
KEY = LocalKey(Path(DEMO["initiator_key"]).read_text())
IDENTITY = {"pins": Pins.load(DEMO["pins"]), "initiator": DEMO["initiator"], "key": KEY}
CLIENT = SyncClient(DEMO["http"], **IDENTITY)


def order(amount: str, recipient: str = PAYEE) -> TransferOrder:
    return TransferOrder(HOT, amount, recipient, idempotency_key=f'a "b" & {secrets.token_hex(8)}')


def connect(wallet: str, patience: float = 60) -> Web3:
    w3 = Web3(Web3.HTTPProvider(DEMO["rpc_url"]))
    w3.middleware_onion.inject(quorate_middleware(CLIENT, wallet, patience=patience), layer=0)
    return w3


def funded_payment() -> tuple[str, Any]:
    """Funds a new deposit address, whose nonces no other test or relayer uses."""
    wallet = CLIENT.wallet(DEMO["deposit_wallet"])
    assert wallet.deposit_key
    # It is beyond the watched range, which must not prevent signing.
    index = 50_000 + secrets.randbelow(50_000)
    sender = wallet.deposit_key.address(index)
    Web3.HTTPProvider(DEMO["rpc_url"]).make_request(RPCEndpoint("anvil_setBalance"), [sender, hex(10**18)])
    payment = {"from": sender, "to": CLIENT.wallet(HOT).address, "value": 1 + secrets.randbits(40)}
    return f"{wallet.id}/{index}", payment


async def test_concurrent_and_repeated_calls_make_one_transfer() -> None:
    payment = replace(order("0.001 ETH"), fee_cap="0.005 ETH")
    async with Client(DEMO["http"], **IDENTITY) as client:
        transfers = client.transfers
        sent = await asyncio.gather(*(transfers.send(payment, until="included") for _ in range(3)))
        paid = await transfers.get_by_key(payment.idempotency_key)
        assert ({status.id for status in sent}, paid.vouched_by, paid.payment.amount) == ({paid.id}, "relayer", 10**15)
        assert [status.id async for status in transfers.list(transaction_hash=paid.transaction_hash or "")] == [paid.id]
        assert any(balance.asset == "native" for balance in await transfers.balances(HOT))
        with pytest.raises(FixError, match=f"{paid.id} has this idempotency key"):
            await transfers.send(replace(payment, amount="0.002 ETH"))
        with pytest.raises(FixError, match="is a transfer"):
            await client.wait(paid.id)


def test_a_waiting_transfer_can_be_cancelled_and_a_denied_one_is_void() -> None:
    waiting = CLIENT.transfers.send(order("1.5 ETH"), until="signed", patience=0.1)
    assert (waiting.state, CLIENT.transfers.cancel(waiting.id).state) == ("waiting", "void")
    denied = CLIENT.transfers.send(order("1 USDC", "0x" + secrets.token_hex(20)), until="final")
    assert denied.state == "void" and denied.reasons


def test_web3_pays_with_each_transaction_type() -> None:
    wallet, payment = funded_payment()
    w3 = connect(wallet)
    legacy = {"gasPrice": 2 * w3.eth.gas_price}
    for kind, fields in enumerate([legacy, {**legacy, "accessList": []}, {}]):
        receipt = w3.eth.wait_for_transaction_receipt(w3.eth.send_transaction(payment | fields))
        assert (receipt["status"], receipt["from"], receipt["type"]) == (1, payment["from"], kind)
    assert Account.recover_transaction(w3.eth.sign_transaction(payment)["raw"]) == payment["from"]
    with pytest.raises(FixError, match="unsupported fields: maxFeePerBlobGas"):
        w3.eth.send_transaction(payment | {"maxFeePerBlobGas": 1})


async def test_async_web3_pays() -> None:
    wallet, payment = funded_payment()
    async with Client(DEMO["http"], **IDENTITY) as client:
        w3 = AsyncWeb3(AsyncWeb3.AsyncHTTPProvider(DEMO["rpc_url"]))
        w3.middleware_onion.inject(quorate_middleware(client, wallet), layer=0)
        receipt = await w3.eth.wait_for_transaction_receipt(await w3.eth.send_transaction(payment))
        await w3.provider.disconnect()
    assert (receipt["status"], receipt["from"]) == (1, payment["from"])


def test_web3_signs_messages_and_passes_other_accounts_on() -> None:
    w3, text = connect(HOT), f"Prüfung {secrets.token_hex(8)}"
    hot = Web3.to_checksum_address(CLIENT.wallet(HOT).address)
    for address in (hot, w3.eth.accounts[0]):
        assert Account.recover_message(encode_defunct(text=text), signature=w3.eth.sign(address, text=text)) == address
    types = {"EIP712Domain": [{"name": "chainId", "type": "uint256"}], "Order": [{"name": "id", "type": "uint8"}]}
    typed = {"types": types, "primaryType": "Order", "domain": {"chainId": 31337}, "message": {"id": 7}}
    # The demo has no rule for typed data.
    with pytest.raises(FixError, match="denied") as caught:
        w3.eth.sign_typed_data(hot, typed)
    assert caught.value.status and json.loads(bytes.fromhex(caught.value.status.intent.raw_tx)) == typed


def test_a_repeated_call_joins_its_request_unless_that_has_ended_unsigned() -> None:
    w3 = connect(HOT, patience=0)
    fees = {"gas": 21_000, "gasPrice": 10**9, "nonce": 2**31 + secrets.randbits(31)}
    payment: Any = {"from": CLIENT.wallet(HOT).address, "to": PAYEE, "value": 15 * 10**17, **fees}

    def request() -> str:
        with pytest.raises(AskError) as caught:
            w3.eth.send_transaction(payment)
        return caught.value.request or ""

    first = request()
    assert request() == first
    CLIENT.cancel(first)
    assert CLIENT.cancel(request()).id != first
