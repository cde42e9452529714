"""Checks that limits count everything that leaves a wallet or reaches a deposit address.

Generates sequences of two to four requests, by every key of a policy that the CLI writes. Each request that
`quorate policy eval` does not deny is executed, as if it had its approvals, and must keep sequences/invariants.py.
`policy eval` has an empty ledger, so rolling sums and replacements are not covered.

A further sample on Bitcoin runs with a real watcher, whose books must then have the balance that the chain has.

QUORATE_ANVIL names anvil, and QUORATE_BITCOIND a Bitcoin node to use in place of litecoind.
"""

import argparse
import os
import random
import shlex
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, chdir, contextmanager
from pathlib import Path

from chain_node import bitcoin_node
from embit.bip32 import HDKey
from embit.ec import PrivateKey
from evm_differential import anvil
from sequences.bitcoin import BitcoinRuntime
from sequences.evm import EvmRuntime
from sequences.generator import Generator
from sequences.invariants import violations
from sequences.model import LAYOUTS, Request, Runtime, balances
from sequences.policies import SECRET, Cluster, Policy
from sequences.solana import SolanaRuntime
from sequences.watcher import compare_books

# The signature scheme of each target. Sequences take turns among the targets, and then among the layouts.
TARGETS = {"P2TR": "bip340", "P2WPKH": "ecdsa", "EVM": "ecdsa", "Solana": "ed25519"}
# Enough for each of a target's honest requests, which are at most seven, under each layout.
SAMPLE = len(TARGETS) * len(LAYOUTS) * 7


def start_runtime(stack: ExitStack, target: str, chain_code: bytes) -> Runtime:
    if target == "Solana":
        return SolanaRuntime(SECRET, chain_code)
    root = HDKey(PrivateKey(SECRET), chain_code)
    if target == "EVM":
        port = stack.enter_context(anvil(os.environ["QUORATE_ANVIL"]))
        return EvmRuntime(f"http://127.0.0.1:{port}", root)
    return BitcoinRuntime(stack.enter_context(bitcoin_node()), root, is_taproot=target == "P2TR")


@contextmanager
def set_up(program: Path, target: str) -> Iterator[list[Policy]]:
    """Starts the target's chain, and yields a policy for each layout."""
    with tempfile.TemporaryDirectory(prefix="quorate-sequences-") as home, chdir(home), ExitStack() as stack:
        cluster = Cluster(program)
        with cluster.running(TARGETS[target]) as chain_code:
            runtime = start_runtime(stack, target, chain_code)
            cluster.init_services(runtime)
            policies = [cluster.write_policy(Path(f"policy-{index}.toml"), runtime, layout) for index, layout in enumerate(LAYOUTS)]
        yield policies


def submit(policy: Policy, request: Request, honest_name: str | None) -> tuple[str, list[str]]:
    """Evaluates a request, executes it unless it is denied, and returns the verdict and the problems."""
    transaction, answer = policy.evaluate(request)
    verdict = answer["verdict"]
    if honest_name and verdict != "sign":
        return verdict, [f"honest {honest_name} not signed: {answer.get('reasons')}"]
    if verdict == "denied":
        return verdict, []

    runtime = policy.runtime
    before = {asset: balances(runtime, request, asset) for asset in runtime.assets if asset in ("coin", request.asset)}
    transaction.execute()

    problems: list[str] = []
    for asset, earlier in before.items():
        changes = balances(runtime, request, asset)
        changes.subtract(earlier)
        problems += violations(runtime, policy.layout, request, answer, asset, changes)
    return verdict, problems


def run_sequence(policy: Policy, rng: random.Random, turn: int, totals: Counter[str]) -> list[str]:
    """Runs one honest request among arbitrary ones. Returns a report if there is a problem."""
    generator = Generator(rng, policy.runtime, policy.layout)
    honest = list(generator.honest_requests().items())
    requests: list[tuple[str | None, Request]] = [honest[turn % len(honest)]]
    for _ in range(rng.choice([1, 1, 2, 3])):
        requests.append((None, generator.arbitrary_request() if rng.random() < 0.7 else generator.redirected_request()))
    rng.shuffle(requests)

    policy.runtime.reset()
    report = [f"wallet add {policy.layout.options}"]
    for honest_name, request in requests:
        generator.fund(request)
        verdict, problems = submit(policy, request, honest_name)
        totals["honest" if honest_name else verdict] += 1
        report.append(f"{verdict}: {policy.selector(request)}, {request}")
        if problems:
            return report + problems
    return []


def run_target(program: Path, target: str, seed: int, numbers: list[int]) -> Counter[str]:
    totals: Counter[str] = Counter()
    with set_up(program, target) as policies:
        for number in numbers:
            turn, layout = divmod(number // len(TARGETS), len(LAYOUTS))
            replay = f"replay it with: {shlex.join([sys.executable, __file__, str(program)])} --seed {seed} --only {number}"
            try:
                report = run_sequence(policies[layout], random.Random(f"{seed}/{number}"), turn, totals)
            except BaseException:
                print(f"{target}: sequence {number} did not finish; {replay}")
                raise
            if report:
                totals["failed"] += 1
                print(f"{target}: sequence {number} failed", *report, replay, sep="\n  ", flush=True)
    return totals


def run_watcher(program: Path, seed: int) -> bool:
    """Runs the sample with a real watcher, and returns whether its books match the chain."""
    with tempfile.TemporaryDirectory(prefix="quorate-watcher-") as home, chdir(home), bitcoin_node() as url:
        cluster = Cluster(program)
        with cluster.running(TARGETS["P2TR"]) as chain_code:
            runtime = BitcoinRuntime(url, HDKey(PrivateKey(SECRET), chain_code), is_taproot=True)
            executed, report = compare_books(cluster, runtime, random.Random(f"{seed}/watcher"))

    if report:
        print("watcher: the sample failed", *report, f"replay it with: --seed {seed} --only-watcher", sep="\n  ", flush=True)
    else:
        print(f"watcher, seed {seed}: the books match the chain after {executed} requests", flush=True)
    return not report


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("quorate", type=Path)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=SAMPLE, help="the number of sequences on all chains together")
    parser.add_argument("--only", type=int, metavar="NUMBER", help="run only this sequence")
    parser.add_argument("--only-watcher", action="store_true", help="run only the sample with a watcher")
    args = parser.parse_args()
    if args.only_watcher:
        return 0 if run_watcher(args.quorate.resolve(), args.seed) else 1
    if args.count < SAMPLE:
        parser.error(f"--count is too low to try every honest request; pass at least {SAMPLE}")

    numbers: dict[str, list[int]] = {}
    for number in range(args.count) if args.only is None else [args.only]:
        numbers.setdefault(list(TARGETS)[number % len(TARGETS)], []).append(number)
    with ProcessPoolExecutor(len(numbers) + 1) as pool:
        watcher = pool.submit(run_watcher, args.quorate.resolve(), args.seed) if args.only is None else None
        runs = {target: pool.submit(run_target, args.quorate.resolve(), target, args.seed, numbers[target]) for target in numbers}

    has_failed = watcher is not None and not watcher.result()
    for target, run in runs.items():
        totals = run.result()
        print(f"{target}, seed {args.seed}: {len(numbers[target])} sequences, {dict(sorted(totals.items()))}")
        has_failed |= totals["failed"] > 0
        if totals["sign"] + totals["needs"] < len(numbers[target]) // 5:
            print(f"{target}: too few arbitrary requests were executed; find out why the policy denies them")
            has_failed = True
    return 1 if has_failed else 0


if __name__ == "__main__":
    sys.exit(main())
