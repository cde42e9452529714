#!/usr/bin/env python3
"""Compares two builds of quorate-committee, with 50 ms round trips between three processes. Requires Linux.

`report.py committee` measures one build, with faults and its memory too.
"""

import argparse
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import machine
from committee_hosts import (
    PATIENT_SCALE,
    ROUND_TRIP_MS,
    Calls,
    Committee,
    Member,
    add_build_options,
    find_or_build,
)

PURPOSES = ("ecdsa", "ed25519")
WARM_UP_SECONDS = 2
# The callers' timeout during a fault. Otherwise it never expires.
CALL_LIMIT_SECONDS = 5


@dataclass(frozen=True)
class Load:
    runs: int
    callers: int
    # The period of a rate.
    seconds: int
    # The time from a fault until the rate is measured again.
    recovery_seconds: int
    # The items of one batch.
    inputs: int
    # The numbers of signatures, by purpose.
    for_party: dict[str, int]
    for_memory: dict[str, int]


FULL = Load(
    runs=3,
    callers=64,
    seconds=5,
    recovery_seconds=10,
    inputs=100,
    for_party={"ecdsa": 100, "ed25519": 500},
    for_memory={"ecdsa": 20_000, "ed25519": 100_000},
)
ONE_EACH = dict.fromkeys(PURPOSES, 1)
SMOKE = Load(runs=1, callers=2, seconds=1, recovery_seconds=0, inputs=2, for_party=ONE_EACH, for_memory=ONE_EACH)


def seconds_of(member: Member, command: str) -> float:
    started = time.monotonic()
    member.call(command)
    return time.monotonic() - started


class Build:
    """A program, and new stores with one key for each purpose, which has the purpose's name."""

    def __init__(self, program: Path, parent: str, load: Load) -> None:
        self.program = program
        self.folder = Path(tempfile.mkdtemp(dir=parent))
        self.load = load
        with self.committee(0, PATIENT_SCALE) as committee:
            for purpose in PURPOSES:
                committee.members[1].call(f"generate {purpose} {purpose}")

    def committee(self, round_trip_ms: float = ROUND_TRIP_MS, time_scale: int = 1) -> Committee:
        return Committee(self.folder, [self.program] * 3, round_trip_ms, time_scale)

    def start_load(self, member: Member, key: str, seconds: int, limit_seconds: int = 3600) -> None:
        member.send(f"load {key} {self.load.callers} {seconds * 1000} {limit_seconds * 1000}")

    def rate(self, key: str) -> float:
        with self.committee() as committee:
            self.start_load(committee.members[1], key, WARM_UP_SECONDS + self.load.seconds)
            calls = Calls.receive(committee.members[1])
        if calls.failed:
            print(f"{len(calls.failed)} calls of {self.program.name} failed", file=sys.stderr)
        return calls.rate(WARM_UP_SECONDS, self.load.seconds)

    def latency_ms(self) -> float:
        with self.committee() as committee:
            return 1000 * statistics.median(seconds_of(committee.members[1], "sign ecdsa") for _ in range(15))

    def batch_ms(self) -> float:
        with self.committee() as committee:
            committee.members[1].call("sign ecdsa")
            return 1000 * seconds_of(committee.members[1], f"sign-all ecdsa {self.load.inputs}")

    def party_ms(self, purpose: str) -> float:
        with tempfile.TemporaryDirectory() as folder:
            return float(machine.output(self.program, "party", folder, purpose, str(self.load.for_party[purpose])))


FIGURES: dict[str, Callable[[Build], float]] = {
    "ecdsa per second": lambda build: build.rate("ecdsa"),
    "ed25519 per second": lambda build: build.rate("ed25519"),
    "signature ms": Build.latency_ms,
    "batch ms": Build.batch_ms,
    "party ecdsa ms": lambda build: build.party_ms("ecdsa"),
    "party ed25519 ms": lambda build: build.party_ms("ed25519"),
}


def stop_process(committee: Committee, index: int) -> None:
    committee.members[index].process.send_signal(signal.SIGSTOP)


def hang_callback(committee: Committee, index: int) -> None:
    committee.members[index].call("approve-after 3600000")


def delay_replies(committee: Committee, index: int) -> None:
    committee.proxies[1, index].delay_ms += 900


def delay_callback(committee: Committee, index: int) -> None:
    committee.members[index].call("approve-after 900")


# The faults, by their titles on the page.
FAULTS = {
    "Is stopped with SIGSTOP": stop_process,
    "Sends heartbeats, but its callback hangs": hang_callback,
    "Delays each reply by 0.9 s": delay_replies,
    "Takes 0.9 s for each approval": delay_callback,
}


def measure_fault(build: Build, key: str, fault: Callable[[Committee, int], None]) -> dict[str, float]:
    """During one load, applies the fault to the peer that has done most of the signing."""
    seconds = build.load.seconds
    fault_time = WARM_UP_SECONDS + seconds
    recovery_time = fault_time + build.load.recovery_seconds
    with build.committee() as committee:
        build.start_load(committee.members[1], key, recovery_time + seconds, CALL_LIMIT_SECONDS)
        time.sleep(fault_time)
        fault(committee, max((2, 3), key=lambda index: committee.members[index].processor_seconds()))
        calls = Calls.receive(committee.members[1])

    return {
        "before": calls.rate(WARM_UP_SECONDS, seconds),
        "after": calls.rate(recovery_time, seconds),
        "failed": len(calls.failed),
    }


def measure_memory(build: Build, key: str) -> list[tuple[int, float]]:
    """Signs without a proxy. Returns the number of signatures and the proposer's MiB, after a quarter and after all."""
    with build.committee(0) as committee:
        members = committee.members.values()
        proposer = committee.members[1]
        proposer.call(f"sign {key}")
        records = [member.records() for member in members]

        total = build.load.for_memory[key]
        signed = 0
        samples = []
        for target in (total / 4, total):
            while signed < target:
                build.start_load(proposer, key, 3)
                calls = Calls.receive(proposer)
                if not calls.signed:
                    raise TimeoutError("nothing was signed in three seconds; repeat on a quieter machine")
                signed += len(calls.signed)
            samples.append((signed, proposer.memory_mib()))

        if records != [member.records() for member in members]:
            raise RuntimeError("signing changed a store, which the benchmarks page rules out; find the write")
        return samples


def measure(program: str, is_smoke: bool) -> dict[str, Any]:
    """Measures the benchmarks page's section."""
    load = SMOKE if is_smoke else FULL
    with tempfile.TemporaryDirectory() as folder:
        build = Build(Path(program), folder, load)
        figures = {name: statistics.median(figure(build) for _ in range(load.runs)) for name, figure in FIGURES.items()}
        faults = {title: {key: measure_fault(build, key, fault) for key in PURPOSES} for title, fault in FAULTS.items()}
        memory = {key: measure_memory(build, key) for key in PURPOSES}
    return {"load": vars(load), "figures": figures, "faults": faults, "memory": memory}


def compare(name: str, old: Build, new: Build) -> None:
    """The builds alternate, so that noise affects them equally."""
    pairs = [(FIGURES[name](old), FIGURES[name](new)) for _ in range(new.load.runs)]
    before, after = (statistics.median(results) for results in zip(*pairs, strict=True))
    samples = ", ".join(f"{first:.4g}/{second:.4g}" for first, second in pairs)
    print(f"{name}: old {before:.4g}, new {after:.4g}, ratio {after / before:.2f} (runs: {samples})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    add_build_options(parser)
    options = parser.parse_args()

    programs = [find_or_build(options.old), find_or_build(options.new)]
    with tempfile.TemporaryDirectory() as folder:
        old, new = (Build(program, folder, FULL) for program in programs)
        for name in FIGURES:
            compare(name, old, new)


if __name__ == "__main__":
    main()
