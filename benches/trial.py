"""Runs a trial cluster of three nodes and a coordinator in a temporary folder."""

import json
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import machine

NODES = ["node-1", "node-2", "node-3"]
INITIATOR = "--initiator backend --initiator-key client/initiator.key"
START_SECONDS = 60


def signer(person: str) -> str:
    """Returns the options with which a person of a trial cluster signs."""
    return f"--person {person} --credential key --signing-key people/{person}.key"


def run(program: str, arguments: str, folder: Path | None = None) -> Any:
    """Runs a subcommand, and returns its JSON output."""
    command = [program, *shlex.split(arguments), "--json", "--quiet"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{shlex.join(command)} failed:\n{done.stdout}{done.stderr}")
    return json.loads(done.stdout)


class TrialCluster:
    def __init__(self, program: str, cleanup: ExitStack, init_options: str = "") -> None:
        self.program = str(Path(program).resolve())
        self.cleanup = cleanup
        self.folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.port = machine.free_port()
        # The coordinator comes first.
        self.services: list[subprocess.Popen[bytes]] = []
        self.run(f"cluster init --dir . --nodes 3 --threshold 2 --listen 127.0.0.1:{self.port} {init_options}")

    def run(self, arguments: str) -> Any:
        return run(self.program, arguments, self.folder)

    def spawn(self, program: str, arguments: str) -> None:
        command = [program, *arguments.split()]
        with (self.folder / "services.log").open("a") as log:
            service = subprocess.Popen(command, cwd=self.folder, stdout=log, stderr=log)
        self.cleanup.enter_context(service)
        self.cleanup.callback(service.kill)
        self.services.append(service)

    def wait_for_start(self, name: str, is_up: Callable[[], object]) -> None:
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline and all(service.poll() is None for service in self.services):
            with suppress(OSError, RuntimeError):
                if is_up():
                    return
            time.sleep(0.2)
        raise RuntimeError(f"{name} did not start; see the log:\n{(self.folder / 'services.log').read_text()}")

    def start(self) -> None:
        for name in ["coordinator", *NODES]:
            kind = name.split("-")[0]
            self.spawn(self.program, f"{kind} run --config {name}/{kind}.toml")
        self.wait_for_start("the cluster", lambda: all(node["rtt_us"] for node in self.run("cluster status")["nodes"]))

    def activate_policy(self) -> None:
        for person in ["alice", "bob"]:
            self.run(f"policy sign policy.toml {signer(person)} --out {person} --yes")
        self.run("policy activate policy.toml --statement alice --statement bob")
