#!/usr/bin/env python3
"""Runs the system test against a `quorate` binary. See docs/internals/ci.md."""

import argparse
import itertools
import json
import os
import random
import shutil
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from pathlib import Path

from chain import find_anvil
from history import Fault
from lifecycle import conclude, founded
from model import Shape
from operations.upgrades import upgrade
from programs import Programs
from steps import noise
from templates import GROUPS, ON_POSTGRES, SHAPES, TEMPLATES, mix
from waiting import Interrupted, interrupted

GROUPED = {name: template for group in GROUPS for name, template in group.items()}
MIXES = {"mix": mix, "mix-postgres": mix}
UPGRADES = {"upgrade": upgrade, "upgrade-postgres": upgrade}
RUNNABLE = {**TEMPLATES, **GROUPED, **MIXES, **UPGRADES}


@dataclass(frozen=True)
class Result:
    """The outcome of one template on one cluster."""

    template: str
    seed: int
    seconds: float
    fault: str | None
    #: The folder with the history and the parties' files, if it was kept.
    folder: str | None

    def __str__(self) -> str:
        line = f"{'FAIL' if self.fault else 'ok  '} {self.template} (seed {self.seed}, {self.seconds:.0f} s)"
        details = [self.fault, self.folder and f"history: {self.folder}/history.jsonl"]
        return "\n     ".join([line, *filter(None, details)])


def positive(text: str) -> int:
    if (number := int(text)) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return number


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("quorate", type=Path, help="the binary to test")
    parser.add_argument("--node", type=Path, metavar="FILE", help="a `quorate-node` binary for the nodes' hosts")
    parser.add_argument("--old", type=Path, metavar="FILE", help="the latest release's `quorate`, to upgrade from")
    parser.add_argument(
        "--template",
        action="append",
        choices=RUNNABLE,
        metavar="NAME",
        help="one of %(choices)s; repeatable",
    )
    parser.add_argument(
        "--long",
        type=positive,
        metavar="MINUTES",
        help="start the named templates, or `mix` and `mix-postgres`, with new seeds for this long",
    )
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="default: random")
    parser.add_argument("--lanes", type=positive, default=4, help="clusters that run at once; default: 4")
    parser.add_argument(
        "--transfer-seconds", type=positive, default=20, metavar="N", help="time limit of a payment after healing"
    )
    parser.add_argument("--keep", action="store_true", help="also keep the folders of templates that pass")
    parser.add_argument("--json", action="store_true", help="print one JSON object instead of text")
    arguments = parser.parse_args()
    arguments.programs = Programs(arguments.quorate.resolve(), arguments.node and arguments.node.resolve())
    arguments.anvil = find_anvil()
    for binary in filter(None, (arguments.quorate, arguments.node, arguments.old)):
        if not (binary.is_file() and os.access(binary, os.X_OK)):
            parser.error(f"{binary} is not an executable; build it with `cargo build`")
    if not arguments.old and UPGRADES.keys() & set(arguments.template or ()):
        parser.error("an upgrade needs the latest release; name its binary with --old")
    if not (arguments.anvil and shutil.which(arguments.anvil)):
        parser.error("anvil was not found; put it on PATH or set QUORATE_ANVIL")
    if not shutil.which("curl"):
        parser.error("curl was not found; install a build with HTTP/2")
    return arguments


def plan(arguments: argparse.Namespace) -> Iterator[tuple[list[str], int]]:
    """Yields the templates and the seed of each cluster."""
    if arguments.long:
        deadline = time.monotonic() + 60 * arguments.long
        templates = itertools.cycle(arguments.template or MIXES)
        seeds = itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count(arguments.seed))
        yield from (([next(templates)], seed) for seed in seeds)
        return
    selected = arguments.template or [*(UPGRADES if arguments.old else ()), *TEMPLATES, *GROUPED]
    for group in GROUPS:
        if names := [name for name in selected if name in group]:
            yield names, arguments.seed
    yield from (([name], arguments.seed) for name in selected if name not in GROUPED)


def run_templates(arguments: argparse.Namespace, names: list[str], seed: int) -> Iterator[Result]:
    """Runs templates on one cluster. Those after a failure get a new one."""
    root, started, fault = Path(tempfile.mkdtemp(prefix="quorate-system-")), time.monotonic(), None
    name, *remaining = names
    try:
        with founded(
            root,
            Programs(arguments.old.resolve(), None, arguments.programs) if name in UPGRADES else arguments.programs,
            arguments.anvil,
            f"{name} {seed}",
            arguments.transfer_seconds,
            coordinators_on_postgres=ON_POSTGRES.get(name, 0),
            shape=SHAPES.get(name, Shape()),
        ) as world:
            while True:
                world.history.record("operation", name=name, seed=seed)
                if name in GROUPED:
                    noise(world, 1)
                RUNNABLE[name](world)
                if not remaining:
                    break
                yield Result(name, seed, round(time.monotonic() - started, 1), None, None)
                name, started = remaining.pop(0), time.monotonic()
            conclude(world)
    except Fault as error:
        fault = str(error)
    except Interrupted:
        fault = "interrupted"
    except Exception:
        fault = f"the test itself failed:\n{traceback.format_exc()}"
    is_kept = fault is not None or arguments.keep
    if not is_kept:
        shutil.rmtree(root)
    yield Result(name, seed, round(time.monotonic() - started, 1), fault, str(root) if is_kept else None)
    if remaining and not interrupted.is_set():
        yield from run_templates(arguments, remaining, seed)


def main() -> int:
    arguments = parse_arguments()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: interrupted.set())
    runs, lock = plan(arguments), threading.Lock()
    results: list[Result] = []

    def lane() -> None:
        while not interrupted.is_set():
            with lock:
                run = next(runs, None)
            if run is None:
                return
            for result in run_templates(arguments, *run):
                with lock:
                    results.append(result)
                    print(result, file=sys.stderr if arguments.json else sys.stdout, flush=True)

    with ThreadPoolExecutor(arguments.lanes) as pool:
        for future in [pool.submit(lane) for _ in range(arguments.lanes)]:
            future.result()
    failed = sum(result.fault is not None for result in results)
    passed = len(results) - failed
    if arguments.json:
        print(json.dumps({"passed": passed, "failed": failed, "results": [asdict(result) for result in results]}))
    else:
        print(f"{passed} passed, {failed} failed")
    return 1 if failed or interrupted.is_set() else 0


if __name__ == "__main__":
    sys.exit(main())
