"""One connection pool per event loop: a connection works only in the loop that opened it."""

import asyncio
import ssl
import threading
from collections.abc import AsyncGenerator
from contextlib import suppress

import httpx


class Pools:
    """The pools of one client. Each is closed by `aclose`, or when its loop shuts down."""

    def __init__(self, tls: ssl.SSLContext | None, trust_env: bool) -> None:
        # Loading the trusted certificates is slow, so all pools share one context.
        self._tls = tls or httpx.create_ssl_context(trust_env=trust_env)
        self._trust_env = trust_env
        self._lock = threading.Lock()
        self._open: dict[asyncio.AbstractEventLoop, AsyncGenerator[httpx.AsyncClient, None]] = {}

    async def current(self) -> httpx.AsyncClient:
        """The pool of the running loop."""
        loop = asyncio.get_running_loop()
        with self._lock:
            if loop not in self._open:
                self._open = {other: pool for other, pool in self._open.items() if not other.is_closed()}
                self._open[loop] = _until_shutdown(self._new_pool())
            holder = self._open[loop]
        if pool := await anext(holder, None):
            return pool
        # The loop shut its generators down, and is being used again.
        await self.aclose()
        return await self.current()

    async def aclose(self) -> None:
        """Closes the pool of the running loop."""
        with self._lock:
            holder = self._open.pop(asyncio.get_running_loop(), None)
        if holder:
            # The loop may be closing it already.
            with suppress(RuntimeError):
                await holder.aclose()

    def _new_pool(self) -> httpx.AsyncClient:
        return httpx.AsyncClient(
            verify=self._tls,
            follow_redirects=False,
            # One deadline covers the whole attempt. httpx's timeouts are per read, so a slow response evades them.
            timeout=None,
            # Each waiting request holds a connection, and must not block the next submission.
            limits=httpx.Limits(max_connections=None, max_keepalive_connections=20),
            trust_env=self._trust_env,
            # A compressed response would be decompressed before its size is checked.
            headers={"accept-encoding": "identity"},
        )


async def _until_shutdown(pool: httpx.AsyncClient) -> AsyncGenerator[httpx.AsyncClient, None]:
    """Yields the pool until closed. asyncio has no shutdown hook, but `asyncio.run` closes generators at its end."""
    try:
        while True:
            yield pool
    finally:
        # An error here would replace the result of the caller's `async with` block.
        with suppress(Exception):
            await pool.aclose()
