"""Runs coroutines for synchronous callers, on one event loop in a background thread."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Coroutine
from concurrent.futures import Future
from functools import partial
from queue import SimpleQueue
from threading import Lock, Thread, current_thread
from typing import Any, TypeVar

from ._calls import notify

T = TypeVar("T")


class _Background:
    """Starts the loop on first use, and again in a forked process, which inherits no threads."""

    def __init__(self) -> None:
        self._reset()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=self._reset)

    def _reset(self) -> None:
        self._lock = Lock()
        self._running: tuple[asyncio.AbstractEventLoop, Thread] | None = None

    def start(self, call: Callable[[], Awaitable[T]]) -> Future[T]:
        with self._lock:
            if not self._running:
                loop = asyncio.new_event_loop()
                thread = Thread(target=loop.run_forever, name="quorate-client", daemon=True)
                thread.start()
                self._running = loop, thread
            loop, thread = self._running
        if current_thread() is thread:
            raise RuntimeError("a SyncClient was called from InitiatorKey.sign, which would deadlock")

        async def result() -> T:
            return await call()

        return asyncio.run_coroutine_threadsafe(result(), loop)


_BACKGROUND = _Background()


def run(function: Callable[..., Awaitable[T]], /, *args: object, **kwargs: Any) -> T:
    """Calls an asynchronous function and blocks until it returns.

    Callbacks run in the calling thread, so they can block, and can use its database connection.
    """
    callbacks: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
    if on_status := kwargs.get("on_status"):
        kwargs["on_status"] = lambda status: callbacks.put(partial(notify, on_status, status))
    if recent_blockhash := kwargs.get("recent_blockhash"):
        kwargs["recent_blockhash"] = partial(_in_calling_thread, callbacks, recent_blockhash)
    future = _BACKGROUND.start(partial(function, *args, **kwargs))
    try:
        future.add_done_callback(lambda _: callbacks.put(None))
        while callback := callbacks.get():
            callback()
        return future.result()
    finally:
        # After an interrupt or a failed callback, nothing keeps running in the background.
        future.cancel()


async def _in_calling_thread(callbacks: SimpleQueue[Callable[[], object] | None], function: Callable[[], T]) -> T:
    future: Future[T] = Future()

    def call() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(function())
            except Exception as error:
                future.set_exception(error)

    callbacks.put(call)
    result = await asyncio.wrap_future(future)
    return await result if isinstance(result, Coroutine) else result
