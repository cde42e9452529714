"""Two PostgreSQL hosts on loopback: a primary and its asynchronous standby."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from party import free_port
from waiting import until

#: PostgreSQL's programs refuse to run as root.
_USER = "postgres" if os.geteuid() == 0 else None


def find_programs() -> Path | None:
    """Returns the folder of PostgreSQL's server programs, from the PATH or from Debian's package."""
    found = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    return Path(found).resolve().parent if found else None


class Server:
    """One host. Its port stays the same when its data is replaced."""

    def __init__(self, programs: Path) -> None:
        self.port = free_port()
        self._programs = programs
        self._folder = Path(tempfile.mkdtemp(prefix="quorate-system-database-"))
        self._login = ["-h", "127.0.0.1", "-p", str(self.port), "-U", "quorate"]
        if _USER:
            shutil.chown(self._folder, _USER)

    def create(self) -> None:
        self._run("initdb", "-D", "data", "-N", "-A", "trust", "-U", "quorate", "-E", "UTF8", "--locale=C")
        self.start()

    def follow(self, primary: "Server") -> None:
        """Replaces the data with a copy of the primary's, and streams its changes."""
        shutil.rmtree(self._folder / "data", ignore_errors=True)
        self._run("pg_basebackup", *primary._login, "-D", "data", "-R", "-N", "-c", "fast")
        self.start()

    def start(self) -> None:
        self._run("pg_ctl", "-D", "data", "-l", "log", "-w", "-o", f"-h 127.0.0.1 -p {self.port} -k '' -F", "start")

    def crash(self) -> None:
        if (self._folder / "data/postmaster.pid").exists():
            self._run("pg_ctl", "-D", "data", "-w", "-m", "immediate", "stop")

    def close(self) -> None:
        self.crash()
        shutil.rmtree(self._folder)

    def query(self, sql: str) -> str:
        return self._run("psql", *self._login, "-XAtc", sql, "postgres")

    def dump(self) -> str:
        return self._run("pg_dump", *self._login, "postgres")

    def restore(self, dump: str) -> None:
        """Replaces the database with a dump, which may be empty."""
        self._run("dropdb", *self._login, "--force", "postgres")
        self._run("createdb", *self._login, "postgres")
        self._run("psql", *self._login, "-Xq", "-v", "ON_ERROR_STOP=1", "postgres", stdin=dump + "\n")

    def _run(self, program: str, *arguments: str, stdin: str = "") -> str:
        command = [str(self._programs / program), *arguments]
        done = subprocess.run(
            command, cwd=self._folder, user=_USER, input=stdin, capture_output=True, text=True, timeout=120
        )
        if done.returncode:
            raise OSError(f"{program} exits with {done.returncode}: {done.stderr}")
        return done.stdout.strip()


class Database:
    """The store that a cluster's coordinators share."""

    def __init__(self, programs: Path) -> None:
        self.primary = Server(programs)
        self.standby = Server(programs)
        self.url = f"postgres://quorate@127.0.0.1:{self.primary.port},127.0.0.1:{self.standby.port}/postgres"

    def close(self) -> None:
        self.primary.close()
        self.standby.close()

    def cut_off_standby(self) -> None:
        """Stops the standby as soon as it has the commits up to now."""
        position = self.primary.query("SELECT pg_current_wal_lsn()")
        has_replayed = f"SELECT pg_last_wal_replay_lsn() >= '{position}'"
        until("the standby has caught up", lambda: self.standby.query(has_replayed) == "t")
        self.standby.crash()

    def promote_standby(self) -> None:
        """Makes the standby the primary. The former primary must have stopped."""
        self.standby.query("SELECT pg_promote()")
        self.primary, self.standby = self.standby, self.primary
