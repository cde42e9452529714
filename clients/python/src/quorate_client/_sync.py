"""The synchronous client. Each method blocks on the method of `Client` with the same name."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import wraps
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from ._blocking import run
from ._client import Client
from ._transfers.client import Transfers

Inner = TypeVar("Inner")
P = ParamSpec("P")
T = TypeVar("T")


class _Wrapper(Generic[Inner]):
    def __init__(self, inner: Inner) -> None:
        self._inner = inner


def _blocking(method: Callable[Concatenate[Inner, P], Awaitable[T]]) -> Callable[Concatenate[_Wrapper[Inner], P], T]:
    @wraps(method)
    def call(self: _Wrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return run(method, self._inner, *args, **kwargs)

    return call


def _iterating(
    method: Callable[Concatenate[Inner, P], AsyncIterator[T]],
) -> Callable[Concatenate[_Wrapper[Inner], P], Iterator[T]]:
    @wraps(method)
    def call(self: _Wrapper[Inner], /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        items = method(self._inner, *args, **kwargs)
        while (item := run(anext, items, None)) is not None:
            yield item

    return call


def _parameters_of(_: Callable[P, object]) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, P], None]]:
    """Gives a constructor the parameters of another, for type checkers."""
    return lambda constructor: constructor


class SyncTransfers(_Wrapper[Transfers]):
    """The transfer calls of a `SyncClient`."""

    send = _blocking(Transfers.send)
    prepare = _blocking(Transfers.prepare)
    submit = _blocking(Transfers.submit)
    get = _blocking(Transfers.get)
    get_by_key = _blocking(Transfers.get_by_key)
    wait = _blocking(Transfers.wait)
    list = _iterating(Transfers.list)
    cancel = _blocking(Transfers.cancel)
    retry = _blocking(Transfers.retry)
    balances = _blocking(Transfers.balances)


class SyncClient(_Wrapper[Client]):
    """A blocking `Client`, with the same arguments and methods. Use it in `with`, or call `close`.

    It can be shared between threads and survives a fork. Callbacks run in the calling thread.
    """

    @_parameters_of(Client)
    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(Client(*args, **kwargs))

    @property
    def transfers(self) -> SyncTransfers:
        return SyncTransfers(self._inner.transfers)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    close = _blocking(Client.aclose)
    wallet = _blocking(Client.wallet)
    sign = _blocking(Client.sign)
    replace = _blocking(Client.replace)
    check_replacement = _blocking(Client.check_replacement)
    prepare = _blocking(Client.prepare)
    submit = _blocking(Client.submit)
    explain = _blocking(Client.explain)
    status = _blocking(Client.status)
    wait = _blocking(Client.wait)
    requests = _iterating(Client.requests)
    budgets = _blocking(Client.budgets)
    read_books = _iterating(Client.read_books)
    find_own_payment = _blocking(Client.find_own_payment)
    cancel = _blocking(Client.cancel)
    decide = _blocking(Client.decide)
    call_unverified = _blocking(Client.call_unverified)
