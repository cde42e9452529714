"""JSON-RPC calls to local chain nodes, and an isolated Bitcoin node in regtest mode."""

import contextlib
import json
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from json_server import Json


def rpc(url: str, method: str, *params: Json) -> Json:
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
    request = urllib.request.Request(url, body, {"Content-Type": "application/json", "Authorization": "Basic dGVzdDp0ZXN0"})
    try:
        response = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=120)
    except urllib.error.HTTPError as error:
        response = error
    answer = json.load(response)
    if answer.get("error"):
        raise ConnectionError(f"{method}: {answer['error']}")
    return answer["result"]


@contextlib.contextmanager
def bitcoin_node(program: str, *options: str) -> Iterator[str]:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    isolated = ["-regtest", "-listen=0", "-connect=0", "-dnsseed=0", "-dns=0", "-discover=0", "-networkactive=0"]
    server = ["-rpcbind=127.0.0.1", "-rpcallowip=127.0.0.1", f"-rpcport={port}", "-rpcuser=test", "-rpcpassword=test"]
    data = f"-datadir={Path(tempfile.mkdtemp(dir='.')).resolve()}"
    with subprocess.Popen([program, *isolated, *server, data, *options], stdout=subprocess.DEVNULL) as node:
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
