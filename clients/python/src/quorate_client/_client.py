"""The client, which submits, awaits, lists and cancels requests."""

import asyncio
import math
import secrets
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Literal, Self, TypedDict, Unpack

from pydantic import BaseModel

from . import schema
from ._books.page import Row
from ._books.reader import DEFAULT_MAX_AGE, RowBatch, own_payment_in, read_books
from ._calls import MAX_POLL, deadline_of, notify, paginate, remaining, submission, submit
from ._codec import matches, now_ms, request_id
from ._errors import NOT_PROOF, FixError, RetryError, asking, decoding, malformed, outcome_unknown
from ._http import Http, Model, get, pause, post
from ._intent import USUAL_LIFETIME, Order, Prepared, sign_order
from ._key import MACHINE_CREDENTIAL, Identity, InitiatorKey
from ._pins import Pins, not_pinned
from ._replacement import ACCOUNT, check_replacement
from ._statement import Matter, sign_statement
from ._status import Status, obstacle, read_status
from ._transfers.client import Transfers
from ._transfers.payload import TRANSFER
from ._verify import Released, verify
from ._wallet import Wallet
from ._wallets import Wallets

# Longer than a coordinator may delay its response to a submission.
DEFAULT_TIMEOUT = 20
# The fields that identify a payment, regardless of when its intent was signed.
PAYMENT = (*ACCOUNT, "raw_tx", "initiator", "idempotency_key")


class Waiting(TypedDict, total=False):
    """Options for waiting on a request.

    Attributes:
        patience: Seconds to wait for approvals and delays; 120 by default. A timeout does not cancel the request.
        on_status: Called on each change. If it raises, the wait ends with a `RetryError` caused by that exception.
        recent_blockhash: For a Solana message whose blockhash is all zeros: returns one in base58 once all other
            conditions are met.
    """

    patience: float
    on_status: Callable[[Status], object]
    recent_blockhash: Callable[[], Awaitable[str] | str]


class Filter(TypedDict, total=False):
    """The parameters of `GET /v1/requests`. `limit` is the size of a page."""

    state: schema.RequestState
    wallet: str
    from_ms: int
    until_ms: int
    limit: int


class Client:
    """A client for one initiator and one cluster. Use it in `async with`, or call `aclose`.

    It can be shared between threads and `asyncio.run` calls: each event loop gets its own connections.

    Args:
        url: Base URL of the API, without `/v1`. Plain `http` is accepted for loopback only.
        pins: The result of `Pins.load`. Without pins the client only signs raw requests.
        cluster_id: Needed only without pins. Every signature covers it, so it is never read from the service.
        initiator: The machine's or person's name in the policy.
        credential: For a person, the credential name of `key`.
        tls: The CA to trust and the client certificate to present.
        token: `False` if a client certificate is used. Otherwise the key signs a token for each call.
        timeout: Timeout of one attempt, in seconds.
    """

    def __init__(
        self,
        url: str,
        *,
        pins: Pins | None = None,
        cluster_id: str | None = None,
        initiator: str,
        key: InitiatorKey,
        credential: str = MACHINE_CREDENTIAL,
        tls: ssl.SSLContext | None = None,
        token: bool = True,
        timeout: float = DEFAULT_TIMEOUT,
    ) -> None:
        self._who = Identity(_cluster_id(cluster_id, pins), initiator, key, credential)
        self._http = Http(url, self._who if token else None, tls, timeout)
        self._wallets = Wallets(self._http, initiator, pins)
        self._transfers = Transfers(self, self._http, self._who, self._wallets, pins) if pins else None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Closes the connections of the running event loop. A later call opens new ones."""
        await self._http.aclose()

    @property
    def transfers(self) -> Transfers:
        """Payments that a relayer builds, broadcasts and tracks. The other methods sign raw transactions."""
        if self._transfers is None:
            raise not_pinned("transfers need pins, with which the client verifies `void` and `failed`")
        return self._transfers

    async def wallet(self, name: str) -> Wallet:
        """Returns a pinned wallet, or for a selector such as `deposits/7` one of its watched deposit addresses."""
        return await self._wallets.for_funding(name)

    async def sign(self, order: Order, **waiting: Unpack[Waiting]) -> Released:
        """Prepares, submits and waits.

        The same transaction under the same idempotency key is the same request, also after a restart; another
        transaction under that key is a `conflict`.
        """
        deadline = _deadline(waiting)
        request, answer = await self._submit_or_find(await self.prepare(order))
        return await self._follow(request, answer, deadline, waiting)

    async def replace(self, request: str, order: Order | Prepared, **waiting: Unpack[Waiting]) -> Released:
        """As `sign`, for a new version of `request`, such as a fee bump or a cancellation.

        Nothing is submitted unless `check_replacement` passes. Each version has its own idempotency key. After any
        error the replaced version can still be confirmed.
        """
        deadline = _deadline(waiting)
        prepared = order if isinstance(order, Prepared) else await self.prepare(order)
        await self.check_replacement(prepared, request)
        own, answer = await self._submit_or_find(prepared)
        return await self._follow(own, answer, deadline, waiting, replaced=None if own == request else request)

    async def check_replacement(self, prepared: Prepared, request: str) -> None:
        """Raises a `conflict` unless both use the same Ethereum nonce or spend a common Bitcoin output."""
        earlier = (await self.status(request)).intent
        check_replacement(request, earlier, prepared.intent, await self._wallets.for_signing(prepared.intent.wallet))

    async def prepare(self, order: Order) -> Prepared:
        """Builds and signs the intent for a payment request."""
        wallet = await self._wallets.for_signing(order.wallet)
        if order.lifetime is None:
            order = replace(order, lifetime=await self._wallets.default_lifetime(order.wallet, USUAL_LIFETIME))
        return await sign_order(order, wallet, self._who, now_ms())

    async def submit(self, prepared: Prepared) -> Status:
        """Submits the intent, and resends the same bytes while the service does not respond."""
        return read_status(prepared.id, await self._submit(prepared))

    async def explain(self, prepared: Prepared) -> Status:
        """Evaluates the intent as a dry run; reserves nothing."""
        answer = await self._http.call(schema.Request, submission("/v1/requests/explain", prepared))
        return read_status(prepared.id, answer)

    async def status(self, request: str) -> Status:
        try:
            return read_status(request, await self._get(request))
        except FixError as error:
            if error.code != "unknown":
                raise
            # A coordinator that lost data does not know requests that were signed.
            raise FixError("unknown", f"{error}; {NOT_PROOF}", request=request) from error

    async def wait(self, request: str, **waiting: Unpack[Waiting]) -> Released:
        """Waits until the request has ended, and returns its locally verified signatures."""
        return await self._follow(request_id(request), None, _deadline(waiting), waiting)

    async def requests(self, **query: Unpack[Filter]) -> AsyncIterator[Status]:
        """Lists requests, newest first. Pages are fetched on demand."""
        async for page in paginate(self._http, schema.RequestPage, "/v1/requests", query):
            for answer in page.items:
                yield read_status(answer.id, answer)

    async def budgets(self, request: str | None = None) -> schema.BudgetList:
        """Returns what is left of each budget, or of those that apply to a waiting request or transfer.

        The figures are the coordinator's, and nobody has verified them.
        """
        query = None if request is None else request_id(request)
        return await self._http.call(schema.BudgetList, get("/v1/budgets", request=query))

    def read_books(
        self,
        watcher_keys: Sequence[str],
        cursor: str | None = None,
        *,
        max_age: float = DEFAULT_MAX_AGE,
        accept_own_payments: bool = False,
    ) -> AsyncIterator[RowBatch]:
        """Yields verified rows of the watcher's books after a cursor, until it has caught up.

        A row can be delivered again, so credit once per `id`. Batches that were yielded before an error stay valid.

        Args:
            watcher_keys: The public keys that may sign pages, in hexadecimal. Take them from your configuration, never
                from the service.
            cursor: The cursor of the last batch that you stored. Without one, reading starts at the first row.
            max_age: How far the newest page's time may be from this host's, in seconds.
            accept_own_payments: States that you do not credit payments to your own deposit addresses by hand.
                Otherwise reading stops before the first one, with the code `own_payment`.
        """
        cluster_id = self._who.cluster_id
        return read_books(
            self._http, cluster_id, watcher_keys, cursor, max_age=max_age, accept_own_payments=accept_own_payments
        )

    async def find_own_payment(self, watcher_keys: Sequence[str], row_id: str) -> Row:
        """Returns the `internal` row of an unverified own payment, as the deposit that it would have been.

        Call it only for a payment that you made, and credit the row like any other, once per `id`. If its page is
        lost, the payment can return as a deposit with the same id. The call reads the books from their first row.
        """
        return await own_payment_in(self.read_books(watcher_keys, accept_own_payments=True), row_id)

    async def cancel(self, request: str) -> Status:
        """Cancels a request. Only its initiator may do so, and only before a node may have signed."""
        try:
            return await self._hand_in(request, "cancel", await self._say(Matter("cancel", request)))
        except FixError as error:
            # An earlier attempt whose response was lost may have cancelled it.
            if error.code == "conflict" and (status := await self.status(request)).state == "cancelled":
                return status
            raise

    async def decide(self, request: str, signed_statement: bytes) -> Status:
        """Submits an approval or a rejection that a person has signed elsewhere."""
        return await self._hand_in(request, "approve", signed_statement)

    async def call_unverified(self, model: type[Model], target: str, body: BaseModel | None = None) -> Model:
        """Makes any other API call, once; a POST if it has a body. The response is not verified."""
        if not matches(target, r"/v1(/(?!\.\.?(/|\?|$))[\w.:-]+)+(\?[\w.:%&=+*~-]+)?"):
            raise malformed("target", "must be a path below /v1, with its query percent-encoded")
        return await self._http.once(model, post(target, body) if body else get(target))

    async def _get(self, request: str) -> schema.Request:
        return await self._http.call(schema.Request, get(_path(request)))

    async def _submit_or_find(self, prepared: Prepared) -> tuple[str, schema.Request]:
        """Submits, or finds the earlier request with this idempotency key and the same transaction."""
        try:
            return prepared.id, await self._submit(prepared)
        except FixError as error:
            if error.code != "conflict" or not error.request:
                raise
            try:
                answer = await self._get(error.request)
            except FixError:
                # The request was archived. Reporting it as unknown could lead to a second payment.
                raise error from error.__cause__
            except RetryError as lost:
                raise outcome_unknown(error.request, lost) from lost
            earlier = read_status(error.request, answer).intent
            if any(getattr(earlier, field) != getattr(prepared.intent, field) for field in PAYMENT):
                raise
            return error.request, answer

    async def _submit(self, prepared: Prepared) -> schema.Request:
        return await submit(self._http, schema.Request, "/v1/requests", prepared)

    async def _say(self, matter: Matter) -> bytes:
        return await sign_statement(matter, self._who, now_ms(), secrets.token_bytes(16))

    async def _hand_in(self, request: str, verb: Literal["approve", "cancel"], statement: bytes) -> Status:
        with decoding(lambda why: malformed("statement", f"is none: {why}")):
            body = schema.SignedStatement(statement=statement.hex())
        return read_status(request, await self._http.call(schema.Request, post(f"{_path(request)}/{verb}", body)))

    async def _follow(
        self,
        request: str,
        answer: schema.Request | None,
        deadline: float,
        waiting: Waiting,
        replaced: str | None = None,
    ) -> Released:
        on_status, recent = waiting.get("on_status"), waiting.get("recent_blockhash")
        last: Status | None = None
        idle = 0
        while True:
            try:
                is_their_turn = last and not last.has_ended and not (recent and last.wants_blockhash)
                held = min(remaining(deadline), MAX_POLL) if is_their_turn else 0
                revision = last.revision if last else None
                poll = get(_path(request), wait_ms=math.ceil(held * 1000), revision=revision)
                answer = answer or await self._http.once(schema.Request, poll, held)
                # The coordinator links versions only while the earlier one is live.
                answer.replaces = answer.replaces or replaced
                last = read_status(request, answer)
                if last.intent.raw_tx.startswith(TRANSFER.hex()):
                    message = f"request {request} is a transfer; use transfers.wait"
                    raise FixError("malformed", message, field="id", status=last)
                if last.revision != revision:
                    idle = 0
                    if on_status:
                        notify(on_status, last)
                if last.state == "released":
                    return await self._verify(request, answer, last.intent.wallet)
                if recent and last.wants_blockhash:
                    await self._put_blockhash(request, recent)
                    recent = None
                if last.has_ended or not remaining(deadline):
                    raise obstacle(last)
                # Avoid a busy loop if the service responds immediately with no change.
                rest = pause(idle) if idle else 0
            except (FixError, RetryError) as error:
                if error.status:
                    raise
                if isinstance(error, FixError) or not remaining(deadline):
                    raise outcome_unknown(request, error, last) from error
                rest = max(pause(idle), error.after)
            await asyncio.sleep(min(rest, remaining(deadline)))
            answer, idle = None, idle + 1

    async def _verify(self, request: str, answer: schema.Request, selector: str) -> Released:
        released = verify(request, answer, await self._wallets.for_signing(selector))
        return released if self._wallets.is_pinned(selector) else replace(released, wallet=None)

    async def _put_blockhash(self, request: str, recent: Callable[[], Awaitable[str] | str]) -> None:
        with asking("a recent blockhash"):
            result = recent()
            blockhash = result if isinstance(result, str) else await result
        try:
            await self._hand_in(request, "approve", await self._say(Matter("blockhash", request, blockhash)))
        except FixError as error:
            # The request already has a blockhash and accepts no other.
            if error.code != "conflict":
                raise


def _cluster_id(given: str | None, pins: Pins | None) -> str:
    if pins is None:
        if given is None:
            raise not_pinned("the client has neither pins nor a cluster_id")
        return given
    if not isinstance(pins, Pins):
        raise not_pinned("pins is not a Pins object")
    if given not in (None, pins.cluster_id):
        raise not_pinned(f"the pins are those of cluster {pins.cluster_id}, not {given}")
    return pins.cluster_id


def _path(request: str) -> str:
    return f"/v1/requests/{request_id(request)}"


def _deadline(waiting: Waiting) -> float:
    return deadline_of(waiting, Waiting.__optional_keys__)
