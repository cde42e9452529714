"""The transport's limits, against a local server that misbehaves."""

import time
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from quorate_wallet import ErrorCode, HttpTransport

from devices import fails


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        if self.path.startswith("/endless"):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n" + (b"\r\n" if self.path.endswith("body") else b"Name: "))
            with suppress(OSError):
                while self.wfile.write(b"a"):
                    time.sleep(0.05)
            return

        self.send_response(307 if self.path == "/redirect" else 200)
        self.send_header("Location", "/login")
        self.end_headers()
        self.wfile.write(self.headers.get("Authorization", "").encode())


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


def test_sends_a_login_that_was_read_from_a_file(url: str) -> None:
    transport = HttpTransport(url, lambda: {"Authorization": "Bearer test\r\n"})
    assert transport.post("/login", b"", 10_000, 11).body == b"Bearer test"
    with fails(ErrorCode.UNAVAILABLE):
        transport.post("/login", b"", 10_000, 10)


def test_follows_no_redirect(url: str) -> None:
    assert HttpTransport(url, dict).post("/redirect", b"", 10_000, 100).status == 307


@pytest.mark.parametrize("path", ["/endless-header", "/endless-body"])
def test_the_timeout_covers_the_whole_reply(url: str, path: str) -> None:
    with fails(ErrorCode.UNAVAILABLE):
        HttpTransport(url, dict).post(path, b"", 300, 1 << 20)


@pytest.mark.parametrize(
    "text",
    ["http://wallet.invalid", "http://localhost@wallet.invalid", "wallet.invalid", "https://", "https://a?b", "\n"],
)
def test_refuses_an_unsafe_url(text: str) -> None:
    with fails(ErrorCode.INVALID_ARGUMENT):
        HttpTransport(text, dict)
