"""Submission, pagination and deadlines, shared by requests and transfers."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Mapping, Set
from typing import Protocol, TypeVar

from . import schema
from ._errors import FixError, QuorateError, RetryError, key_taken, malformed, outcome_unknown, words, wrong_answer
from ._http import Http, Model, get, post
from ._intent import Prepared
from ._statement import Call
from ._status import Status

DEFAULT_PATIENCE = 120
# The service's maximum long-poll duration.
MAX_POLL = 25


class _Update(Protocol):
    @property
    def id(self) -> str: ...

    @property
    def state(self) -> str: ...


Page = TypeVar("Page", schema.RequestPage, schema.TransferPage)
Update = TypeVar("Update", bound=_Update)


def submission(path: str, prepared: Prepared) -> Call:
    return post(path, schema.Submission(intent=prepared.intent, signature=prepared.signature))


async def submit(http: Http, model: type[Model], path: str, prepared: Prepared) -> Model:
    """Submits an intent. A failure after which the intent may have arrived is reported as an unknown outcome."""
    repeated = asyncio.Event()
    try:
        return await http.call(model, submission(path, prepared), repeated.set)
    except (FixError, RetryError) as error:
        if error.code == "conflict" and error.request:
            raise key_taken(error.request) from error
        if repeated.is_set() or isinstance(error, RetryError):
            raise outcome_unknown(prepared.id, error) from error
        raise


async def paginate(http: Http, model: type[Page], path: str, query: Mapping[str, object]) -> AsyncIterator[Page]:
    """Yields the pages of a list, which are fetched on demand."""
    cursor = None
    while True:
        page = await http.call(model, get(path, **query, cursor=cursor))
        if cursor and page.next_cursor == cursor:
            raise wrong_answer("it is not the next page")
        yield page
        if not (cursor := page.next_cursor):
            return


def notify(on_status: Callable[[Update], object], status: Update) -> None:
    try:
        on_status(status)
    except QuorateError:
        raise
    except Exception as error:
        message = f"request {status.id} is {status.state}, but on_status failed: {words(error)}; wait for it again"
        known = status if isinstance(status, Status) else None
        raise RetryError("unavailable", message, request=status.id, status=known) from error


def deadline_of(waiting: Mapping[str, object], options: Set[str]) -> float:
    if unknown := waiting.keys() - options:
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
    patience = waiting.get("patience", DEFAULT_PATIENCE)
    if not isinstance(patience, int | float) or not patience >= 0:
        raise malformed("patience", "must be zero or more seconds")
    return time.monotonic() + patience


def remaining(deadline: float) -> float:
    return max(0, deadline - time.monotonic())
