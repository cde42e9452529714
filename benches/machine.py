"""Describes the machine of a benchmark, checks that it is idle, and starts PostgreSQL on it."""

import os
import random
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# The instructions that change the protocols' speed, by their flag in /proc/cpuinfo.
INSTRUCTIONS = {"sha_ni": "SHA", "sha2": "SHA", "avx2": "AVX2", "avx512f": "AVX-512", "avx512ifma": "AVX-512 IFMA"}
# An idle machine uses less than this part of one core.
IDLE_CORES = 0.2
ANVIL = os.environ.get("QUORATE_ANVIL") or "anvil"
# Below the ephemeral range, so that no proxy or outgoing connection takes a port before its service listens.
UNUSED_PORTS = random.sample(range(20_000, 30_000), 10_000)


def output(*command: str | Path, cwd: Path = ROOT, env: dict[str, str] | None = None) -> str:
    """Runs a command whose standard error is the terminal's, and returns its standard output."""
    return subprocess.run(command, cwd=cwd, env=env, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def field(file: str, name: str) -> str:
    found = re.search(rf"^(?:{name})\s*: *(.*)", Path(file).read_text(), re.MULTILINE)
    return found[1] if found else ""


def describe() -> dict[str, str]:
    """Returns the rows of the page's table of the method."""
    flags = field("/proc/cpuinfo", "flags|Features").split()
    model = re.sub(r"\((R|TM)\)| Processor| CPU", "", field("/proc/cpuinfo", "model name")) or os.uname().machine
    kibibytes = int(field("/proc/meminfo", "MemTotal").split()[0])
    file_system = output("df", "--output=fstype", tempfile.gettempdir()).split()[-1]
    return {
        "Processor": f"{len(os.sched_getaffinity(0))} cores of {model}",
        "Instructions": ", ".join(name for flag, name in INSTRUCTIONS.items() if flag in flags) or "none",
        "Memory": f"{kibibytes / 2**20:.0f} GiB",
        "System": f"Linux {os.uname().release.split('-')[0]}, with temporary files on {file_system}",
        "Compiler": " ".join(output("rustc", "--version").split()[:2]),
    }


def commit() -> str:
    # The report writes pages and charts itself.
    changes = output("git", "status", "--porcelain", "--untracked-files=no", "--", ":!*.md", ":!*.svg")
    return f"`{output('git', 'rev-parse', '--short=8', 'HEAD')}`" + (" with local changes" if changes else "")


def busy_seconds() -> float:
    user, nice, system = Path("/proc/stat").read_text().split()[1:4]
    return (int(user) + int(nice) + int(system)) / os.sysconf("SC_CLK_TCK")


def becomes_idle(seconds: int) -> bool:
    """Waits up to `seconds` for one second in which the machine is idle."""
    for _ in range(seconds):
        before = busy_seconds()
        time.sleep(1)
        if busy_seconds() - before < IDLE_CORES:
            return True
    return False


def free_port() -> int:
    while True:
        port = UNUSED_PORTS.pop()
        with suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port


def postgres_programs() -> Path | None:
    """Returns the folder of a PostgreSQL server that has `pg_walinspect`, as versions from 15 do."""
    on_path = [Path(it).resolve() for it in [shutil.which("postgres")] if it]
    for program in [*on_path, *sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"), reverse=True)]:
        if postgres_version(program.parent) >= 15:
            return program.parent
    return None


def require_postgres() -> Path:
    programs = postgres_programs()
    if programs is None:
        raise FileNotFoundError("no PostgreSQL server found; install version 15 or later")
    return programs


def postgres_version(programs: Path) -> int:
    return int(re.findall(r"\d+", output(programs / "postgres", "--version"))[0])


@contextmanager
def postgres(programs: Path, databases: list[str]) -> Iterator[list[str]]:
    """Runs a temporary server with default settings, and yields the URLs of empty databases."""
    with tempfile.TemporaryDirectory() as folder:
        port = free_port()
        # PostgreSQL refuses to run as root.
        user = "postgres" if os.geteuid() == 0 else None
        if user:
            shutil.chown(folder, user)

        def run(program: str, arguments: str, *more: str) -> None:
            command = [str(programs / program), *arguments.split(), *more]
            subprocess.run(command, cwd=folder, user=user, stdout=subprocess.DEVNULL, check=True)

        run("initdb", "-D data -U quorate --auth=trust --no-sync -E UTF8 --locale=C")
        run("pg_ctl", "start -D data -l log -w -o", f"-h 127.0.0.1 -p {port} -k ''")
        try:
            for name in databases:
                run("createdb", f"-h 127.0.0.1 -p {port} -U quorate {name}")
            yield [f"postgres://quorate@127.0.0.1:{port}/{name}" for name in databases]
        finally:
            run("pg_ctl", "stop -D data -m immediate")
