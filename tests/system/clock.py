"""The time of one cluster."""

import time


class Clock:
    """The host's clock plus an offset, which a binary with debug assertions takes from `QUORATE_CLOCK_AHEAD`."""

    def __init__(self, *, is_adjustable: bool) -> None:
        self.ahead_seconds = 0
        #: Cleared once the binary has ignored an offset.
        self.is_adjustable = is_adjustable

    def now(self) -> float:
        return time.time() + self.ahead_seconds

    def environment(self) -> dict[str, str]:
        return {"QUORATE_CLOCK_AHEAD": f"{self.ahead_seconds}s"} if self.ahead_seconds else {}
