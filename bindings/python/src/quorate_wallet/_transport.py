"""HTTP requests to a wallet server."""

import re
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from threading import Thread

import httpx

from ._error import WalletError
from ._native import ErrorCode, HttpResponse, Transport

_HEADER_NAME = re.compile(r"[A-Za-z0-9_!#$%&'*+.^`|~-]+")
_HEADER_VALUE = re.compile(r"[ -~]*")
_LOOPBACK = ("localhost", "127.0.0.1", "::1")


class HttpTransport(Transport):
    """Reaches the wallet server at `url`. `headers` returns the account's login, without waiting for the user.

    A header that is not printable ASCII is left out. For HTTPS, `SSL_CERT_FILE` and `HTTPS_PROXY` apply.
    """

    def __init__(self, url: str, headers: Callable[[], Mapping[str, str]]) -> None:
        # A proxy could read the login in a request without TLS.
        self._client = httpx.Client(trust_env=_check_url(url).scheme == "https", follow_redirects=False)
        self._url = url.rstrip("/")
        self._headers = headers

    def close(self) -> None:
        """Closes the open connections. Later requests fail."""
        self._client.close()

    def post(self, path: str, body: bytes, timeout_ms: int, max_bytes: int) -> HttpResponse:
        timeout = timeout_ms / 1000
        deadline = time.monotonic() + timeout
        headers = httpx.Headers(self._login())
        # Decompression would get around the limit on the reply's size.
        headers.update({"Content-Type": "application/octet-stream", "Accept-Encoding": "identity"})
        request = self._client.build_request("POST", self._url + path, content=body, headers=headers, timeout=timeout)
        reply: Future[HttpResponse] = Future()

        def run() -> None:
            try:
                reply.set_result(self._exchange(request, deadline, max_bytes))
            except Exception as error:
                reply.set_exception(error)

        # The client's timeout restarts with each byte, so a server could hold the call for ever.
        Thread(target=run, daemon=True).start()
        try:
            return reply.result(deadline - time.monotonic())
        except (TimeoutError, httpx.TimeoutException) as error:
            raise WalletError(ErrorCode.UNAVAILABLE, "timed out") from error
        except httpx.HTTPError as error:
            raise WalletError(ErrorCode.UNAVAILABLE, str(error)) from error

    def _login(self) -> dict[str, str]:
        """Never fails: a veto needs no login, and whoever has started a recovery may have broken it."""
        try:
            return {
                name: value.strip()
                for name, value in self._headers().items()
                if _HEADER_NAME.fullmatch(name) and _HEADER_VALUE.fullmatch(value.strip())
            }
        except Exception:
            return {}

    def _exchange(self, request: httpx.Request, deadline: float, max_bytes: int) -> HttpResponse:
        response = self._client.send(request, stream=True)
        body = bytearray()
        try:
            for chunk in response.iter_raw():
                body += chunk
                if len(body) > max_bytes:
                    raise WalletError(ErrorCode.UNAVAILABLE, f"the reply has over {max_bytes} bytes")
                if time.monotonic() > deadline:
                    raise TimeoutError
        finally:
            response.close()
        return HttpResponse(status=response.status_code, body=bytes(body))


def _check_url(text: str) -> httpx.URL:
    invalid = WalletError(ErrorCode.INVALID_ARGUMENT, "invalid server URL; use an https URL without a query")
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL:
        raise invalid from None

    is_private = url.scheme == "https" or (url.scheme == "http" and url.host in _LOOPBACK)
    if not is_private or not url.host or "?" in text or "#" in text:
        raise invalid
    return url
