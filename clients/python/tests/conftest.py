import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any

import pytest
from quorate_client._pins import WalletPin

# Status, headers and body; `None` closes the connection.
Reply = tuple[int, dict[str, str], bytes] | None


def pin_of(wallet: dict[str, Any]) -> WalletPin:
    """Returns the pin of an honest answer to `GET /v1/wallets/{id}`."""
    return WalletPin.model_validate({**wallet, **wallet["key"]})


class Servers(ExitStack):
    def start(
        self,
        answer: Callable[[BaseHTTPRequestHandler], Reply],
        tls: ssl.SSLContext | None = None,
        keep_alive: bool = False,
    ) -> str:
        """Serves on loopback until the test ends, and returns the URL."""

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1" if keep_alive else "HTTP/1.0"

            def do_GET(self) -> None:
                with suppress(ConnectionError):
                    if reply := answer(self):
                        status, headers, body = reply
                        self.send_response_only(status)
                        for name, value in {"content-length": str(len(body)), **headers}.items():
                            self.send_header(name, value)
                        self.end_headers()
                        self.wfile.write(body)

            def do_POST(self) -> None:
                self.do_GET()

        server = self.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever, args=(0.01,)).start()
        self.callback(server.shutdown)
        return f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"


@pytest.fixture
def servers() -> Iterator[Servers]:
    with Servers() as running:
        yield running


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"
