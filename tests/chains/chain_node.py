"""JSON-RPC calls to local chain nodes, and an isolated Bitcoin node in regtest mode."""

import contextlib
import json
import os
import random
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from json_server import Json

WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def rpc(url: str, method: str, *params: Json) -> Json:
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
    request = urllib.request.Request(url, body, {"Content-Type": "application/json", "Authorization": "Basic dGVzdDp0ZXN0"})
    try:
        response = WITHOUT_PROXY.open(request, timeout=120)
    except urllib.error.HTTPError as error:
        response = error
    answer = json.load(response)
    if answer.get("error"):
        raise ConnectionError(f"{method}: {answer['error']}")
    return answer["result"]


def free_port() -> int:
    """Returns a port below the ephemeral range, so that no outgoing connection takes it before the node listens."""
    while True:
        port = random.randrange(20_000, 30_000)
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port


@contextlib.contextmanager
def bitcoin_node() -> Iterator[str]:
    """Runs QUORATE_BITCOIND, or else litecoind, with its data below the current directory, and yields its URL."""
    program = os.environ.get("QUORATE_BITCOIND")
    options = ("-natpmp=0", "-fixedseeds=0") if program else ("-vbparams=mweb:-2:0", "-disablewallet")
    port = free_port()
    isolated = ["-regtest", "-listen=0", "-connect=0", "-dnsseed=0", "-dns=0", "-discover=0", "-networkactive=0"]
    server = ["-rpcbind=127.0.0.1", "-rpcallowip=127.0.0.1", f"-rpcport={port}", "-rpcuser=test", "-rpcpassword=test"]
    data = f"-datadir={Path(tempfile.mkdtemp(dir='.')).resolve()}"
    with subprocess.Popen([program or "litecoind", *isolated, *server, data, *options], stdout=subprocess.DEVNULL) as node:
        try:
            url, deadline = f"http://127.0.0.1:{port}", time.monotonic() + 120
            while node.poll() is None and time.monotonic() < deadline:
                with contextlib.suppress(OSError):
                    rpc(url, "getblockcount")
                    break
                time.sleep(0.1)
            yield url
        finally:
            node.kill()
