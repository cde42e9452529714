#!/usr/bin/env python3
"""Compares two builds of quorate-committee with many keys. Requires Linux.

Both builds start from copies of the same stores. `report.py committee-keys` measures one build.
"""

import argparse
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from committee_hosts import (
    PATIENT_SCALE,
    ROUND_TRIP_MS,
    Calls,
    Committee,
    add_build_options,
    find_or_build,
)

CALLERS = 64
CALL_LIMIT_MS = 5000
# A replacement of one key at a time is measured on this many, because all would take hours.
SAMPLE = 20


@dataclass(frozen=True)
class Sizes:
    stored: int
    few: int
    ed25519: int
    ecdsa: int
    refreshed: int
    # A rate covers this time, after as long a warm-up.
    seconds: int


FULL = Sizes(stored=10_000, few=100, ed25519=1000, ecdsa=64, refreshed=100, seconds=5)
SMOKE = Sizes(stored=3, few=2, ed25519=2, ecdsa=2, refreshed=2, seconds=1)


def names(purpose: str, count: int) -> list[str]:
    return [f"{purpose}-{number}" for number in range(count)]


class Stores:
    """Three sets of stores: with few keys, with the keys that sign, and with all keys."""

    def __init__(self, program: Path, folder: Path, sizes: Sizes) -> None:
        self.folder = folder
        self.sizes = sizes
        self.generate(program, "few", {"ed25519": sizes.few})
        self.generate(program, "signing", {"ed25519": sizes.ed25519, "ecdsa": sizes.ecdsa})
        self.generate(program, "all", {"ed25519": sizes.stored})

    def generate(self, program: Path, name: str, counts: dict[str, int]) -> None:
        if (self.folder / name).exists():
            return
        (self.folder / name).mkdir()
        with Committee(self.folder / name, [program] * 3, time_scale=PATIENT_SCALE) as committee:
            for purpose, count in counts.items():
                for key in names(purpose, count):
                    committee.members[1].call(f"generate {key} {purpose}")

    def copy(self, name: str) -> Path:
        shutil.rmtree(self.folder / "copy", ignore_errors=True)
        return Path(shutil.copytree(self.folder / name, self.folder / "copy"))


def signing(program: Path, stores: Stores) -> dict[str, float]:
    """The calls take the keys in rotation. Failures count from the first call, when no channel is open."""
    seconds = stores.sizes.seconds
    figures = {}
    for purpose, many in [("ed25519", stores.sizes.ed25519), ("ecdsa", stores.sizes.ecdsa)]:
        for title, count in [("one key", 1), ("many keys", many)]:
            with Committee(stores.folder / "signing", [program] * 3, ROUND_TRIP_MS) as committee:
                keys = ",".join(names(purpose, count))
                committee.members[1].send(f"load {keys} {CALLERS} {2000 * seconds} {CALL_LIMIT_MS}")
                calls = Calls.receive(committee.members[1])
            figures[f"{purpose}, {title}, per second"] = calls.rate(seconds, seconds)
            figures[f"{purpose}, {title}, failed"] = len(calls.failed)
    return figures


def start(program: Path, stores: Stores) -> dict[str, float]:
    with Committee(stores.folder / "all", [program] * 3) as committee:
        seconds = statistics.median(member.processor_seconds() for member in committee.members.values())
        return {"start, processor s": seconds, "start, MiB": committee.members[1].memory_mib()}


def refresh(program: Path, stores: Stores) -> dict[str, float]:
    figures = {}
    for name in ("few", "all"):
        with Committee(stores.copy(name), [program] * 3, time_scale=PATIENT_SCALE) as committee:
            proposer = committee.members[1]
            before = proposer.processor_seconds()
            for key in names("ed25519", stores.sizes.refreshed):
                proposer.call(f"refresh {key}")
            seconds = proposer.processor_seconds() - before
        figures[f"refresh among {name}, processor ms"] = 1000 * seconds / stores.sizes.refreshed
    return figures


def replace(program: Path, stores: Stores, is_sampled: bool = False) -> dict[str, float]:
    folder = stores.copy("all")
    shutil.rmtree(folder / "member-3")
    with Committee(folder, [program] * 3, ROUND_TRIP_MS) as committee:
        started = time.monotonic()
        if is_sampled:
            for key in names("ed25519", SAMPLE):
                committee.members[1].call(f"replace {key}")
            return {"replacement, s": (time.monotonic() - started) * stores.sizes.stored / SAMPLE}

        moved = committee.members[1].call("replace-all")
        assert moved == [str(stores.sizes.stored)]
        return {"replacement, s": time.monotonic() - started}


PARTS: dict[str, Callable[[Path, Stores], dict[str, float]]] = {
    "signing": signing,
    "start": start,
    "refresh": refresh,
    "replace": replace,
}


def measure(program: str, is_smoke: bool) -> dict[str, Any]:
    """Measures the benchmarks page's section."""
    figures: dict[str, float] = {}
    with tempfile.TemporaryDirectory() as folder:
        stores = Stores(Path(program), Path(folder), SMOKE if is_smoke else FULL)
        for part in PARTS.values():
            figures |= part(Path(program), stores)
    return {"sizes": vars(stores.sizes), "figures": figures}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add_build_options(parser)
    parser.add_argument("--stores", type=Path, metavar="FOLDER", help="keeps the generated stores for the next run")
    parser.add_argument("--only", choices=PARTS, action="append", help="measures only this part")
    options = parser.parse_args()

    old, new = find_or_build(options.old), find_or_build(options.new)
    with tempfile.TemporaryDirectory() as folder:
        stores = Stores(new, options.stores or Path(folder), FULL)
        for name in options.only or PARTS:
            before = replace(old, stores, is_sampled=True) if name == "replace" else PARTS[name](old, stores)
            for figure, after in PARTS[name](new, stores).items():
                print(f"{figure}: old {before[figure]:.4g}, new {after:.4g}", flush=True)


if __name__ == "__main__":
    main()
