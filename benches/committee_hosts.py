"""Builds the committee's bench program against a commit, and runs three members of it behind proxies."""

import argparse
import os
import shutil
import subprocess
import tempfile
import time
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from typing import Self

import machine
from proxy import HOST, DelayingProxy

RELEASE = "85139b1b"
INDICES = (1, 2, 3)
ROUND_TRIP_MS = 50
# Key operations are not measured, so they get time enough for a busy machine.
PATIENT_SCALE = 10


def build(commit: str) -> Path:
    """Builds the working tree's bench program with the library of `commit`."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", machine.ROOT / "target")).resolve()
    archive = subprocess.run(["git", "archive", commit], cwd=machine.ROOT, stdout=subprocess.PIPE, check=True)
    with tempfile.TemporaryDirectory() as tree:
        # With the commit's own file times, Cargo would reuse the library of another commit.
        subprocess.run(["tar", "--extract", "--touch"], cwd=tree, input=archive.stdout, check=True)
        # The crate's folder differs between releases.
        (crate,) = (manifest.parent for manifest in Path(tree).glob("*/committee/Cargo.toml"))
        # As a binary, it needs none of the tests' dependencies.
        shutil.copytree(machine.ROOT / "libraries/committee/benches", crate / "src/bin", copy_function=shutil.copy)
        command = ["cargo", "rustc", "--release", "--locked", "-p", "quorate-committee", "--bin", "overhead"]
        machine.output(*command, cwd=Path(tree), env=os.environ | {"CARGO_TARGET_DIR": str(target)})

    name = machine.output("git", "rev-parse", "--short=8", commit)
    return Path(shutil.copy(target / "release/overhead", target / f"release/committee-{name}"))


def find_or_build(program_or_commit: str) -> Path:
    path = Path(program_or_commit)
    return path.resolve() if path.is_file() else build(program_or_commit)


def add_build_options(parser: argparse.ArgumentParser) -> None:
    for option, default in [("--old", RELEASE), ("--new", "HEAD")]:
        parser.add_argument(option, default=default, help=f"a commit or a built program; default: {default}")


class CommandError(Exception):
    """A member answered with an error, or ended."""


class Member:
    """One process. libraries/committee/benches/overhead/member.rs has its commands."""

    def __init__(self, program: Path, store: Path, time_scale: int) -> None:
        self.store = store
        command = [str(program), "host", str(store), str(time_scale)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.card = self.receive()[0]

    def send(self, command: str) -> None:
        print(command, file=self.process.stdin, flush=True)

    def receive(self) -> list[str]:
        assert self.process.stdout
        line = self.process.stdout.readline()
        if not line.startswith("ok"):
            raise CommandError(f"{self.store.name}: {line.strip() or 'the process ended'}")
        return list(line.split()[1:])

    def call(self, command: str) -> list[str]:
        self.send(command)
        return self.receive()

    def processor_seconds(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def memory_mib(self) -> float:
        return int(machine.field(f"/proc/{self.process.pid}/status", "VmRSS").split()[0]) / 1024

    def records(self) -> dict[Path, bytes]:
        return {file: file.read_bytes() for file in self.store.rglob("*") if file.is_file()}

    def kill(self) -> None:
        self.process.kill()
        self.process.communicate()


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


class Committee:
    """Three members on the stores `member-1` to `member-3` of a folder. Leaving it kills them."""

    def __init__(self, folder: Path, programs: list[Path], round_trip_ms: float = 0, time_scale: int = 1) -> None:
        self.folder = folder
        self.time_scale = time_scale
        self.ports = {index: machine.free_port() for index in INDICES}
        # The lower index dials the higher.
        links = combinations(INDICES, 2) if round_trip_ms else ()
        self.proxies = {link: DelayingProxy(self.ports[link[1]], round_trip_ms) for link in links}
        self.members = {index: self.open(index, program) for index, program in zip(INDICES, programs, strict=True)}

    def __enter__(self) -> Self:
        for index in INDICES:
            self.start(index)
        self.wait_for_connections()
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members.values():
            member.kill()
        for proxy in self.proxies.values():
            proxy.close()

    def open(self, index: int, program: Path) -> Member:
        return Member(program, self.folder / f"member-{index}", self.time_scale)

    def start(self, index: int) -> None:
        lines = []
        for peer, member in self.members.items():
            proxy = self.proxies.get((index, peer))
            lines.append(f"{peer} {member.card} {HOST}:{proxy.port if proxy else self.ports[peer]}\n")
        file = self.folder / "members.txt"
        file.write_text("".join(lines))
        self.members[index].call(f"{HOST}:{self.ports[index]} {file}")

    def stop(self, index: int) -> None:
        self.members.pop(index).kill()
        self.wait_for_connections()

    def resume(self, index: int, program: Path) -> None:
        self.members[index] = self.open(index, program)
        self.start(index)
        self.wait_for_connections()

    def wait_for_connections(self) -> None:
        deadline = time.monotonic() + 60
        peers = [str(len(self.members) - 1)]
        while any(member.call("connected") != peers for member in self.members.values()):
            if time.monotonic() > deadline:
                raise TimeoutError("the members did not connect within a minute; repeat on a quieter machine")
            time.sleep(0.05)
