"""Runs a trial cluster with a relayer and a watcher, and reads the processor time of its processes."""

import os
import resource
import shlex
import subprocess
import time
import tomllib
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import machine
from books import token_headers
from trial import NODES, TrialCluster

TIMEOUT_SECONDS = 3_600
# The exit code of a command whose transfers or proposal still wait.
WAITING = 5


def process_seconds(pid: int) -> float:
    """Reads a process's CPU clock, which counts nanoseconds and includes the threads that have ended."""
    # Python lacks clock_getcpuclockid(3); this is its result on Linux.
    return time.clock_gettime(~pid << 3 | 2)


def postgres_seconds(pid: int) -> float:
    """Returns the processor time of a server with its children, of which there is one for each connection."""
    while True:
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        ended = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
        try:
            running = sum(process_seconds(int(process)) for process in [str(pid), *children])
        except OSError:
            continue
        return running + sum(map(int, ended)) / os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class Times:
    """Processor seconds. The coordinator's include PostgreSQL's."""

    commands: float
    coordinator: float
    nodes: float


class MeteredCluster(TrialCluster):
    def __init__(self, program: str, cleanup: ExitStack, has_postgres: bool, idle_cores: float) -> None:
        self.idle_cores = idle_cores
        self.http_port = machine.free_port()
        self.postgres_pid = 0
        options = f"--console-port {self.http_port}"
        if has_postgres:
            programs = machine.require_postgres()
            [url] = cleanup.enter_context(machine.postgres(programs, ["quorate"]))
            pid_file = machine.output(programs / "psql", url, "-XAtc", "SELECT pg_read_file('postmaster.pid')")
            self.postgres_pid = int(pid_file.split()[0])
            options += f" --postgres {url}?sslmode=disable"
        super().__init__(program, cleanup, options)
        self.append("coordinator/coordinator.toml", "[limits]\nrequests_per_second = 100000\nburst = 100000")
        self.start()

    def append(self, name: str, text: str) -> None:
        with (self.folder / name).open("a") as file:
            file.write(f"\n{text}\n")

    def replace(self, name: str, old: str, new: str) -> None:
        file = self.folder / name
        if old not in file.read_text():
            raise RuntimeError(f"{name} lacks {old}; adapt this script to the build's configuration")
        file.write_text(file.read_text().replace(old, new))

    def command(self, arguments: str) -> str:
        """Runs a subcommand that may end while its transfers or proposal wait, and returns its output."""
        command = [self.program, *shlex.split(arguments), "--quiet"]
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, check=False)
        if done.returncode not in (0, WAITING):
            raise RuntimeError(f"{shlex.join(command)} failed:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
        return done.stdout

    def get(self, target: str) -> None:
        cluster_id = tomllib.loads((self.folder / "cluster.toml").read_text())["cluster_id"]
        headers = token_headers(cluster_id, "backend", self.folder / "client/initiator.key", target)
        request = urllib.request.Request(f"http://localhost:{self.http_port}{target}", headers=headers)
        with urllib.request.urlopen(request) as response:
            response.read()

    def start_service(self, role: str) -> subprocess.Popen[bytes]:
        self.spawn(self.program, f"{role} run --config clients/{role}/{role}.toml")
        return self.services[-1]

    def stop(self, service: subprocess.Popen[bytes]) -> None:
        service.terminate()
        service.wait()
        self.services.remove(service)

    def restart_coordinator(self) -> None:
        self.stop(self.services[0])
        self.spawn(self.program, "coordinator run --config coordinator/coordinator.toml")
        self.services.insert(0, self.services.pop())

    def wait_until(self, what: str, condition: Callable[[], object], pause: float = 1) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            if time.monotonic() > deadline or any(service.poll() is not None for service in self.services):
                raise RuntimeError(f"waited in vain for {what}:\n{(self.folder / 'services.log').read_text()[-4000:]}")
            time.sleep(pause)

    def database_seconds(self) -> float:
        return postgres_seconds(self.postgres_pid) if self.postgres_pid else 0

    def clocks(self) -> Times:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        coordinator, *nodes = (process_seconds(service.pid) for service in self.services[: 1 + len(NODES)])
        return Times(commands.ru_utime + commands.ru_stime, coordinator + self.database_seconds(), sum(nodes))

    def times(self, action: Callable[[], object]) -> Times:
        before = self.clocks()
        action()
        after = self.clocks()
        return Times(after.commands - before.commands, after.coordinator - before.coordinator, after.nodes - before.nodes)

    def settle(self, seconds: float = 0.6) -> None:
        """Waits until the coordinator has been idle for this long."""

        def is_idle() -> bool:
            return self.times(lambda: time.sleep(seconds)).coordinator < self.idle_cores * seconds

        self.wait_until("an idle coordinator", is_idle, pause=0)
