"""The record of one run, and the fault that ends it."""

import json
import threading
import time
from pathlib import Path


class Fault(Exception):
    """A violated check. The message starts with the name of the check."""

    def __init__(self, check: str, message: str) -> None:
        super().__init__(f"{check}: {message}")


class History:
    """Every operation, command and answer of a run, as JSON Lines. A seed does not fix timing; this does."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._started = time.monotonic()
        self._lock = threading.Lock()

    def record(self, event: str, **fields: object) -> None:
        entry = {"at": round(time.monotonic() - self._started, 3), "event": event, **fields}
        with self._lock, self._path.open("a") as file:
            file.write(json.dumps(entry) + "\n")
