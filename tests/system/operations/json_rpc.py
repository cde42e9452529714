"""Payments through the JSON-RPC endpoint, whose upstream node loses answers."""

import contextlib
import json
import threading
from collections.abc import Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from chain import RpcError, call, is_serving, post
from history import Fault
from model import JSON_RPC
from operations import payments
from party import free_port
from waiting import until
from world import World

#: The methods from which the endpoint could learn that its broadcast has arrived.
_LOST_METHODS = ("eth_sendRawTransaction", "eth_getTransactionByHash")


def repeat_after_restart(world: World) -> None:
    """A call that failed after its broadcast pays once, even if the endpoint restarts before it is repeated."""
    payment, sender = world.new_payment(JSON_RPC), world.wallet_addresses[JSON_RPC.name]
    transaction = {"from": sender, "to": payment.recipient.address, "value": hex(payment.amount)}

    def mined() -> set[str]:
        payments.observe(world)
        return payment.mined

    with _lossy_proxy(world.anvil.url) as upstream, _endpoint(world, upstream) as url:
        try:
            call(url, "eth_sendTransaction", transaction)
        except RpcError as error:
            world.history.record("rpc", error=str(error))
        else:
            raise Fault(
                "liveness", f"the endpoint reports {payment} as sent, although its upstream node did not answer"
            )
    until(f"{payment} is mined", mined)
    with _endpoint(world, world.anvil.url) as url:
        transaction_hash = call(url, "eth_sendTransaction", transaction)
    until(f"the repeated call's transaction {transaction_hash} is mined", lambda: transaction_hash in mined())


@contextlib.contextmanager
def _endpoint(world: World, upstream: str) -> Iterator[str]:
    """Runs the endpoint on the backend's host, yields its URL, and kills it."""
    backend, address = world.cluster.backend, f"127.0.0.1:{free_port()}"
    token = backend.home / "rpc.token"
    options = ["--wallet", JSON_RPC.name, "--upstream", upstream, "--token-file", token.name, "--listen", address]
    backend.start("wallet", "rpc", "serve", *options)

    def url() -> str:
        return f"http://{address}/{token.read_text().strip()}"

    until("the JSON-RPC endpoint answers", lambda: token.exists() and is_serving(url()))
    yield url()
    backend.kill()


@contextlib.contextmanager
def _lossy_proxy(upstream: str) -> Iterator[str]:
    """Yields the URL of a proxy that forwards every call, but answers some with 502."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = self.rfile.read(int(self.headers["Content-Length"]))
            answer = post(upstream, request)
            if json.loads(request)["method"] in _LOST_METHODS:
                self.send_error(HTTPStatus.BAD_GATEWAY)
                return
            self.send_response(HTTPStatus.OK)
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

        def log_message(self, *_: object) -> None:
            """Keeps the access log out of the test's output."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
