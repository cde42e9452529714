"""Tests against the demo whose connection file is QUORATE_DEMO, through a proxy that drops and alters responses."""

import asyncio
import os
import secrets
import tomllib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler
from itertools import cycle
from pathlib import Path

import pytest
import rlp
from conftest import Reply, Servers
from embit.psbt import PSBT
from embit.script import address_to_scriptpubkey
from embit.transaction import Transaction, TransactionInput, TransactionOutput
from eth_account import Account
from quorate_client import AskError, Client, FixError, LocalKey, Order, Pins, Prepared, RetryError, StopError
from solders.hash import Hash
from solders.message import Message
from solders.pubkey import Pubkey
from solders.system_program import transfer
from solders.transaction import VersionedTransaction

if "QUORATE_DEMO" not in os.environ:
    pytest.skip("QUORATE_DEMO is not set", allow_module_level=True)
pytestmark = pytest.mark.anyio

DEMO = tomllib.loads(Path(os.environ["QUORATE_DEMO"]).read_text())
URL, KEY = DEMO["http"], LocalKey(Path(DEMO["initiator_key"]).read_text())
PINS = Pins.load(DEMO["pins"])
connect = partial(Client, pins=PINS, initiator=DEMO["initiator"], key=KEY)


def through(servers: Servers, meddle: Callable[[bytes, bytes, str], bytes | int | None]) -> Client:
    """Every call reaches the cluster. `meddle` maps response, body and target to a response, status or nothing."""

    def forward(call: BaseHTTPRequestHandler) -> Reply:
        body = call.rfile.read(int(call.headers.get("content-length", 0)))
        headers = {"authorization": call.headers["authorization"], "content-type": "application/json"}
        with closing(HTTPConnection(URL.removeprefix("http://"))) as cluster:
            cluster.request(call.command, call.path, body or None, headers)
            answer = cluster.getresponse()
            passed = meddle(answer.read(), body, call.path)
        if isinstance(passed, int):
            return passed, {}, b""
        return (answer.status, {}, passed) if passed else None

    return connect(servers.start(forward))


def order_of(wallet: str, raw_tx: bytes) -> Order:
    return Order(wallet, raw_tx, f'a "b" & {secrets.token_hex(8)}', "Pru\u0308fung 房租")


def payment(wei: int = 10**14, to: str = DEMO["ethereum_to"], nonce: int | None = None, gwei: int = 1) -> Order:
    """Above 1 ETH the payment needs approvals."""
    nonce = secrets.randbits(32) if nonce is None else nonce
    fields = [31337, nonce, 10**9, gwei * 10**9, 21_000, bytes.fromhex(to[2:]), wei, b"", []]
    return order_of(DEMO["ethereum_wallet"], b"\x02" + rlp.encode(fields))


async def test_lost_responses_cause_the_same_bytes_to_be_resent(servers: Servers) -> None:
    sent = []

    def lose_two(answer: bytes, body: bytes, _: str) -> bytes | None:
        if body:
            sent.append(body)
        return None if len(sent) in (1, 2) else answer

    async with through(servers, lose_two) as client:
        released = await client.sign(payment())
    assert sent == [sent[0]] * 3
    assert released.wallet and Account.recover_transaction(released.signed_tx) == released.wallet.address


async def test_a_caller_that_restarts_without_a_response_gets_the_same_payment(servers: Servers) -> None:
    order = payment()
    async with through(servers, lambda answer, body, _: None if body else answer) as deaf:
        prepared = await deaf.prepare(order)
        with pytest.raises(RetryError, check=lambda error: error.request == prepared.id):
            await deaf.submit(prepared)
    async with connect(URL) as client:
        released = await client.sign(order)
        assert released.status.id == prepared.id
        status = await client.submit(Prepared(bytes(prepared)))
        assert (await client.wait(status.id)).signed_tx == released.signed_tx
        with pytest.raises(FixError, check=lambda error: (error.code, error.request) == ("conflict", prepared.id)):
            await client.sign(replace(order, raw_tx=payment().raw_tx))


async def test_a_refusal_after_a_lost_response_leaves_the_outcome_unknown(servers: Servers) -> None:
    fates = cycle([None, 401])
    async with through(servers, lambda answer, body, _: next(fates) if body else answer) as client:
        prepared = await client.prepare(payment())
        with pytest.raises(RetryError, check=lambda error: error.request == prepared.id):
            await client.submit(prepared)
        await client.wait(prepared.id)
        with pytest.raises(RetryError, check=lambda error: error.code == "outcome_unknown"):
            await client.sign(payment())


@pytest.mark.parametrize("refused", ["/requests/", "/wallets/"])
async def test_a_refusal_while_waiting_leaves_the_outcome_unknown(servers: Servers, refused: str) -> None:
    async with connect(URL) as client:
        request = (await client.sign(payment())).status.id
    async with through(servers, lambda answer, _, target: 404 if refused in target else answer) as hindered:
        with pytest.raises(RetryError, check=lambda error: (error.code, error.request) == ("outcome_unknown", request)):
            await hindered.wait(request)


@pytest.mark.parametrize(("status", "kind"), [(404, FixError), (503, RetryError)])
async def test_a_used_key_warns_about_its_request(servers: Servers, status: int, kind: type[Exception]) -> None:
    order = payment()
    async with connect(URL) as client:
        request = (await client.sign(order)).status.id
        with pytest.raises(FixError, match=r"may have been paid, whatever its state$"):
            await client.submit(await client.prepare(replace(order, note="again")))
    async with through(servers, lambda answer, _, target: status if request in target else answer) as hindered:
        with pytest.raises(kind, match=f"^request {request} .*may have been paid"):
            await hindered.sign(replace(order, note="again"))


def with_changed_pin(wallet: str, **changes: str) -> Pins:
    return PINS.model_copy(update={"wallets": {wallet: PINS.wallets[wallet].model_copy(update=changes)}})


async def test_a_wallet_must_equal_its_pin() -> None:
    name = DEMO["bitcoin_wallet"]
    key = PINS.wallets[name].public_key
    negated = f"{int(key[:2], 16) ^ 1:02x}{key[2:]}"
    for other in [{"chain_code": "0" * 64}, {"public_key": negated}, {"address": DEMO["bitcoin_to"]}]:
        async with connect(URL, pins=with_changed_pin(name, **other)) as client:
            with pytest.raises(StopError, match="differs from its pin"):
                await client.wallet(name)


async def test_a_wallet_without_a_pin_signs_and_has_no_address() -> None:
    for pins in (None, PINS.model_copy(update={"wallets": {}})):
        async with connect(URL, pins=pins, cluster_id=DEMO["cluster_id"]) as client:
            assert (await client.sign(payment())).wallet is None
            with pytest.raises(FixError, match="quorate wallet pins", check=lambda error: error.code == "not_pinned"):
                await client.wallet(DEMO["ethereum_wallet"])


async def test_waiting_and_cancelling_survive_a_lost_response(servers: Servers) -> None:
    to_lose = {"/cancel", "wait_ms=25000&revision="}

    def lose_once(answer: bytes, _: bytes, target: str) -> bytes | None:
        lost = {part for part in to_lose.copy() if part in target}
        to_lose.difference_update(lost)
        return None if lost else answer

    async with through(servers, lose_once) as client:
        request = (await client.submit(await client.prepare(payment(15 * 10**17)))).id
        with pytest.raises(AskError, match=request):
            await client.wait(request, patience=0.05)
        heard = asyncio.Event()
        waiting = asyncio.create_task(client.wait(request, on_status=lambda _: heard.set()))
        waiting.add_done_callback(lambda _: heard.set())
        await heard.wait()
        assert (await client.cancel(request)).state == "cancelled"
        with pytest.raises(FixError, match="is cancelled"):
            await waiting
    assert not to_lose


async def test_a_late_blockhash_is_supplied_even_if_its_source_fails_once() -> None:
    blockhash, failures = Hash(secrets.token_bytes(32)), [OSError("away")]

    async def recent() -> str:
        if failures:
            raise failures.pop()
        return str(blockhash)

    async with connect(URL) as client:
        wallet = await client.wallet(DEMO["solana_wallet"])
        payer, to = Pubkey(wallet.public_key), Pubkey.from_string(DEMO["solana_to"])
        paid = transfer({"from_pubkey": payer, "to_pubkey": to, "lamports": 2_000_000 + secrets.randbits(20)})
        released = await client.sign(order_of(wallet.id, bytes(Message([paid], payer))), recent_blockhash=recent)
    signed = VersionedTransaction.from_bytes(released.signed_tx)
    assert (signed.message.recent_blockhash, signed.verify_with_results()) == (blockhash, [True])


async def test_a_psbt_is_signed_only_under_the_pinned_key() -> None:
    async with connect(URL) as client:
        wallet = await client.wallet(DEMO["bitcoin_wallet"])
    paid = TransactionOutput(10_000, address_to_scriptpubkey(DEMO["bitcoin_to"]))
    psbt = PSBT(Transaction(vin=[TransactionInput(secrets.token_bytes(32), 0)], vout=[paid]))
    psbt.inputs[0].witness_utxo = TransactionOutput(11_000, address_to_scriptpubkey(wallet.address))
    order = order_of(wallet.id, psbt.serialize())
    async with connect(URL, pins=with_changed_pin(wallet.id, address=DEMO["bitcoin_to"])) as client:
        with pytest.raises(StopError, match="differs from its pin"):
            await client.sign(order)
    async with connect(URL) as client:
        released = await client.sign(order)
    assert Transaction.parse(released.signed_tx).txid() == psbt.tx.txid()
    assert released.wallet == wallet


async def test_a_changed_transaction_does_not_reach_the_caller(servers: Servers) -> None:
    async with through(servers, lambda answer, *_: answer.replace(b'"signed_tx":"02', b'"signed_tx":"01')) as client:
        with pytest.raises(StopError, match="another one"):
            await client.sign(payment())


async def test_refusals_say_what_to_do_and_explain_has_no_side_effects() -> None:
    async with connect(URL) as client, connect(URL, key=LocalKey(secrets.token_bytes(32))) as stranger:
        explained = await client.explain(await client.prepare(payment()))
        for code, call in [
            ("denied", client.sign(payment(to="0x" + "19" * 20))),
            ("malformed", client.sign(replace(payment(), note="\u05d0"))),
            ("unknown", client.status(explained.id)),
            ("not_authorised", stranger.status(explained.id)),
        ]:
            with pytest.raises(FixError) as raised:
                await call
            assert raised.value.code == code


async def test_a_list_is_read_page_by_page_without_signatures() -> None:
    async with connect(URL) as client:
        made = [(await client.sign(payment())).status for _ in range(3)]
        found = [status async for status in client.requests(state="released", from_ms=made[0].created_ms, limit=2)]
    ids = [status.id for status in reversed(made)]
    assert [status.id for status in found if status.id in ids] == ids
    assert not any(status.signatures or status.signed_tx for status in found)


async def test_a_fee_bump_must_be_a_replacement_and_a_denied_one_names_the_signed_version() -> None:
    nonce = secrets.randbits(32)
    async with connect(URL) as client:
        first = (await client.sign(payment(nonce=nonce))).status.id
        beside = await client.prepare(payment(nonce=nonce + 1, gwei=2))
        with pytest.raises(FixError, match="both could be confirmed", check=lambda error: error.code == "conflict"):
            await client.replace(first, beside)
        with pytest.raises(FixError, match="no proof", check=lambda error: error.code == "unknown"):
            await client.status(beside.id)

        with pytest.raises(FixError, match=f"is denied.*{first}.*no proof") as denied:
            await client.replace(first, payment(nonce=nonce, gwei=900_000))
        assert denied.value.status and denied.value.status.replaces == first

        order = payment(nonce=nonce, gwei=2)
        bump = await client.replace(first, order)
        assert bump.status.replaces == first
        assert (await client.replace(first, order)).status.id == bump.status.id


def test_one_client_signs_in_several_event_loops_and_threads() -> None:
    client = connect(URL)

    def pay(order: Order) -> str:
        return asyncio.run(client.sign(order)).status.state

    assert [pay(payment()), pay(payment())] == ["released"] * 2
    with ThreadPoolExecutor(2) as threads:
        assert list(threads.map(pay, [payment() for _ in range(4)])) == ["released"] * 4


async def test_a_failing_callback_does_not_lose_the_request() -> None:
    def fail(_: object) -> None:
        raise RuntimeError("a bug")

    async with connect(URL) as client:
        with pytest.raises(RetryError, match="on_status failed: a bug") as raised:
            await client.sign(payment(), on_status=fail)
        assert raised.value.request
        await client.wait(raised.value.request)
