"""Sends, awaits, lists, cancels and retries transfers."""

import asyncio
import builtins
import math
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import timedelta
from typing import TYPE_CHECKING, Literal, TypedDict, Unpack

from .. import schema
from .._calls import MAX_POLL, deadline_of, notify, paginate, remaining, submit
from .._codec import identifier, matches, now_ms, request_id
from .._errors import (
    NOT_PROOF,
    AskError,
    FixError,
    QuorateError,
    RetryError,
    decoding,
    ensure,
    key_taken,
    malformed,
    outcome_unknown,
    wrong_answer,
)
from .._http import Http, get, pause, post
from .._intent import Order, Prepared, check_idempotency_key, sign_intent
from .._key import Identity
from .._pins import Pins
from .._statement import Call
from .._wallets import Wallets
from .closing import Quorum, is_closed
from .order import TransferOrder, check_order, is_same_address, read_conversion, recipient_of
from .payload import TransferIntent, encode_retry
from .status import PROGRESS, TransferStatus, has_reached, read_transfer, unverified

if TYPE_CHECKING:
    from .._client import Client

USUAL_LIFETIME = timedelta(days=1)
# The fields of an intent that identify a transfer, together with its payment.
IDENTITY = ("cluster_id", "wallet", "chain", "initiator", "idempotency_key")


class TransferWaiting(TypedDict, total=False):
    """Options for waiting on a transfer.

    Attributes:
        until: The state to wait for; later ones count too. The wait also ends at `void`, `failed` and `unknown`.
        patience: Seconds; 120 by default. At the timeout the current status is returned, and the transfer continues.
        on_status: Called on each change. If it raises, the wait ends with a `RetryError` caused by that exception.
    """

    until: Literal["approved", "signed", "sent", "included", "final"]
    patience: float
    on_status: Callable[[TransferStatus], object]


class TransferFilter(TypedDict, total=False):
    """The parameters of `GET /v1/transfers`. `limit` is the size of a page."""

    state: schema.TransferState
    wallet: str
    transaction_hash: str
    limit: int


class Transfers:
    """The transfer calls of a `Client`. A denied transfer is not an error: its state is `void`."""

    def __init__(self, client: "Client", http: Http, who: Identity, wallets: Wallets, pins: Pins) -> None:
        self._client = client
        self._http = http
        self._who = who
        self._wallets = wallets
        self._nodes = Quorum(frozenset(map(bytes.fromhex, pins.nodes)), pins.threshold)

    async def send(self, order: TransferOrder, **waiting: Unpack[TransferWaiting]) -> TransferStatus:
        """Prepares and submits a transfer, and with `until` waits for it.

        The same payment under the same idempotency key is the same transfer, also after a restart; another payment
        under that key is a `conflict`.
        """
        deadline = _deadline(waiting)
        check_order(order)
        with self._distrusting_denial():
            try:
                status = await self._submit(await self.prepare(order))
            except (AskError, FixError) as refusal:
                if refusal.code == "conflict":
                    raise
                status = await self._find_after_refusal(order, refusal)
        return await self._follow(status.id, status, deadline, waiting) if "until" in waiting else status

    async def prepare(self, order: TransferOrder) -> Prepared:
        """Converts the amount under the active policy, and signs the transfer."""
        check_order(order)
        # A derived recipient is an address to fund, so it needs a pin.
        find = self._wallets.pinned if order.recipient is None else self._wallets.for_signing
        wallet = await find(order.wallet)
        draft = schema.TransferDraft(
            wallet=order.wallet, amount=order.amount, recipient=recipient_of(order, wallet), fee_cap=order.fee_cap
        )
        answer = await self._http.call(schema.PreparedTransfer, post("/v1/transfers/prepare", draft))
        payload = read_conversion(order, wallet, answer).encode()
        lifetime = order.lifetime
        if lifetime is None:
            lifetime = await self._wallets.default_lifetime(order.wallet, USUAL_LIFETIME)
        request = Order(order.wallet, payload, order.idempotency_key, order.note, lifetime)
        return await sign_intent(request, wallet.chain, wallet.key_id, self._who, now_ms())

    async def submit(self, prepared: Prepared) -> TransferStatus:
        """Submits a signed transfer. Returns the earlier transfer if it has the same idempotency key and payment."""
        with self._distrusting_denial(prepared.id):
            return await self._submit(prepared)

    async def _submit(self, prepared: Prepared) -> TransferStatus:
        with decoding(lambda why: malformed("signed_intent", f"is not a transfer: {why}")):
            payment = TransferIntent.decode(bytes.fromhex(prepared.intent.raw_tx))
        answer = await submit(self._http, schema.TransferStatus, "/v1/transfers", prepared)
        status = await self._verify(answer.id, answer)
        found = replace(status.payment, stated_amount=payment.stated_amount, fee_cap=payment.fee_cap)
        if found != payment or any(getattr(status.intent, it) != getattr(prepared.intent, it) for it in IDENTITY):
            raise wrong_answer(f"transfer {status.id} is another payment than the submitted {prepared.id}")
        return status

    async def get(self, transfer: str) -> TransferStatus:
        return await self._verify(transfer, await self._read(get(_path(transfer)), transfer))

    async def get_by_key(self, idempotency_key: str) -> TransferStatus:
        """Returns this initiator's transfer with the idempotency key."""
        initiator, key = self._who.initiator, check_idempotency_key(idempotency_key)
        answer = await self._read(get("/v1/transfers/lookup", initiator=initiator, idempotency_key=key))
        status = await self._verify(answer.id, answer)
        if (status.initiator, status.idempotency_key) != (initiator, key):
            raise wrong_answer(f"transfer {status.id} has another initiator or idempotency key")
        return status

    async def wait(self, transfer: str, **waiting: Unpack[TransferWaiting]) -> TransferStatus:
        """Waits for a transfer, by default until it is `final`. Check the `state` of the result."""
        return await self._follow(request_id(transfer), None, _deadline(waiting), waiting)

    async def list(self, **query: Unpack[TransferFilter]) -> AsyncIterator[TransferStatus]:
        """Lists transfers, newest first. Pages are fetched on demand."""
        async for page in paginate(self._http, schema.TransferPage, "/v1/transfers", query):
            for answer in page.items:
                yield await self._verify(answer.id, answer)

    async def cancel(self, transfer: str) -> TransferStatus:
        """Stops one of this initiator's transfers, and succeeds if it is then `void` or `failed`.

        After a `conflict` the coordinator has nothing more signed, but a signed transaction can still be confirmed.
        """
        await self.get(transfer)
        with self._distrusting_denial(transfer):
            await self._client.cancel(transfer)
        status = await self.get(transfer)
        if not status.closing_verified:
            message = f"transfer {transfer} is not closed and may still be paid; follow its state"
            raise FixError("conflict", message, request=transfer)
        return status

    async def retry(self, transfer: str, note: str = "") -> TransferStatus:
        """Asks the approvers to allow a new round for an `unknown` transfer, which may already be paid.

        They approve the request `retry_id` of the result.
        """
        status = await self.get(transfer)
        if status.retry_id:
            return status
        if status.state != "unknown":
            message = f"transfer {transfer} is {status.state}; only a transfer in the state unknown can be retried"
            raise FixError("conflict", message, request=transfer)
        closing = await self._closing(transfer)
        if not closing.conflict_key:
            message = f"transfer {transfer} cannot be retried: the coordinator names no nonce or coin; {NOT_PROOF}"
            raise FixError("conflict", message, request=transfer)
        payload = _retry_payload(status, closing.conflict_key)
        intent, now = status.intent, now_ms()
        if intent.expires_ms <= now:
            message = f"transfer {transfer} has expired and cannot be retried; {NOT_PROOF}"
            raise FixError("ended", message, request=transfer)
        # Every later attempt needs the retry, so it expires with the transfer.
        lifetime = timedelta(milliseconds=intent.expires_ms - now)
        # The time in the key lets a rejected retry be requested again.
        request = Order(intent.wallet, payload, f"retry/{transfer}/{status.round}/{now}", note, lifetime)
        prepared = await sign_intent(request, intent.chain, intent.key_id, self._who, now)
        return await self._verify(transfer, await submit(self._http, schema.TransferStatus, "/v1/transfers", prepared))

    async def balances(self, wallet: str | None = None) -> builtins.list[schema.Balance]:
        """Returns the balances that relayers last reported. Nobody has verified them."""
        name = None if wallet is None else identifier("wallet", wallet)
        return (await self._http.call(schema.BalanceList, get("/v1/balances", wallet=name))).items

    async def _verify(self, transfer: str, answer: schema.TransferStatus) -> TransferStatus:
        """Checks a status against its ID. `void` and `failed` need the nodes' commitments for that ID."""
        status = read_transfer(transfer, answer)
        if status.intent.cluster_id != self._who.cluster_id:
            raise wrong_answer(f"transfer {transfer} is of another cluster")
        if answer.state not in ("void", "failed"):
            return status
        try:
            closing = await self._closing(transfer)
        except RetryError as error:
            raise outcome_unknown(transfer, error) from error
        except QuorateError:
            closing = None
        if status.state != "unknown" and closing and is_closed(transfer, closing.commitments, self._nodes):
            return status.model_copy(update={"closing_verified": True})
        return unverified(status)

    async def _closing(self, transfer: str) -> schema.TransferClosing:
        """Fetches a transfer's closing, unverified."""
        return await self._http.call(schema.TransferClosing, get(f"{_path(transfer)}/closing"))

    @contextmanager
    def _distrusting_denial(self, transfer: str | None = None) -> Iterator[None]:
        """Replaces an error that reads as "unpaid", because the coordinator can invent it."""
        try:
            yield
        except QuorateError as error:
            if error.code not in ("denied", "ended"):
                raise
            message = f"the coordinator refused the call, but the transfer may still be paid: {error}"
            raise RetryError("outcome_unknown", message, request=transfer) from error

    async def _read(self, call: Call, transfer: str | None = None) -> schema.TransferStatus:
        try:
            with self._distrusting_denial(transfer):
                return await self._http.call(schema.TransferStatus, call)
        except FixError as error:
            if error.code != "unknown":
                raise
            # A coordinator that lost data does not know transfers that were paid.
            raise FixError("unknown", f"{error}; {NOT_PROOF}", request=transfer) from error

    async def _find_after_refusal(self, order: TransferOrder, refusal: AskError | FixError) -> TransferStatus:
        """A policy change or a freeze can refuse the repetition of a paid transfer, which must not look unpaid."""
        try:
            earlier = await self.get_by_key(order.idempotency_key)
        except FixError as error:
            if error.code == "unknown":
                raise refusal from refusal.__cause__
            message = f"{refusal}; the idempotency key cannot be looked up, so an earlier call may have paid"
            raise FixError(refusal.code, message, field=refusal.field) from refusal
        payment = earlier.payment
        is_same = (earlier.wallet, payment.stated_amount, payment.memo) == (order.wallet, order.amount, order.memo)
        if not (is_same and is_same_address(earlier.chain, order.recipient or payment.recipient, payment.recipient)):
            raise key_taken(earlier.id) from refusal
        return earlier

    async def _follow(
        self, transfer: str, status: TransferStatus | None, deadline: float, waiting: TransferWaiting
    ) -> TransferStatus:
        on_status, revision, idle = waiting.get("on_status"), None, 0
        while True:
            try:
                held = min(remaining(deadline), MAX_POLL) if revision else 0
                poll = get(_path(transfer), wait_ms=math.ceil(held * 1000), revision=revision)
                status = status or await self._verify(
                    transfer, await self._http.once(schema.TransferStatus, poll, held)
                )
            except (FixError, RetryError) as error:
                if isinstance(error, FixError) or not remaining(deadline):
                    raise outcome_unknown(transfer, error) from error
                delay = max(pause(idle), error.after)
            else:
                if status.revision != revision:
                    revision, idle = status.revision, 0
                    if on_status:
                        notify(on_status, status)
                if has_reached(status, waiting.get("until", "final")) or not remaining(deadline):
                    return status
                # Avoid a busy loop if the service responds immediately with no change.
                delay = pause(idle) if idle else 0
            await asyncio.sleep(min(delay, remaining(deadline)))
            status, idle = None, idle + 1


def _path(transfer: str) -> str:
    return f"/v1/transfers/{request_id(transfer)}"


def _retry_payload(status: TransferStatus, conflict_key: str) -> bytes:
    with decoding(wrong_answer):
        ensure(matches(conflict_key, r"[0-9A-Za-z:]{1,2048}"), "its conflict key is invalid")
        return encode_retry(bytes.fromhex(status.signed_intent), status.round, conflict_key)


def _deadline(waiting: TransferWaiting) -> float:
    """Validates the options before anything is submitted."""
    if waiting.get("until", "final") not in PROGRESS[1:]:
        raise malformed("until", f"must be one of {', '.join(PROGRESS[1:])}")
    return deadline_of(waiting, TransferWaiting.__optional_keys__)
