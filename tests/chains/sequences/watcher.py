"""Checks that the books of a real watcher hold all of a Bitcoin wallet's coins after a sample of requests."""

import json
import random
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from chain_node import rpc

from .bitcoin import BitcoinRuntime
from .generator import Generator
from .model import GAP_LIMIT, LAST_CHANGE_INDEX, LAYOUTS, KeyPath, Owner, Request
from .policies import Cluster, with_change_bound

# Its deposit addresses are few, so the watcher sees them all. Its change bound is beyond the watcher's lookahead.
LAYOUT = LAYOUTS[-1]
ARBITRARY_REQUESTS = 12
PATIENCE_SECONDS = 300


def install_and_lower_bound(cluster: Cluster, file: Path) -> None:
    """Installs a policy, then lowers its change bound, so that a new watcher must learn the higher one from the history."""
    (proposal,) = cluster.cli(f"proposal open {file} --yes", "alice")["proposals"]
    cluster.cli(f"proposal sign {proposal['id']} --yes", "bob")

    lowered = Path("lowered.toml")
    cluster.cli(f"policy edit {lowered} --no-editor --previous {file}", "alice")
    lowered.write_text(with_change_bound(lowered.read_text(), GAP_LIMIT - 1))
    reply = cluster.cli(f"proposal open {lowered} --yes", "alice")
    assert reply["complete"], f"one governor must be able to lower the bound: {reply}"


@contextmanager
def running_watcher(cluster: Cluster) -> Iterator[None]:
    config = Path("custody/clients/watcher/watcher.toml")
    config.write_text(f'{config.read_text()}\n[books]\nscan_interval = "2s"\n')
    command = [str(cluster.program), "watcher", "run", "--config", str(config)]
    with Path("watcher.log").open("w") as log, subprocess.Popen(command, env=cluster.environment, stdout=log, stderr=log) as process:
        try:
            yield
        finally:
            process.terminate()


def settle(cluster: Cluster, runtime: BitcoinRuntime) -> None:
    """Mines empty blocks until the books are reconciled up to the present one."""
    height = rpc(runtime.url, "getblockcount")
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        rpc(runtime.url, "generatetodescriptor", 2, "raw(51)")
        chains = json.loads(cluster.run("books status --json", "backend").stdout).get("chains", [])
        if any((chain.get("reconciled_block") or 0) >= height for chain in chains):
            return
        time.sleep(1)
    raise TimeoutError(f"the books did not reach block {height}:\n{Path('watcher.log').read_text()[-4_000:]}")


def requests(rng: random.Random, generator: Generator) -> Iterator[Request]:
    """Yields change to each edge of each branch, then arbitrary requests.

    Only change goes to hidden addresses here. The books rightly lack what a third party or a counted payment sends there.
    """
    for branch in LAYOUT.change_branches():
        for index in (LAYOUT.last_change, LAYOUT.last_change + 1, LAST_CHANGE_INDEX):
            yield Request("backend", "raw", [LAYOUT.main], [], (*branch, index), names_source=False)

    def visible(path: KeyPath) -> KeyPath:
        return rng.choice(generator.change) if LAYOUT.role(path, has_change=True) == "hidden" else path

    for _ in range(ARBITRARY_REQUESTS):
        request = generator.arbitrary_request() if rng.random() < 0.5 else generator.redirected_request()
        sources = list(dict.fromkeys(map(visible, request.sources)))
        payments = [(None if owner is None else visible(owner), amount) for owner, amount in request.payments]
        yield replace(request, sources=sources, payments=payments)


def compare_books(cluster: Cluster, runtime: BitcoinRuntime, rng: random.Random) -> tuple[int, list[str]]:
    """Executes whatever the policy does not deny. Returns the number of such requests, and a report if the books differ."""
    cluster.init_services(runtime, runtime.url.replace("//", "//test:test@"))
    file = Path("policy.toml")
    policy = cluster.write_policy(file, runtime, LAYOUT)
    # Without their fragments, `cluster run` starts no service that would spend the coins itself.
    for fragment in Path("custody/clients").glob("*/policy-fragment.toml"):
        fragment.unlink()
    install_and_lower_bound(cluster, file)

    runtime.reset()
    generator = Generator(rng, runtime, LAYOUT)
    owners: set[Owner] = set()
    executed: list[str] = []
    with running_watcher(cluster):
        settle(cluster, runtime)
        for request in requests(rng, generator):
            generator.fund(request)
            owners.update(request.sources, (owner for owner, _ in request.payments), [request.change])
            transaction, answer = policy.evaluate(request)
            if answer["verdict"] != "denied":
                transaction.execute()
                executed.append(str(request))
        settle(cluster, runtime)
        booked = sum(int(json.loads(row)["amount"]) for row in cluster.run("books rows", "backend").stdout.splitlines())

    # Books that match prove nothing if change at the bound was denied.
    assert len(executed) >= len(LAYOUT.change_branches()), f"too few requests were allowed: {executed}"
    held = sum(runtime.balance(owner, "coin") for owner in owners - {None})
    return len(executed), [] if booked == held else [*executed, f"the books have {booked} satoshi, but the chain has {held}"]
