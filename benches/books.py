#!/usr/bin/env python3
"""Measures the books of 100,000 deposit addresses, with a year's rows and with a tenth as many.

The rows reach the coordinator as pages signed with the watcher's key, and the watcher as after the loss of its journal. Needs Linux,
curl, OpenSSL 3 and anvil (on the PATH, or in $QUORATE_ANVIL).
"""

import argparse
import hashlib
import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
import urllib.request
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import islice
from pathlib import Path
from typing import Any

WALLET, CHAIN = "deposits", "ethereum:31337"
YEAR = datetime.now(UTC).year - 1
MONTH = f"{YEAR}-12"
START_MS, END_MS = (int(datetime(year, 1, 1, tzinfo=UTC).timestamp()) * 1000 for year in (YEAR, YEAR + 1))
PAGE_ROWS = 1_000
MAX_CALLS_PER_DAY = 10_000_000
TIMEOUT_SECONDS = 3_600
# The PKCS #8 encoding of an Ed25519 key, up to the secret (RFC 8410).
KEY_PREFIX = bytes.fromhex("302e020100300506032b657004220420")

Json = dict[str, Any]


def run(*command: str | Path, data: bytes = b"") -> bytes:
    done = subprocess.run(command, input=data, capture_output=True, check=False)
    if done.returncode != 0:
        sys.exit(f"{' '.join(map(str, command))} failed:\n{done.stdout.decode()}{done.stderr.decode()}")
    return done.stdout


def seconds(action: Callable[[], object], runs: int = 1) -> float:
    def once() -> float:
        started = time.monotonic()
        action()
        return time.monotonic() - started

    return statistics.median(once() for _ in range(runs))


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"timed out: {what}")
        time.sleep(0.2)


def tagged_hash(name: str, *fields: bytes) -> bytes:
    tag = hashlib.sha256(f"quorate/policy/v1/{name}".encode()).digest()
    return hashlib.sha256(tag + tag + b"".join(len(field).to_bytes(4) + field for field in fields)).digest()


def sign(key_file: Path, digest: bytes) -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        key, message = Path(directory, "key"), Path(directory, "message")
        key.write_bytes(KEY_PREFIX + bytes.fromhex(key_file.read_text()))
        message.write_bytes(digest)
        return run("openssl", "pkeyutl", "-sign", "-rawin", "-keyform", "DER", "-inkey", key, "-in", message)


def token_headers(cluster_id: str, name: str, key_file: Path, target: str) -> dict[str, str]:
    """Returns the headers that authorise one GET of the HTTP API."""
    expires, body = int(time.time() * 1000) + 60_000, hashlib.sha256().digest()
    fields = cluster_id.encode(), name.encode(), expires.to_bytes(8), b"GET", target.encode(), body
    signature = sign(key_file, tagged_hash("http-token", *fields))
    return {"authorization": f"Quorate {name}.{expires}.{body.hex()}.{signature.hex()}"}


def protobuf_field(number: int, content: bytes) -> bytes:
    head, length = [number << 3 | 2], len(content)
    while length >= 0x80:
        head.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*head, length]) + content


def generate_rows(count: int, main: str, addresses: list[str], block: int) -> Iterator[Json]:
    """Yields deposits that are swept and withdrawn, so that every balance stays equal to the chain's."""
    cycles = count // 5
    for cycle in range(cycles):
        index, amount, fee = cycle % len(addresses), 10**17 + cycle, 21_000 * 10**9
        child, parent = (f"{WALLET}/{index}", addresses[index]), (WALLET, main)
        changes = [
            ("deposit", child, amount + fee),
            ("fee", child, -fee),
            ("sweep", child, -amount),
            ("sweep", parent, amount),
            ("withdrawal", parent, -amount),
        ]
        for position, (kind, (wallet, address), change) in enumerate(changes):
            yield {
                "id": hashlib.sha256(f"{cycle} {position}".encode()).hexdigest(),
                "kind": kind,
                "chain": CHAIN,
                "block": block,
                "time_ms": START_MS + (END_MS - START_MS) * cycle // cycles,
                "wallet": wallet,
                "address": address,
                "asset": "native",
                "amount": str(change),
                "transaction_hash": "0x" + hashlib.sha256(f"{cycle} {kind.replace('fee', 'sweep')}".encode()).hexdigest(),
                "counterparty": f"0x{cycle:040d}",
            }


class CountingProxy(ThreadingHTTPServer):
    """Passes calls on to anvil, and keeps the time and the hash of each call that reads balances."""

    def __init__(self, url: str) -> None:
        readings: list[tuple[float, int]] = []

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["content-length"]))
                if (call := json.loads(body))["method"] == "eth_call":
                    readings.append((time.monotonic(), hash(str(call["params"][0]))))
                with urllib.request.urlopen(urllib.request.Request(url, body, {"content-type": "application/json"})) as response:
                    answer = response.read()
                self.wfile.write(f"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {len(answer)}\r\n\r\n".encode() + answer)

        super().__init__(("127.0.0.1", 0), Handler)
        self.readings = readings
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def first_pass(self) -> tuple[int, float]:
        """Returns the calls and the seconds until every batch of addresses had been read once."""
        firsts = {batch: position for position, (_, batch) in reversed(list(enumerate(self.readings)))}
        last = max(firsts.values())
        return last + 1, self.readings[last][0] - self.readings[0][0]


class Demo:
    """A demo with a chain. The benchmark takes its watcher's place."""

    def __init__(self, quorate: str, directory: Path) -> None:
        connection = directory / "connection.toml"
        run(quorate, "demo", "--chain", "--keep-running", "--dir", directory / "cluster", "--connection", connection)
        self.quorate, self.connection = quorate, tomllib.loads(connection.read_text())
        self.pids = [int(pid) for pid in self.connection["pids"].split()]
        self.root = Path(self.connection["cluster"]).parent
        self.watcher_dir = self.root / "watcher-1"
        self.newest: Json = {}
        self.newest_hash = b""

    def cli(self, *arguments: str) -> bytes:
        return run(self.quorate, *arguments, "--cluster", self.connection["cluster"])

    def get(self, target: str) -> bytes:
        name, key_file = self.connection["initiator"], Path(self.connection["initiator_key"])
        headers = token_headers(self.connection["cluster_id"], name, key_file, target)
        with urllib.request.urlopen(urllib.request.Request(self.connection["http"] + target, headers=headers)) as response:
            return bytes(response.read())

    def read_pages(self) -> None:
        query = f"?after={self.newest_hash.hex()}" if self.newest_hash else ""
        for signed in json.loads(self.get(f"/v1/books{query}"))["pages"]:
            self.newest, self.newest_hash = json.loads(signed["page"]), tagged_hash("books/page", signed["page"].encode())
            if any(row["kind"] != "opening" for row in self.newest["rows"]):
                sys.exit(f"the watcher found a difference from the chain: {self.newest['rows'][0]}")

    def is_reconciled_after(self, block: int) -> bool:
        self.read_pages()
        return any(chain.get("reconciled_block", 0) > block for chain in self.newest.get("chains", []))

    def remove_watcher(self) -> None:
        wait_until("the opening balances", lambda: self.is_reconciled_after(0))
        (pid,) = (pid for pid in self.pids if b"\0watch\0" in Path(f"/proc/{pid}/cmdline").read_bytes())
        self.pids.remove(pid)
        os.kill(pid, signal.SIGKILL)
        time.sleep(1)
        self.read_pages()
        for path in self.watcher_dir.glob("journal.*"):
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def append_page(self, rows: list[Json]) -> float:
        """Returns the seconds that the coordinator took."""
        issued_ms = max(int(time.time() * 1000), self.newest["issued_ms"] + 1)
        position = {"number": self.newest["number"] + 1, "previous": self.newest_hash.hex(), "issued_ms": issued_ms}
        self.newest |= position | {"keys": [], "rows": rows}
        page = json.dumps(self.newest, separators=(",", ":")).encode()
        self.newest_hash = tagged_hash("books/page", page)
        signature = sign(self.watcher_dir / "relayer.key", self.newest_hash)
        message = protobuf_field(1, protobuf_field(1, page) + protobuf_field(2, signature))
        coordinator = tomllib.loads((self.root / "cluster.toml").read_text())["coordinator"]
        command: list[str | Path] = ["curl", "-sS", "--http2", "--noproxy", "*", "--include", "--data-binary", "@-"]
        command += ["--cacert", self.root / "ca/ca.pem", "--cert", self.root / "client/tls.pem", "--key", self.root / "client/tls.key"]
        command += ["--connect-to", f"::{coordinator['addr']}", "-H", "content-type: application/grpc", "-H", "te: trailers"]
        url = f"https://{coordinator['server_name']}/quorate.v1.Books/AppendPages"
        started, answer = time.monotonic(), run(*command, url, data=b"\0" + len(message).to_bytes(4) + message)
        if self.newest_hash not in answer:
            sys.exit(f"the coordinator did not store page {self.newest['number']}: {answer!r}")
        return time.monotonic() - started

    def start_watcher(self, addresses: int, proxy: CountingProxy) -> subprocess.Popen[bytes]:
        config = self.watcher_dir / "relayer.toml"
        identity, _ = config.read_text().split("[watch]")
        ignored = tomllib.loads(config.read_text())["watch"]["ignore_wallets"]
        config.write_text(
            f'log = "error"\n{identity}[watch]\nlookahead = {addresses}\nignore_wallets = {ignored}\nallowance_interval = "1d"\n'
            f'[books]\ncalls_per_day = {MAX_CALLS_PER_DAY}\n[chain.local]\nid = "{CHAIN}"\npoll_interval = "1s"\n'
            f'[endpoint.anvil]\nchain = "local"\nurl = "http://127.0.0.1:{proxy.server_port}"\ncalls_per_second = 1000\n'
        )
        watcher = subprocess.Popen([self.quorate, "watcher", "run", "--config", config], stdout=subprocess.DEVNULL)
        self.pids.append(watcher.pid)
        return watcher


def peak_megabytes(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024 / 1e6


def measure(demo: Demo, address_count: int, row_count: int) -> dict[str, float]:
    # The list from a state file is not limited to the range of the demo's watcher, which is replaced below.
    state = str(demo.root / "addresses.state")
    demo.cli("cluster", "save-state", "--out", state)
    offline = ["--state", state, "--policy", json.loads(demo.cli("policy", "show", "--json"))["hash"]]
    listing = demo.cli("key", "address", "--wallet", WALLET, "--count", str(address_count), "--csv", *offline).decode()
    addresses = [cell for line in listing.splitlines() for cell in line.split(",") if cell.startswith("0x")]
    main = json.loads(demo.get(f"/v1/wallets/{WALLET}"))["address"]
    demo.remove_watcher()
    (progress,) = demo.newest["chains"]
    progress["opened_ms"] = START_MS
    rows = generate_rows(row_count, main, addresses, progress["block"])
    pages = iter(lambda: list(islice(rows, PAGE_ROWS)), [])
    results = {"coordinator: store the pages, s": sum(demo.append_page(page) for page in pages)}

    proxy, started, last_page = CountingProxy(demo.connection["rpc_url"]), time.monotonic(), demo.newest["number"]
    watcher = demo.start_watcher(address_count, proxy)

    def has_resumed() -> bool:
        if watcher.poll() is not None:
            sys.exit("the watcher has stopped; its message is above")
        demo.read_pages()
        return bool(demo.newest["number"] > last_page and proxy.readings)

    wait_until("the watcher's recovery", has_resumed)
    results["watcher: recover the journal, s"] = proxy.readings[0][0] - started
    wait_until("a reconciliation pass", lambda: demo.is_reconciled_after(progress["block"]))
    results["watcher: reconciliation pass, calls"], results["watcher: reconciliation pass, s"] = proxy.first_pass()
    results["watcher: peak memory, MB"] = peak_megabytes(watcher.pid)
    # The statements are timed without the load of reconciliation.
    watcher.kill()
    proxy.shutdown()

    query = f"wallet={WALLET}&asset=ETH&month={MONTH}"
    results["HTTP API: a month's statement with its first rows, s"] = seconds(lambda: demo.get(f"/v1/books/statement?{query}"), 5)
    results["HTTP API: the month as CSV, s"] = seconds(lambda: demo.get(f"/v1/books/statement.csv?{query}"), 5)
    statement = ["books", "statement", "--wallet", WALLET, "--asset", "ETH", "--month", MONTH, "--csv", "--allow-stale"]
    results["CLI: the month as CSV, from verified pages, s"] = seconds(lambda: demo.cli(*statement), 5)
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("quorate", help="the path of the program")
    parser.add_argument("--addresses", type=int, default=100_000, help="at most 100,000")
    parser.add_argument("--rows", type=int, default=1_000_000)
    arguments = parser.parse_args()
    sizes, columns = (arguments.rows // 10, arguments.rows), []
    for rows in sizes:
        with tempfile.TemporaryDirectory() as directory:
            demo = Demo(arguments.quorate, Path(directory))
            try:
                columns.append(measure(demo, arguments.addresses, rows))
            finally:
                for pid in demo.pids:
                    if Path(f"/proc/{pid}").exists():
                        os.kill(pid, signal.SIGKILL)
    print(f"| {arguments.addresses:,} deposit addresses | {sizes[0]:,} rows | {sizes[1]:,} rows | ratio |\n|---|---|---|---|")
    for name, small in columns[0].items():
        large, digits = columns[1][name], 2 if name.endswith(", s") else 0
        print(f"| {name} | {small:,.{digits}f} | {large:,.{digits}f} | {large / small:.1f} |")


if __name__ == "__main__":
    main()
