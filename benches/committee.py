#!/usr/bin/env python3
"""Compares two builds of quorate-committee, with 50 ms round trips between three processes. Requires Linux."""

import argparse
import os
import signal
import statistics
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import machine
from committee_hosts import (
    PATIENT_SCALE,
    Committee,
    Member,
    add_build_options,
    find_or_build,
)

ROUND_TRIP_MS = 50
CALLERS = 64
PURPOSES = ("ecdsa", "ed25519")
WARM_UP_SECONDS = 2
RECOVERY_SECONDS = 10
# The callers' timeout during a fault. Otherwise it never expires.
CALL_LIMIT_SECONDS = 5


@dataclass
class Calls:
    """When the calls of a load ended, in seconds from its start."""

    signed: list[float]
    failed: list[float]

    @classmethod
    def receive(cls, member: Member) -> "Calls":
        ends = member.receive()
        signed = [int(end) / 1000 for end in ends if not end.startswith("!")]
        failed = [int(end[1:]) / 1000 for end in ends if end.startswith("!")]
        return cls(signed, failed)

    def rate(self, start: float, seconds: float) -> float:
        return sum(start <= end < start + seconds for end in self.signed) / seconds


def start_load(member: Member, key: str, seconds: float, limit_seconds: int = 3600) -> None:
    member.send(f"load {key} {CALLERS} {round(seconds * 1000)} {limit_seconds * 1000}")


def seconds_of(member: Member, command: str) -> float:
    started = time.monotonic()
    member.call(command)
    return time.monotonic() - started


def report(name: str, result: str) -> None:
    print(f"{name}: {result}; load average {os.getloadavg()[0]:.1f}", flush=True)


@dataclass
class Build:
    """A program, and stores with one key for each purpose, which has the purpose's name."""

    program: Path
    folder: Path
    seconds: float

    def committee(self, round_trip_ms: float = ROUND_TRIP_MS, time_scale: int = 1) -> Committee:
        return Committee(self.folder, [self.program] * 3, round_trip_ms, time_scale)

    def generate(self) -> None:
        with self.committee(0, PATIENT_SCALE) as committee:
            for purpose in PURPOSES:
                committee.members[1].call(f"generate {purpose} {purpose}")

    def rate(self, key: str) -> float:
        with self.committee() as committee:
            start_load(committee.members[1], key, WARM_UP_SECONDS + self.seconds)
            calls = Calls.receive(committee.members[1])
        if calls.failed:
            print(f"{len(calls.failed)} calls of {self.program.name} failed")
        return calls.rate(WARM_UP_SECONDS, self.seconds)

    def latency_ms(self) -> float:
        with self.committee() as committee:
            return 1000 * statistics.median(seconds_of(committee.members[1], "sign ecdsa") for _ in range(15))

    def inputs_seconds(self) -> float:
        with self.committee() as committee:
            committee.members[1].call("sign ecdsa")
            return seconds_of(committee.members[1], "sign-all ecdsa 100")

    def party_ms(self, purpose: str, count: int) -> float:
        with tempfile.TemporaryDirectory() as folder:
            return float(machine.output(self.program, "party", folder, purpose, str(count)))


def compare(name: str, measure: Callable[[Build], float], old: Build, new: Build, runs: int) -> None:
    """The builds alternate, so that noise affects them equally."""
    pairs = [(measure(old), measure(new)) for _ in range(runs)]
    before, after = (statistics.median(results) for results in zip(*pairs, strict=True))
    samples = ", ".join(f"{first:.4g}/{second:.4g}" for first, second in pairs)
    report(name, f"old {before:.4g}, new {after:.4g}, ratio {after / before:.2f} (runs: {samples})")


def stop_process(committee: Committee, index: int) -> None:
    committee.members[index].process.send_signal(signal.SIGSTOP)


def hang_callback(committee: Committee, index: int) -> None:
    committee.members[index].call("approve-after 3600000")


def delay_replies(committee: Committee, index: int) -> None:
    committee.proxies[1, index].delay_ms += 900


def delay_callback(committee: Committee, index: int) -> None:
    committee.members[index].call("approve-after 900")


def measure_fault(build: Build, key: str, fault: Callable[[Committee, int], None]) -> None:
    """During one load, applies the fault to the peer that has done most of the signing."""
    fault_time = WARM_UP_SECONDS + build.seconds
    with build.committee() as committee:
        start_load(committee.members[1], key, fault_time + RECOVERY_SECONDS + build.seconds, CALL_LIMIT_SECONDS)
        time.sleep(fault_time)
        fault(committee, max((2, 3), key=lambda index: committee.members[index].processor_seconds()))
        calls = Calls.receive(committee.members[1])

    healthy = calls.rate(WARM_UP_SECONDS, build.seconds)
    during = calls.rate(fault_time, RECOVERY_SECONDS)
    after = calls.rate(fault_time + RECOVERY_SECONDS, build.seconds)
    rates = f"healthy {healthy:.4g}, next {RECOVERY_SECONDS} s {during:.4g}, then {after:.4g}"
    report(f"{key} per second, {fault.__name__}", f"{rates}, ratio {after / healthy:.2f}, {len(calls.failed)} failed")


def measure_growth(build: Build, key: str, signatures: int) -> None:
    """Signs without a proxy, and reports each member's memory after each quarter."""
    with build.committee(0) as committee:
        members = committee.members.values()
        committee.members[1].call(f"sign {key}")
        records = [member.records() for member in members]

        signed = 0
        for quarter in range(1, 5):
            while signed < signatures * quarter / 4:
                start_load(committee.members[1], key, 3)
                calls = Calls.receive(committee.members[1])
                if not calls.signed:
                    raise TimeoutError("nothing was signed in three seconds; repeat on a quieter machine")
                signed += len(calls.signed)
            memory = ", ".join(f"{member.memory_mib():.1f}" for member in members)
            is_unchanged = records == [member.records() for member in members]
            report(f"after {signed} {key} signatures", f"{memory} MiB; stores unchanged: {is_unchanged}")


def measure(section: str, old: Build, new: Build, options: argparse.Namespace) -> None:
    runs = options.runs
    match section:
        case "rates":
            compare("ecdsa per second", lambda build: build.rate("ecdsa"), old, new, runs)
            compare("ed25519 per second", lambda build: build.rate("ed25519"), old, new, runs)
        case "latency":
            compare("one ecdsa signature, ms", Build.latency_ms, old, new, runs)
        case "inputs":
            compare("100 inputs, s", Build.inputs_seconds, old, new, runs)
        case "party":
            compare("Party, ed25519, processor ms", lambda build: build.party_ms("ed25519", 500), old, new, runs)
            compare("Party, ecdsa, processor ms", lambda build: build.party_ms("ecdsa", 100), old, new, runs)
        case "faults":
            for fault in (stop_process, hang_callback, delay_replies, delay_callback):
                for key in PURPOSES:
                    measure_fault(new, key, fault)
        case "growth":
            measure_growth(new, "ed25519", options.signatures)
            measure_growth(new, "ecdsa", options.signatures // 20)


def main() -> None:
    sections = ["rates", "latency", "inputs", "party", "faults", "growth"]
    parser = argparse.ArgumentParser(description=__doc__)
    add_build_options(parser)
    parser.add_argument("sections", nargs="*", metavar="SECTION", help=f"run only these: {' '.join(sections)}")
    parser.add_argument("--runs", type=int, default=3, help="runs of each build for a median; default: 3")
    parser.add_argument("--seconds", type=float, default=8, help="the period of a rate; default: 8")
    parser.add_argument("--signatures", type=int, default=100_000, help="for growth; default: 100000")
    options = parser.parse_args()
    for name in set(options.sections) - set(sections):
        parser.error(f"there is no section {name}; choose from: {' '.join(sections)}")

    programs = [find_or_build(options.old), find_or_build(options.new)]
    print(machine.describe())
    with tempfile.TemporaryDirectory() as folder:
        old, new = (Build(program, Path(tempfile.mkdtemp(dir=folder)), options.seconds) for program in programs)
        old.generate()
        new.generate()
        for section in options.sections or sections:
            measure(section, old, new, options)


if __name__ == "__main__":
    main()
