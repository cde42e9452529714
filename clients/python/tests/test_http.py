"""Tests against misbehaving servers."""

import asyncio
import gc
import json
import math
import ssl
import subprocess
import time
from functools import partial
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import httpx
import pytest
from conftest import Reply, Servers
from pydantic import RootModel
from quorate_client import AskError, Client, Filter, FixError, LocalKey, RetryError, StopError, schema

pytestmark = pytest.mark.anyio

ID = "0" * 64
NEWER = json.dumps({"action": "ask", "code": "newer", "detail": "a\n\x1b[2J"}).encode()
connect = partial(Client, cluster_id="c-01", initiator="svc", key=LocalKey(ID))


@pytest.mark.parametrize(
    ("reply", "attempts", "kind", "message"),
    [
        ((307, {"location": "/v1/health"}, b""), 1, FixError, "url redirects"),
        ((502, {}, b"<html>"), 4, RetryError, "502"),
        ((404, {}, b"[" * 100_000), 1, FixError, "^url "),
        ((429, {"retry-after": "60"}, b""), 1, RetryError, "429"),
        ((200, {}, b"<html>"), 1, StopError, "JSON"),
        ((200, {"content-length": "9"}, b"{"), 4, RetryError, "cannot reach"),
        ((200, {}, b" " * (33 << 20)), 1, StopError, "more than"),
        ((409, {}, NEWER), 1, AskError, r"^a\ufffd\ufffd\[2J$"),
    ],
)
async def test_an_unexpected_response(
    servers: Servers, reply: Reply, attempts: int, kind: type[Exception], message: str
) -> None:
    calls = []

    def answer(call: BaseHTTPRequestHandler) -> Reply:
        calls.append(call.path)
        return reply

    async with connect(servers.start(answer)) as client:
        with pytest.raises(kind, match=message):
            await client.status(ID)
    assert len(calls) == attempts


async def test_an_endless_response_is_aborted(servers: Servers) -> None:
    def drip(call: BaseHTTPRequestHandler) -> Reply:
        call.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
        while True:
            call.wfile.write(b" ")
            time.sleep(0.01)

    async with connect(servers.start(drip), timeout=0.1) as client:
        with pytest.raises(RetryError):
            await client.wait(ID, patience=0)


async def test_pagination_stops_when_it_makes_no_progress(servers: Servers) -> None:
    async with connect(servers.start(lambda _: (200, {}, b'{"items":[],"next_cursor":"00"}'))) as client:
        with pytest.raises(StopError, match="next page"):
            await anext(client.requests())


@pytest.mark.filterwarnings("error")
def test_a_client_outlives_its_event_loops_and_being_closed(servers: Servers) -> None:
    client = connect(servers.start(lambda _: (200, {}, b"true"), keep_alive=True))

    async def call() -> bool:
        return (await client.call_unverified(RootModel[bool], "/v1/a")).root

    async def call_and_close() -> bool:
        async with client:
            return await call()

    assert all(asyncio.run(step()) for step in (call, call, call_and_close, call_and_close, call))
    asyncio.run(client.aclose())
    # A connection that was left open warns when it is collected.
    gc.collect()


async def test_any_error_of_the_transport_leaves_the_outcome_unknown(
    servers: Servers, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail(*_: object) -> None:
        raise RuntimeError("cannot schedule new futures")

    monkeypatch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", fail)
    async with connect(servers.start(lambda _: None)) as client:
        with pytest.raises(RetryError, check=lambda error: error.request == ID):
            await client.wait(ID, patience=0)


def test_the_filter_has_the_parameters_of_the_document() -> None:
    document = json.loads((Path(__file__).parents[3] / "docs/openapi.json").read_bytes())
    parameters = document["paths"]["/v1/requests"]["get"]["parameters"]
    assert Filter.__optional_keys__ == {parameter["name"] for parameter in parameters} - {"cursor"}


async def test_bad_input_is_named_before_anything_is_sent(servers: Servers) -> None:
    for url in ["", "localhost:1", "http://localhost.invalid", "https://a:b@localhost", "https://localhost?a"]:
        with pytest.raises(FixError, match=r"^url "):
            connect(url)
    with pytest.raises(FixError, match=r"^initiator "):
        connect("http://[::1]", initiator="a\n")
    async with connect(servers.start(lambda _: None)) as client:
        for field, call in [
            ("id", client.status("../health")),
            ("id", client.cancel(ID + "\n")),
            ("wallet", client.wallet("a/b")),
            ("patience", client.wait(ID, patience=math.nan)),
            ("target", client.call_unverified(schema.Cluster, "/v1/../console")),
        ]:
            with pytest.raises(FixError, match=f"^{field} "):
                await call


@pytest.fixture
def pem(tmp_path: Path) -> Path:
    make = "openssl req -x509 -newkey ed25519 -noenc -keyout - -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    (tmp_path / "tls.pem").write_bytes(subprocess.check_output(make.split()))
    return tmp_path / "tls.pem"


async def test_a_client_certificate_replaces_the_token_and_the_server_is_verified(servers: Servers, pem: Path) -> None:
    ours, theirs = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    for side in (ours, theirs):
        side.load_cert_chain(pem)
        side.load_verify_locations(pem)
        side.verify_mode = ssl.CERT_REQUIRED
    url = servers.start(lambda call: (200, {}, json.dumps("authorization" in call.headers).encode()), theirs)
    async with connect(url, tls=ours, token=False) as client, connect(url) as distrusting:
        assert (await client.call_unverified(RootModel[bool], "/v1/a")).root is False
        with pytest.raises(FixError, match="CERTIFICATE_VERIFY_FAILED"):
            await distrusting.status(ID)


async def test_budgets_are_listed_for_the_cluster_or_one_request(servers: Servers) -> None:
    calls = []
    bound = {"budget": "daily", "bound": "max", "unit": "ETH", "left": "0.5", "hard_cap": False, "exceeded": True}

    def answer(call: BaseHTTPRequestHandler) -> Reply:
        calls.append(call.path)
        return 200, {}, json.dumps({"items": [bound], "omitted": 0}).encode()

    async with connect(servers.start(answer)) as client:
        assert (await client.budgets()).items[0].left == "0.5"
        assert (await client.budgets(ID)).items[0].exceeded
        with pytest.raises(FixError):
            await client.budgets("payout-7")
    assert calls == ["/v1/budgets", f"/v1/budgets?request={ID}"]
