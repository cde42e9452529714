"""Waits for conditions. Only a failing run reaches a deadline."""

import threading
import time
from collections.abc import Callable
from typing import TypeVar

from history import Fault

T = TypeVar("T")

DEADLINE_SECONDS = 60

#: Set on SIGINT or SIGTERM, so that every lane unwinds and stops its services.
interrupted = threading.Event()


class Interrupted(Exception):
    """The run was stopped by a signal."""


def check_interrupt() -> None:
    if interrupted.is_set():
        raise Interrupted


def poll(condition: Callable[[], T | None], seconds: float = DEADLINE_SECONDS) -> T | None:
    """Returns the first true value of the condition, or `None` at the deadline."""
    deadline, pause = time.monotonic() + seconds, 0.05
    while not (value := condition()):
        if time.monotonic() > deadline:
            return None
        interrupted.wait(pause)
        check_interrupt()
        # Most conditions start a process, and the lanes share the processor.
        pause = min(pause * 1.5, 0.5)
    return value


def until(expected: str, condition: Callable[[], T | None], seconds: float = DEADLINE_SECONDS) -> T:
    """Returns the first true value of the condition. The deadline is a fault."""
    value = poll(condition, seconds)
    if value is None:
        raise Fault("liveness", f"waited {seconds} s until {expected}")
    return value
