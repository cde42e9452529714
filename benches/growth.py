#!/usr/bin/env python3
"""Compares builds in processor time: how their costs grow with history and keys, and what large starts cost.

Prints a Markdown table. A cell with two values has a size and ten times that size. Requires Linux, OpenSSL 3 and anvil
(on the PATH, or in $QUORATE_ANVIL), and for --postgres PostgreSQL 15 or later.
"""

import argparse
import json
import os
import socket
import statistics
import sys
import time
import urllib.request
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial

import machine
from charts import number
from metered import MeteredCluster, process_seconds
from trial import INITIATOR, signer
from watcher import call

CHAIN = "ethereum:31337"
ALICE, BOB = signer("alice"), signer("bob")
DRAFT = f"--draft policy.toml {ALICE}"
ETHER_RULES = f"--chain {CHAIN} --initiator backend --daily-limit '1000000 ETH' --approve-above '5 ETH'"
# Amounts in ETH, of which the second needs approvals.
SMALL, LARGE = "0.001", "6"
MAX_PAYOUT_ROWS = 10_000
BUDGET = """[[budget]]
id = "daily"
max = "0.01 ETH"
window = "24h"
above = { require = [{ group = "treasury", min = 2 }] }"""

# Named measurements. A name occurs twice if it is measured at two sizes.
Rows = Iterator[tuple[str, float]]


@dataclass(frozen=True)
class Load:
    runs: int
    # A coordinator counts as idle below this part of one core. A debug build may never reach the full load's.
    idle_cores: float
    # The smaller sizes.
    paid: int
    open: int
    keys: int
    over_budget: int
    approved_rows: int
    # A multiple of the ten seconds between the coordinator's passes over the budgets.
    idle_seconds: int
    addresses: int
    bitcoin_wallets: int
    change_addresses: int


FULL = Load(
    runs=5,
    idle_cores=0.05,
    paid=300,
    open=450,
    keys=50,
    over_budget=2_000,
    approved_rows=5_000,
    idle_seconds=20,
    addresses=100_000,
    bitcoin_wallets=10,
    change_addresses=20_000,
)
SMOKE = Load(
    runs=1,
    idle_cores=1,
    paid=2,
    open=1,
    keys=1,
    over_budget=2,
    approved_rows=2,
    idle_seconds=1,
    addresses=10,
    bitcoin_wallets=1,
    change_addresses=1_000,
)


def random_address() -> str:
    return f"0x{os.urandom(20).hex()}"


def add_service(cluster: MeteredCluster, role: str, chain: str, url: str) -> None:
    cluster.run(f"relayer init --role {role} --ca . --endpoint {chain}={url}")
    cluster.replace(f"clients/{role}/{role}.toml", f'id = "{chain}"', f'id = "{chain}"\npoll_interval = "500ms"')
    cluster.run(f"relayer add clients/{role}/policy-fragment.toml {DRAFT}")


def closed_url(cluster: MeteredCluster) -> str:
    """Returns an endpoint that refuses every connection."""
    reserved = cluster.cleanup.enter_context(socket.socket())
    reserved.bind(("127.0.0.1", 0))
    return f"http://127.0.0.1:{reserved.getsockname()[1]}"


def add_hot_wallet(cluster: MeteredCluster, url: str) -> None:
    cluster.run("key create hot --scheme ecdsa")
    cluster.run(f"wallet add hot --any-recipient {ETHER_RULES} {DRAFT}")
    add_service(cluster, "relayer", CHAIN, url)
    # Transfers are strict by default only since schema 4.
    if "schema = 3" in (cluster.folder / "policy.toml").read_text():
        cluster.replace("policy.toml", 'effect = "allow"', 'effect = "allow"\nacknowledgements = "strict"')


def import_payout(cluster: MeteredCluster, count: int, amount: str, wait: str = "--wait 0") -> None:
    for first in range(0, count, MAX_PAYOUT_ROWS):
        rows = (f"{random_address()},{amount},{os.urandom(8).hex()}\n" for _ in range(min(count - first, MAX_PAYOUT_ROWS)))
        (cluster.folder / "payout.csv").write_text("recipient,amount,reference\n" + "".join(rows))
        cluster.command(f"transfer import payout.csv --wallet hot --asset ETH {INITIATOR} --yes {wait}")


def require_waiting(cluster: MeteredCluster, count: int) -> None:
    found = len(cluster.run(f"transfer list --state waiting --limit {count + 1}")["transfers"])
    if found != count:
        raise RuntimeError(f"{found} transfers wait instead of {count}; adapt this script's policy to the build")


def median_ms(cluster: MeteredCluster, load: Load, name: str, action: Callable[[], object], settles: bool = False) -> Rows:
    """Measures an action. If it `settles`, the work that the coordinator does afterwards counts too."""

    def whole_action() -> None:
        action()
        if settles:
            cluster.settle()

    samples = [cluster.times(whole_action) for _ in range(load.runs)]
    for part in ["commands", "coordinator", "nodes"]:
        yield f"{name}: {part}, ms", 1000 * statistics.median(getattr(sample, part) for sample in samples)


def everyday(cluster: MeteredCluster, load: Load, size: str, lines: list[str]) -> Rows:
    """Measures subcommands and routes of the HTTP API, with one figure for all processes."""
    for line in lines:
        is_route = line.startswith("/")
        samples = [cluster.times(partial(cluster.get if is_route else cluster.command, line)) for _ in range(load.runs)]
        # A route's only command signs its token.
        seconds = (sample.coordinator + sample.nodes + (0 if is_route else sample.commands) for sample in samples)
        yield f"`{line}`, by {size}: ms", 1000 * statistics.median(seconds)


class Payer:
    """Pays transfers on anvil. The relayer and the watcher run only meanwhile, so that they disturb no other measurement."""

    def __init__(self, cluster: MeteredCluster) -> None:
        port = machine.free_port()
        self.cluster = cluster
        self.url = f"http://127.0.0.1:{port}"
        self.submitted = 0
        cluster.spawn(machine.ANVIL, f"--port {port} --quiet --slots-in-an-epoch 1 --block-time 1")
        cluster.wait_for_start("anvil", lambda: call(self.url, "eth_chainId"))

        add_hot_wallet(cluster, self.url)
        add_service(cluster, "watcher", CHAIN, self.url)
        cluster.activate_policy()
        self.address = cluster.run(f"key address hot --chain {CHAIN}")["addresses"][0]["address"]
        call(self.url, "anvil_setBalance", self.address, hex(10**24))

    def submit(self, count: int) -> None:
        import_payout(self.cluster, count, SMALL, "--until approved --wait 600")
        self.submitted += count

    def wait_for_books(self) -> None:
        balance = int(call(self.url, "eth_getBalance", self.address, "latest"), 16)

        def is_booked() -> bool:
            return any(int(total["amount"]) == balance for total in self.cluster.run("books status")["totals"])

        self.cluster.wait_for_start("the books", lambda: self.cluster.run("books status"))
        self.cluster.wait_until("the books", is_booked, pause=2)

    def pay(self, count: int, has_watcher: bool) -> dict[str, float]:
        """Returns each service's milliseconds for a payment, from `approved` until it is final and booked."""
        cluster = self.cluster
        self.submit(count)
        services = {}
        if has_watcher:
            services["watcher"] = cluster.start_service("watcher")
            self.wait_for_books()
        cluster.settle()

        before = cluster.clocks()
        at_start = {role: process_seconds(service.pid) for role, service in services.items()}
        services["relayer"] = cluster.start_service("relayer")
        # Asking the chain costs the coordinator nothing.
        cluster.wait_until(
            "the payments", lambda: int(call(self.url, "eth_getTransactionCount", self.address, "finalized"), 16) >= self.submitted
        )
        cluster.wait_until("final transfers", lambda: not cluster.run("transfer list --state open --limit 1")["transfers"])
        if has_watcher:
            self.wait_for_books()
        cluster.settle()

        after = cluster.clocks()
        seconds = {"coordinator": after.coordinator - before.coordinator, "nodes": after.nodes - before.nodes}
        for role, service in services.items():
            seconds[role] = process_seconds(service.pid) - at_start.get(role, 0)
            cluster.stop(service)
        return {role: 1000 * spent / count for role, spent in seconds.items()}


def paid_history(cluster: MeteredCluster, load: Load) -> Rows:
    """Pays half of the smaller history without a watcher and half with it, and the rest of the larger one as one payout."""
    payer = Payer(cluster)
    alone = payer.pay(load.paid // 2, has_watcher=False)
    watched = payer.pay(load.paid // 2, has_watcher=True)
    yield "A payment without a watcher: coordinator, ms", alone["coordinator"]
    yield "A payment with a watcher, against without: coordinator", watched["coordinator"] / alone["coordinator"]
    yield from with_history(payer, load, watched)

    watched = payer.pay(max(10 * load.paid - payer.submitted, 1), has_watcher=True)
    yield from with_history(payer, load, watched)


def with_history(payer: Payer, load: Load, payment_ms: dict[str, float]) -> Rows:
    cluster = payer.cluster
    newest = cluster.run("transfer list --state final --limit 1")["transfers"][0]["transfer_id"]

    def get_receipt() -> None:
        cluster.run(f"receipt get {newest} --out {os.urandom(8).hex()}.json")

    month = datetime.now(UTC).strftime("%Y-%m")
    lines = [
        "status",
        "wallet list",
        "transfer list",
        "transfer list --state open",
        "transfer balances",
        "request list",
        "request list --all",
        "books status",
        f"books statement --wallet hot --asset ETH --month {month} --csv --allow-stale",
        "audit tail --log coordinator/audit",
        "audit search --log coordinator/audit --actor alice",
        "audit verify --config coordinator/coordinator.toml",
        "audit export --log coordinator/audit --format csv",
        "/v1/cluster",
        "/v1/transfers",
        "/v1/payments",
        "/v1/payments?text=absent",
        "/v1/payments?wallet=hot&min_amount=2000000000000000",
        "/v1/books/totals",
        f"/v1/books/statement?wallet=hot&asset=ETH&month={month}",
        f"/v1/books/statement.csv?wallet=hot&asset=ETH&month={month}",
    ]
    yield "Paid transfers", payer.submitted
    for role, ms in payment_ms.items():
        yield f"A payment with a watcher: {role}, ms", ms
    yield from median_ms(cluster, load, "A receipt", get_receipt)
    yield from everyday(cluster, load, "paid transfers", lines)
    yield from median_ms(cluster, load, "A one-row payout", partial(payer.submit, 1), settles=True)


def open_transfers(cluster: MeteredCluster, load: Load) -> Rows:
    add_hot_wallet(cluster, closed_url(cluster))
    cluster.run(f"wallet add listed --from-key hot --path m/7 --list-delay 0s {ETHER_RULES} {DRAFT}")
    cluster.activate_policy()

    def add_address() -> None:
        opened = cluster.command(f"address add {random_address()} --label {os.urandom(8).hex()} {ALICE} --yes --json")
        cluster.run(f"proposal sign {json.loads(opened)['proposals'][0]['id']} {BOB} --yes")

    for added, total in [(load.open, load.open), (9 * load.open, 10 * load.open)]:
        import_payout(cluster, added, LARGE)
        require_waiting(cluster, total)
        cluster.settle()
        yield "Open transfers", total
        yield from median_ms(cluster, load, "An address addition", add_address, settles=True)

    database_before = cluster.database_seconds()
    cluster.restart_coordinator()
    cluster.wait_for_start("the cluster", lambda: all(node["rtt_us"] for node in cluster.run("cluster status")["nodes"]))
    cluster.settle(seconds=3)
    yield f"Restart with {10 * load.open:,} open transfers: coordinator, s", cluster.clocks().coordinator - database_before


def over_budget(cluster: MeteredCluster, load: Load) -> Rows:
    add_hot_wallet(cluster, closed_url(cluster))
    cluster.append("policy.toml", BUDGET)
    cluster.activate_policy()
    # Ten transfers fit the budget.
    import_payout(cluster, 10, SMALL, "--until approved")
    import_payout(cluster, load.over_budget, SMALL)
    require_waiting(cluster, load.over_budget)
    cluster.settle()

    # The passes that follow the last transfer's arrival are no idle work.
    time.sleep(1.5 * load.idle_seconds)
    seconds = cluster.times(partial(time.sleep, load.idle_seconds)).coordinator
    yield f"Idle with {load.over_budget:,} transfers over a budget: coordinator, ms a second", 1000 * seconds / load.idle_seconds


def payout_approval(cluster: MeteredCluster, load: Load) -> Rows:
    add_hot_wallet(cluster, closed_url(cluster))
    cluster.activate_policy()
    import_payout(cluster, load.approved_rows, LARGE)
    require_waiting(cluster, load.approved_rows)

    # The approvers have the default rate limit.
    cluster.replace("coordinator/coordinator.toml", "requests_per_second = 100000\nburst = 100000", "")
    cluster.restart_coordinator()
    cluster.wait_for_start("the cluster", lambda: all(node["rtt_us"] for node in cluster.run("cluster status")["nodes"]))

    for name, approver in [("first", ALICE), ("second", BOB)]:
        cluster.settle(seconds=3)
        started = time.monotonic()
        reply = cluster.run(f"approve payout.csv --initiator backend --wallet hot --asset ETH {approver} --yes")
        elapsed = time.monotonic() - started
        if reply["approved"] != load.approved_rows:
            raise RuntimeError(f"{reply['approved']} rows were approved instead of {load.approved_rows}")
        yield f"Approving a payout of {load.approved_rows:,} rows, {name} approver: elapsed s", elapsed


def derivation(cluster: MeteredCluster, load: Load) -> Rows:
    cluster.run("key create hot --scheme ecdsa")
    for path in ["m/0", "m/44/60/0/0"]:
        derive = partial(cluster.command, f"key address hot --chain {CHAIN} --path {path} --count {load.addresses}")
        yield f"Deriving {load.addresses:,} addresses below `{path}`: s", cluster.times(derive).commands


def bitcoin_watcher(cluster: MeteredCluster, load: Load) -> Rows:
    """Measures the time until every address is watched, for which the watcher needs no chain."""
    chain = "bitcoin:regtest"
    rules = f"--chain {chain} --daily-limit '1 BTC' --approve-above '0.1 BTC' --max-change-index {load.change_addresses - 1}"
    for wallet in range(load.bitcoin_wallets):
        cluster.run(f"key create bitcoin-{wallet} --scheme ecdsa")
        cluster.run(f"wallet add bitcoin-{wallet} {rules} {DRAFT}")
    add_service(cluster, "watcher", chain, closed_url(cluster))
    cluster.activate_policy()
    port = machine.free_port()
    cluster.append("clients/watcher/watcher.toml", f'[metrics]\nlisten = "127.0.0.1:{port}"')

    def watched_addresses() -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as response:
            lines = response.read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith("quorate_watcher_addresses"))

    started = time.monotonic()
    watcher = cluster.start_service("watcher")
    cluster.wait_for_start("the watcher", lambda: watched_addresses() >= 0)
    # A wallet has three branches for change.
    expected = load.bitcoin_wallets * 3 * load.change_addresses
    cluster.wait_until("the watcher's addresses", lambda: watched_addresses() >= expected, pause=0.2)

    name = f"Watcher's first start with {load.bitcoin_wallets} Bitcoin wallets"
    yield f"{name}: s", process_seconds(watcher.pid)
    yield f"{name}: elapsed s", time.monotonic() - started
    yield f"{name}: peak MiB", int(machine.field(f"/proc/{watcher.pid}/status", "VmHWM").split()[0]) / 1024


def many_keys(cluster: MeteredCluster, load: Load) -> Rows:
    add_hot_wallet(cluster, closed_url(cluster))
    cluster.activate_policy()

    def create_key() -> None:
        cluster.run(f"key create key-{os.urandom(8).hex()}")

    lines = ["status", "key list", "key show hot", "key address hot", "wallet list", "/v1/nodes", "/v1/wallets"]
    for total in [load.keys, 10 * load.keys]:
        for _ in range(total - len(cluster.run("key list")["keys"])):
            create_key()
        cluster.settle()
        yield "Keys", total
        yield from everyday(cluster, load, "keys", lines)
        idle = cluster.times(partial(time.sleep, load.idle_seconds / 5))
        yield "Idle, by keys: ms a second", 1000 * (idle.coordinator + idle.nodes) / (load.idle_seconds / 5)
        yield from median_ms(cluster, load, "One more key", create_key)


CASES: dict[str, Callable[[MeteredCluster, Load], Rows]] = {
    "paid": paid_history,
    "open": open_transfers,
    "budget": over_budget,
    "derivation": derivation,
    "bitcoin": bitcoin_watcher,
    "keys": many_keys,
    "approval": payout_approval,
}


def cell(values: list[float]) -> str:
    text = " → ".join(f"{value:,}" if isinstance(value, int) else number(value) for value in values)
    return f"{text} ({values[1] / values[0]:.2f}x)" if len(values) == 2 and values[0] else text


def compare(builds: dict[str, str], cases: list[str], load: Load, has_postgres: bool) -> None:
    print(f"| measure | {' | '.join(builds)} | first build against last |\n|{'---|' * (2 + len(builds))}")
    for case in cases:
        table: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
        for build, program in builds.items():
            print(f"{case}: {build}", file=sys.stderr)
            with ExitStack() as cleanup:
                for name, value in CASES[case](MeteredCluster(program, cleanup, has_postgres, load.idle_cores), load):
                    table[name][build].append(value)

        for name, by_build in table.items():
            columns = list(by_build.values())
            ratio = f"{columns[0][-1] / columns[-1][-1]:.2f}x" if columns[-1][-1] else ""
            print(f"| {name} | {' | '.join(map(cell, columns))} | {ratio} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="+", metavar="NAME=PROGRAM")
    parser.add_argument("--postgres", action="store_true", help="use PostgreSQL, and count its time as the coordinator's")
    parser.add_argument("--smoke", action="store_true", help="run tiny loads")
    parser.add_argument("--only", nargs="+", choices=CASES, default=list(CASES), metavar="CASE", help=f"from {', '.join(CASES)}")
    parser.add_argument("--size", type=int, metavar="N", help="the smaller number of paid and of open transfers")
    options = parser.parse_args()
    for build in options.builds:
        if not os.path.isfile(build.partition("=")[2]):
            parser.error(f"{build} names no program; give a name and a path, such as new=target/release/quorate")

    load = SMOKE if options.smoke else FULL
    if options.size is not None:
        if options.size < 2:
            parser.error("--size must be at least 2")
        load = replace(load, paid=options.size, open=options.size)
    compare(dict(build.split("=", 1) for build in options.builds), options.only, load, options.postgres)


if __name__ == "__main__":
    main()
