#!/usr/bin/env python3
"""Compares builds in turn: their waits for a PostgreSQL that is 1 ms away, their rates, and their memory on SQLite.

Prints a Markdown table of medians, with ratios to the last build. Requires Linux, PostgreSQL 15 or later, and anvil
(on the PATH, or in $QUORATE_ANVIL). As root, it delays the nodes' packets, and otherwise their streams.
`report.py deployment` measures one build for the benchmarks page.
"""

import argparse
import os
import re
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import machine
import packets
from charts import number
from proxy import DelayingProxy, added_ms, delay_for
from service import SCHEMES
from trial import INITIATOR, NODES, TrialCluster, signer
from watcher import call

DATABASE_MS = 1
NODES_MS = 50
# After one idle second, a signer checks for VM snapshots before it signs.
PAUSE_SECONDS = 1.5
EVM_CHAIN = "ethereum:31337"
# Each wallet's scheme, chain and coin.
WALLETS = {
    "ed25519": ("ed25519", "solana:devnet", "SOL"),
    "ecdsa": ("ecdsa", EVM_CHAIN, "ETH"),
    "relayed": ("ecdsa", EVM_CHAIN, "ETH"),
}
RECIPIENTS = {
    "ed25519": "7tj9biW3KRJ7EEWmVUGigHiouCTXhV2dzcyvwma7Cyu7",
    "ecdsa": "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed",
}
DRAFT = f"--draft policy.toml {signer('alice')}"
RELAYER_CONFIG = "clients/relayer/relayer.toml"
BUDGET = """
[[budget]]
id = "daily"
match = { wallet = ["relayed"] }
max = "1000 ETH"
window = "24h"
above = { require = [{ group = "treasury", min = 2 }] }
"""

# The metrics of one run, by name.
Sample = dict[str, float]


@dataclass(frozen=True)
class Load:
    runs: int
    in_flight: int
    seconds: int
    # The numbers of payments or transfers in one run.
    sequential: int
    transfers: int
    on_sqlite: int
    in_blocks: int
    # The block time for `in_blocks`, and the relayer's settings of `max_in_flight`.
    block_seconds: int
    windows: tuple[int, ...]


FULL = Load(
    runs=3,
    in_flight=64,
    seconds=6,
    sequential=20,
    transfers=500,
    on_sqlite=1500,
    # A multiple of each window, so that the last block is full too.
    in_blocks=768,
    # Ethereum's block time and default window, and a larger window.
    block_seconds=12,
    windows=(64, 256),
)
SMOKE = Load(runs=1, in_flight=4, seconds=1, sequential=2, transfers=3, on_sqlite=8, in_blocks=4, block_seconds=1, windows=(2,))


class Distance:
    """Puts the nodes `NODES_MS` away. Create it before anything that listens on a port."""

    def __init__(self, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        try:
            cleanup.enter_context(packets.delayed(NODES_MS))
            self.delays = "packets"
        except OSError as error:
            print(f"cannot delay packets, so streams are delayed: {error}", file=sys.stderr)
            self.delays = "streams"

    def address_of(self, port: int) -> str:
        if self.delays == "packets":
            return f"{packets.REMOTE}:{port}"
        proxy = self.cleanup.enter_context(closing(DelayingProxy(port, delay_for(NODES_MS))))
        return f"127.0.0.1:{proxy.port}"


class Deployment(TrialCluster):
    """A cluster on SQLite, or with a distant PostgreSQL, a relayer and a watcher. Clients are beside the coordinator."""

    def __init__(self, program: str, cleanup: ExitStack, load: Load, has_postgres: bool, distance: Distance | None = None) -> None:
        self.database = start_database(cleanup) if has_postgres else None
        url = self.database and f"postgres://quorate@127.0.0.1:{self.database.port}/quorate?sslmode=disable"
        super().__init__(program, cleanup, f"--postgres {url}" if url else "")
        self.anvil_port = machine.free_port()
        self.anvil_url = f"http://127.0.0.1:{self.anvil_port}"
        self.edit("coordinator/coordinator.toml", r"\Z", "\n[limits]\nrequests_per_second = 100000\nburst = 100000\n")
        if distance:
            self.delay_nodes(distance)
        self.start()

        for name, (scheme, chain, coin) in WALLETS.items():
            key = self.run(f"key create {name} --scheme {scheme}")["key_id"]
            recipients = "--list-delay 0s" if name == "relayed" else "--any-recipient"
            rules = f"{recipients} --initiator backend --daily-limit '5000 {coin}' --approve-above '5 {coin}'"
            self.run(f"wallet add {name} --from-key {key} --chain {chain} {rules} {DRAFT}")
        if has_postgres:
            self.add_chain_services()
        self.make_strict()
        self.activate_policy()

        # The first payments prepare statements and fetch nonces.
        for scheme in SCHEMES:
            self.pay(scheme, requests=4)
        if has_postgres:
            self.recipients = [f"0x{os.urandom(20).hex()}" for _ in range(max(load.transfers, load.in_blocks))]
            self.list_recipients()
            self.spawn(self.program, "watcher run --config clients/watcher/watcher.toml")
            self.wait_for_start("the watcher", self.booked_rows)
            self.spawn(self.program, f"relayer run --config {RELAYER_CONFIG}")
            self.transfer(1)

    def edit(self, name: str, pattern: str, replacement: str) -> None:
        file = self.folder / name
        text, count = re.subn(pattern, replacement, file.read_text())
        if not count:
            raise RuntimeError(f"{name} lacks {pattern}; adapt this script to the build's configuration")
        file.write_text(text)

    def delay_nodes(self, distance: Distance) -> None:
        if distance.delays == "packets":
            # Delayed packets arrive at another address of the benchmark's own namespace.
            self.edit("coordinator/coordinator.toml", f'listen = "127.0.0.1:{self.port}"', f'listen = "0.0.0.0:{self.port}"')
        (self.folder / "distant.toml").write_text((self.folder / "cluster.toml").read_text())
        self.edit("distant.toml", f"127.0.0.1:{self.port}", distance.address_of(self.port))
        for node in NODES:
            self.edit(f"{node}/node.toml", r'"[./]*cluster\.toml"', '"../distant.toml"')

    def add_chain_services(self) -> None:
        mining = "--slots-in-an-epoch 1 --block-time 1 --mixed-mining"
        self.spawn(machine.ANVIL, f"--port {self.anvil_port} --quiet {mining}")
        self.wait_for_start("anvil", lambda: call(self.anvil_url, "eth_chainId"))
        address = self.run(f"key address relayed --chain {EVM_CHAIN}")["addresses"][0]["address"]
        call(self.anvil_url, "anvil_setBalance", address, hex(10**21))

        for role in ["relayer", "watcher"]:
            self.run(f"relayer init --role {role} --ca . --endpoint {EVM_CHAIN}={self.anvil_url}")
            self.edit(f"clients/{role}/{role}.toml", f'id = "{EVM_CHAIN}"', r'\g<0>\npoll_interval = "200ms"')
            wallets = "--wallet relayed" if role == "relayer" else ""
            self.run(f"relayer add clients/{role}/policy-fragment.toml {wallets} {DRAFT}")
        self.edit("policy.toml", r"\Z", BUDGET)

    def make_strict(self) -> None:
        """Gives transfers the acknowledgements of a real cluster, which the drafts of earlier builds lack."""
        draft = (self.folder / "policy.toml").read_text()
        if 'acknowledgements = "majority"' in draft:
            self.edit("policy.toml", 'acknowledgements = "majority"', 'acknowledgements = "strict"')
        elif re.search(r"(?m)^schema = [123]$", draft):
            self.edit("policy.toml", r"(?m)^schema = \d$", "schema = 3")
            self.edit("policy.toml", r'(?m)^match = \{ wallet = \[?"relayed".* kind = .*$', r'\g<0>\nacknowledgements = "strict"')

    def list_recipients(self) -> None:
        rows = (f"{address},payee-{index}\n" for index, address in enumerate(self.recipients))
        (self.folder / "addresses.csv").write_text("address,label\n" + "".join(rows))
        command = self.run(f"address import addresses.csv {signer('alice')} --yes")["next"]
        self.run(f"{command.removeprefix('quorate ')} {signer('bob')} --yes")

    def booked_rows(self) -> int:
        return int(self.run("books status")["rows"])

    def waits(self) -> int:
        return self.database.waits() if self.database else 0

    def pay(self, scheme: str, in_flight: int = 1, requests: int = 1_000_000, seconds: int = 60) -> Sample:
        before = self.waits()
        load = f"--concurrency {in_flight} --requests {requests} --seconds {seconds}"
        report = self.run(f"cluster bench --wallet {scheme} --to {RECIPIENTS[scheme]} {INITIATOR} {load}")
        if report["failed"]:
            raise RuntimeError(f"payments failed: {report['errors']}; repeat on an idle machine")

        peaks = [int(machine.field(f"/proc/{service.pid}/status", "VmHWM").split()[0]) for service in self.services]
        return {
            "per second": report["per_second"],
            "ms": report["latency_ms"]["p50"],
            "waits": (self.waits() - before) / report["signed"],
            "coordinator's peak MiB": peaks[0] / 1024,
            "all services' peak MiB": sum(peaks) / 1024,
        }

    def write_payout(self, count: int) -> None:
        rows = (f"{address},0.000001,{os.urandom(8).hex()}\n" for address in self.recipients[:count])
        (self.folder / "payout.csv").write_text("recipient,amount,reference\n" + "".join(rows))

    def import_payout(self, until: str) -> float:
        """Returns the seconds until all transfers of the payout file have reached a state."""
        started = time.monotonic()
        options = f"--wallet relayed --asset ETH {INITIATOR} --allow-repeats --yes --wait 600"
        self.run(f"transfer import payout.csv {options} --until {until}")
        return time.monotonic() - started

    def transfer(self, count: int) -> Sample:
        """Pays a payout file. The time ends when all transfers are mined, and the waits when all are in the books."""
        self.write_payout(count)
        before = self.waits()
        rows = self.booked_rows() + count
        seconds = self.import_payout("included")
        self.import_payout("final")
        self.wait_for_start("the booking of the transfers", lambda: self.booked_rows() >= rows)
        return {"per second": count / seconds, "ms": seconds * 1000, "waits": (self.waits() - before) / count}

    def address_rate(self, count: int, block_seconds: int, window: int) -> float:
        """Returns the transfers mined per second with one block and one poll per block time, which stays in force."""
        call(self.anvil_url, "evm_setIntervalMining", block_seconds)
        relayer = self.services.pop()
        relayer.terminate()
        relayer.wait()
        settings = f'poll_interval = "{block_seconds}s"\nmax_in_flight = {window}'
        self.edit(RELAYER_CONFIG, r"(?m)^poll_interval = .*(\nmax_in_flight = .*)?", settings)
        self.spawn(self.program, f"relayer run --config {RELAYER_CONFIG}")

        # The first transfer waits until the new relayer has taken over.
        self.write_payout(1)
        self.import_payout("included")
        self.write_payout(count)
        return count / self.import_payout("included")


def start_database(cleanup: ExitStack) -> DelayingProxy:
    [url] = cleanup.enter_context(machine.postgres(machine.require_postgres(), ["quorate"]))
    proxy = DelayingProxy(urlsplit(url).port or 0, delay_for(DATABASE_MS), counts_waits=True)
    return cleanup.enter_context(closing(proxy))


def medians_in_turns(cases: dict[str, Callable[[], Sample]], runs: int, pause: float = 0) -> dict[str, Sample]:
    samples = defaultdict(list)
    for run in range(1, runs + 1):
        for name, case in cases.items():
            time.sleep(pause)
            sample = case()
            print(f"run {run}: {name}: {sample['per second']:.1f} a second", file=sys.stderr)
            samples[name].append(sample)
    return {name: {metric: statistics.median(sample[metric] for sample in taken) for metric in taken[0]} for name, taken in samples.items()}


def measure(program: str, is_smoke: bool) -> dict[str, Any]:
    """Measures the benchmarks page's section."""
    load = SMOKE if is_smoke else FULL
    added = added_ms(delay_for(DATABASE_MS))
    with ExitStack() as cleanup:
        distance = Distance(cleanup)
        cluster = Deployment(program, cleanup, load, has_postgres=True, distance=distance)
        cases: dict[str, Callable[[], Sample]] = {}
        for scheme in SCHEMES:
            cases[f"{scheme} idle"] = partial(cluster.pay, scheme, requests=1)
            cases[f"{scheme} sequential"] = partial(cluster.pay, scheme, requests=load.sequential)
            cases[f"{scheme} busy"] = partial(cluster.pay, scheme, load.in_flight, seconds=load.seconds)
        cases["transfer idle"] = partial(cluster.transfer, 1)
        cases["transfer busy"] = partial(cluster.transfer, load.transfers)
        medians = medians_in_turns(cases, load.runs, PAUSE_SECONDS)
        rates = {window: cluster.address_rate(load.in_blocks, load.block_seconds, window) for window in load.windows}
    return {"load": vars(load), "added_ms": added, "delays": distance.delays, "cases": medians, "address_rates": rates}


def compare(builds: dict[str, str], load: Load) -> None:
    def print_rows(title: str, case: Callable[[Deployment], Sample], runs: int, metrics: list[str]) -> None:
        medians = medians_in_turns({name: partial(case, cluster) for name, cluster in clusters.items()}, runs)
        for metric in metrics:
            *others, baseline = (sample[metric] for sample in medians.values())
            cells = [*(f"{number(value)} ({value / baseline:.2f}x)" for value in others), number(baseline)]
            print(f"| {title} | {metric} | {' | '.join(cells)} |", flush=True)

    print(f"The proxy adds {added_ms(delay_for(DATABASE_MS)):.2f} ms to a round trip to PostgreSQL.\n")
    print(f"| load | metric | {' | '.join(builds)} |\n|{'---|' * (2 + len(builds))}")
    pay = partial(Deployment.pay, scheme="ed25519", in_flight=load.in_flight)
    pay_alone = partial(pay, in_flight=1, requests=load.sequential)
    busy = f"{load.in_flight} Solana payments in flight"

    with ExitStack() as cleanup:
        clusters = {name: Deployment(program, cleanup, load, has_postgres=True) for name, program in builds.items()}
        metrics = ["waits", "per second"]
        print_rows("PostgreSQL, one Solana payment", pay_alone, load.runs, metrics)
        print_rows(f"PostgreSQL, {busy}", partial(pay, seconds=load.seconds), load.runs, metrics)
        print_rows("PostgreSQL, relayed transfers", partial(Deployment.transfer, count=load.transfers), 1, metrics)

    with ExitStack() as cleanup:
        distance = Distance(cleanup)
        clusters = {name: Deployment(program, cleanup, load, True, distance) for name, program in builds.items()}
        relay = partial(Deployment.transfer, count=load.transfers)
        print_rows(f"Nodes {NODES_MS} ms away, relayed transfers", relay, load.runs, ["per second", "waits"])
        for scheme, label in SCHEMES.items():
            pay_with = partial(Deployment.pay, scheme=scheme, seconds=load.seconds)
            title = f"Nodes {NODES_MS} ms away, {label}"
            print_rows(f"{title}, one payment", partial(pay_with, requests=load.sequential), load.runs, ["ms"])
            under_load = partial(pay_with, in_flight=load.in_flight)
            print_rows(f"{title}, {load.in_flight} in flight", under_load, load.runs, ["per second"])

    with ExitStack() as cleanup:
        clusters = {name: Deployment(program, cleanup, load, has_postgres=False) for name, program in builds.items()}
        metrics = ["per second", "coordinator's peak MiB", "all services' peak MiB"]
        # Small differences need more runs, and memory needs equal numbers of payments.
        print_rows(f"SQLite, {busy}", partial(pay, requests=load.on_sqlite), 3 * load.runs, metrics)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="+", metavar="NAME=PROGRAM")
    parser.add_argument("--smoke", action="store_true", help="run tiny loads")
    options = parser.parse_args()
    for build in options.builds:
        if not os.path.isfile(build.partition("=")[2]):
            parser.error(f"{build} names no program; give a name and a path, such as new=target/release/quorate")
    compare(dict(build.split("=", 1) for build in options.builds), SMOKE if options.smoke else FULL)


if __name__ == "__main__":
    main()
