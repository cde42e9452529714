"""A party: one folder, one profile, and the commands and service that run there."""

import json
import os
import random
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from clock import Clock
from history import Fault, History
from programs import Programs
from waiting import DEADLINE_SECONDS, check_interrupt, poll, until

Json = dict[str, Any]
T = TypeVar("T")

# Exit codes of docs/reference/exit-codes.md.
USAGE = 2
INVALID = 3
DENIED = 4
WAITING = 5
UNAVAILABLE = 6
NOT_AUTHORISED = 7
ENDED = 9
CHECK_FAILED = 11

# Below the ephemeral range, so that no outgoing connection takes the port of a stopped service.
_ports = random.sample(range(10_000, 20_000), 10_000)
_ports_lock = threading.Lock()


def free_port() -> int:
    with _ports_lock:
        while True:
            port = _ports.pop()
            with socket.socket() as listener:
                try:
                    listener.bind(("127.0.0.1", port))
                except OSError:
                    continue
            _ports.insert(0, port)
            return port


@dataclass(frozen=True)
class Answer:
    """The exit code and JSON output of a command."""

    code: int
    body: Json

    @property
    def ok(self) -> bool:
        return self.code == 0


class Party:
    """A person, backend or host. Its commands see only its own folder and profile."""

    def __init__(self, name: str, root: Path, programs: Programs, history: History, clock: Clock) -> None:
        self.name = name
        self.home = root / name
        self.home.mkdir(mode=0o700)
        self._programs = programs
        self._history = history
        self._clock = clock
        self._service: subprocess.Popen[bytes] | None = None
        self._environment = {
            "PATH": os.environ.get("PATH", os.defpath),
            "HOME": str(self.home),
            "XDG_CONFIG_HOME": str(self.home / "config"),
        }

    def attempt(self, *arguments: object) -> Answer:
        """Runs a subcommand once."""
        words = [str(argument) for argument in arguments]
        started = time.monotonic()
        done = self._execute(*words, "--json", "--quiet")
        try:
            body = json.loads(done.stdout)
        except ValueError:
            body = None
        self._history.record(
            "command",
            party=self.name,
            command=" ".join(words),
            seconds=round(time.monotonic() - started, 3),
            exit=done.returncode,
            answer=body or done.stdout,
            stderr=done.stderr,
        )
        if not isinstance(body, dict):
            raise Fault("output", f"{self._describe(arguments)} exits with {done.returncode} and prints no JSON object")
        return Answer(done.returncode, body)

    def ask(self, *arguments: object) -> Answer:
        """Runs a subcommand that may fail, and repeats it while the service is unavailable, as its hint says."""
        return self._repeat(arguments, lambda code: code != UNAVAILABLE)

    def run(self, *arguments: object, allow: tuple[int, ...] = ()) -> Json:
        """Runs a documented step, which must succeed with this party's own files."""
        return self._require(arguments, self.ask(*arguments), allow)

    def retry(self, *arguments: object) -> Json:
        """Runs a documented step that may fail until the services have connected."""
        return self._require(arguments, self._repeat(arguments, lambda code: code in (0, USAGE)), ())

    def send(self, receiver: "Party", *names: str) -> None:
        """Copies public files into the receiver's folder."""
        for name in names:
            if Path(name).suffix in (".key", ".db"):
                raise ValueError(f"{name} is secret; send only public files")
            if receiver is not self:
                shutil.copyfile(self.home / name, receiver.home / Path(name).name)

    def write(self, name: str, text: str) -> str:
        (self.home / name).write_text(text)
        return name

    def append(self, name: str, text: str) -> None:
        self.write(name, (self.home / name).read_text() + text)

    def erase(self, *patterns: str) -> None:
        for path in [path for pattern in patterns for path in self.home.glob(pattern)]:
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()

    @property
    def is_running(self) -> bool:
        return self._service is not None

    def start(self, *arguments: str) -> None:
        """Starts the party's service."""
        self._history.record("start", party=self.name)
        with (self.home / "service.log").open("ab") as log:
            self._service = subprocess.Popen(
                self._programs.command(arguments),
                cwd=self.home,
                env=self._environment | self._clock.environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def kill(self) -> None:
        """Ends the party's service with SIGKILL."""
        if self._service is not None:
            self._history.record("kill", party=self.name)
            self._service.kill()
            self._service.wait()
            self._service = None

    def upgrade(self) -> None:
        """Installs the new binaries, and stops the party's service with SIGTERM."""
        self._history.record("upgrade", party=self.name)
        self._programs = self._programs.successor or self._programs
        if service := self._service:
            service.terminate()
            until(f"the service of {self.name} has stopped", lambda: service.poll() is not None)
            self._service = None

    def check_service(self) -> None:
        if self._service is not None and (code := self._service.poll()) is not None:
            raise Fault("liveness", f"the service of {self.name} exited with {code}; see its service.log")

    def _execute(self, *words: str) -> subprocess.CompletedProcess[str]:
        check_interrupt()
        limit = 2 * DEADLINE_SECONDS
        try:
            return subprocess.run(
                self._programs.command(words),
                cwd=self.home,
                env=self._environment | self._clock.environment(),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=limit,
            )
        except subprocess.TimeoutExpired:
            raise Fault("liveness", f"{self._describe(words)} did not end within {limit} s") from None

    def _repeat(self, arguments: tuple[object, ...], is_final: Callable[[int], bool]) -> Answer:
        answers: list[Answer] = []

        def has_ended() -> bool:
            answers.append(self.attempt(*arguments))
            return is_final(answers[-1].code)

        poll(has_ended)
        return answers[-1]

    def _require(self, arguments: tuple[object, ...], answer: Answer, allow: tuple[int, ...]) -> Json:
        if answer.ok or answer.code in allow:
            return answer.body
        cause = answer.body["error"]["message"] if "error" in answer.body else json.dumps(answer.body)[:300]
        raise Fault("liveness", f"{self._describe(arguments)} exits with {answer.code}: {cause}")

    def _describe(self, arguments: tuple[object, ...]) -> str:
        return f"{self.name}'s `quorate {' '.join(map(str, arguments))}`"


def on_each(parties: Iterable[Party], action: Callable[[Party], T]) -> list[T]:
    """Has the parties act at the same time. A command on a node's host waits until the node reads its inbox."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(action, parties))
