#!/usr/bin/env python3
"""Times occasional ECDSA signatures of a committee whose packets are delayed, so that TCP's slow start counts.

Requires Linux, iproute2 and root.
"""

import argparse
import statistics
import tempfile
import time
from pathlib import Path

import packets
from committee_hosts import PATIENT_SCALE, ROUND_TRIP_MS, Committee
from packets import LOCAL, REMOTE

PAUSE_SECONDS = 2
SIGNATURES = 9


class DelayedCommittee(Committee):
    def start(self, index: int) -> None:
        file = self.folder / "members.txt"
        file.write_text("".join(f"{peer} {it.card} {REMOTE}:{self.ports[peer]}\n" for peer, it in self.members.items()))
        self.members[index].call(f"{LOCAL}:{self.ports[index]} {file}")


def median_ms(program: Path) -> float:
    with tempfile.TemporaryDirectory() as folder, DelayedCommittee(Path(folder), [program] * 3, 0, PATIENT_SCALE) as committee:
        committee.members[1].call("generate ecdsa ecdsa")
        seconds = []
        for _ in range(SIGNATURES):
            time.sleep(PAUSE_SECONDS)
            started = time.monotonic()
            committee.members[1].call("sign ecdsa")
            seconds.append(time.monotonic() - started)
    return 1000 * statistics.median(seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the committee's bench program, as committee.py builds it")
    parser.add_argument("--congestion-control", default="cubic", help="default: cubic, as in Linux")
    options = parser.parse_args()

    with packets.delayed(ROUND_TRIP_MS, options.congestion_control):
        for setting in ("1", "0"):
            # The setting is the namespace's own.
            Path("/proc/sys/net/ipv4/tcp_slow_start_after_idle").write_text(setting)
            print(f"tcp_slow_start_after_idle = {setting}: {median_ms(options.program.resolve()):.0f} ms", flush=True)


if __name__ == "__main__":
    main()
