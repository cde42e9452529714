#!/usr/bin/env python3
"""Compares the watcher's processor time per block with few and with many deposit addresses.

Both watchers follow the same anvil chain at the same time. Needs Linux and anvil (on the PATH, or in $QUORATE_ANVIL).

Usage: watcher.py PATH_TO_QUORATE
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
import urllib.request
from pathlib import Path
from typing import Any, TypedDict

import machine

SIZES = [1_000, 100_000]
BLOCKS, TRANSACTIONS = 100, 20
TIMEOUT_SECONDS = 900


class Cost(TypedDict):
    addresses: int
    ms_per_block: float
    megabytes: float


def call(url: str, method: str, *params: object) -> Any:
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
    with urllib.request.urlopen(urllib.request.Request(url, body, {"content-type": "application/json"})) as response:
        return json.load(response)["result"]


class Watcher:
    def __init__(self, quorate: str, cluster: Path, url: str, addresses: int) -> None:
        self.port = machine.free_port()
        config = cluster / f"watcher-{addresses}.toml"
        config.write_text(
            f'id = "watcher"\nkey = "client/initiator.key"\ncluster = "cluster.toml"\njournal = "watcher-{addresses}.db"\nlog = "error"\n'
            'tls = { ca = "ca/ca.pem", crl = "ca/crl.pem", cert = "client/tls.pem", key = "client/tls.key" }\n'
            f'[watch]\nlookahead = {addresses}\nallowance_interval = "1d"\n[metrics]\nlisten = "127.0.0.1:{self.port}"\n'
            f'[chain.local]\nid = "ethereum:31337"\n[endpoint.anvil]\nchain = "local"\nurl = "{url}"\n'
        )
        self.process = subprocess.Popen([quorate, "watcher", "run", "--config", config], stdout=subprocess.DEVNULL)

    def height(self) -> float:
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/metrics") as response:
                lines = response.read().decode().splitlines()
        except OSError:
            return 0
        return next(float(line.split()[-1]) for line in lines if line.startswith("quorate_watcher_block_height"))

    def wait_for(self, height: int) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while self.height() < height:
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the watcher did not reach block {height}")
            time.sleep(1)

    def seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def megabytes(self) -> float:
        return int(Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def follow(quorate: str, cluster: Path, url: str, sizes: list[int], watchers: list[Watcher]) -> list[Cost]:
    call(url, "evm_mine")
    call(url, "evm_setIntervalMining", 0)
    call(url, "evm_setAutomine", False)
    watchers.extend(Watcher(quorate, cluster, url, size) for size in sizes)
    height = int(call(url, "eth_blockNumber"), 16)
    for watcher in watchers:
        watcher.wait_for(height)
    before, sender = [watcher.seconds() for watcher in watchers], call(url, "eth_accounts")[0]
    for block in range(BLOCKS):
        for number in range(TRANSACTIONS):
            # 21,000 gas pays a new account only on a chain without EIP-8037, such as this anvil.
            call(url, "eth_sendTransaction", {"from": sender, "to": f"0xaa{block:019x}{number:019x}", "value": "0x1", "gas": "0x5208"})
        call(url, "evm_mine")
    for watcher in watchers:
        watcher.wait_for(height + BLOCKS)
    return [
        Cost(addresses=size, ms_per_block=(watcher.seconds() - start) * 1000 / BLOCKS, megabytes=watcher.megabytes())
        for size, watcher, start in zip(sizes, watchers, before, strict=True)
    ]


def measure(quorate: str, sizes: list[int]) -> list[Cost]:
    with tempfile.TemporaryDirectory() as directory:
        cluster, connection = Path(directory, "cluster"), Path(directory, "connection.toml")
        demo = [quorate, "demo", "--chain", "--keep-running", "--dir", str(cluster), "--connection", str(connection)]
        subprocess.run(demo, check=True, stdout=subprocess.DEVNULL)
        started = tomllib.loads(connection.read_text())
        watchers: list[Watcher] = []
        try:
            return follow(quorate, cluster, started["rpc_url"], sizes, watchers)
        finally:
            for pid in [int(pid) for pid in started["pids"].split()] + [watcher.process.pid for watcher in watchers]:
                os.kill(pid, signal.SIGKILL)


if __name__ == "__main__":
    for cost in measure(sys.argv[1], SIZES):
        print(f"{cost['addresses']:>7} addresses: {cost['ms_per_block']:5.1f} ms per block, {cost['megabytes']:.0f} MB")
