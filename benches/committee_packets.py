#!/usr/bin/env python3
"""Times occasional ECDSA signatures of a committee whose packets are delayed, so that TCP's slow start counts.

Requires Linux and iproute2. Run it as root in a network namespace of its own: `unshare --net committee_packets.py PROGRAM`.
"""

import argparse
import fcntl
import os
import select
import socket
import statistics
import struct
import sys
import tempfile
import time
from collections import deque
from pathlib import Path
from threading import Thread

import machine
from committee_hosts import PATIENT_SCALE, ROUND_TRIP_MS, Committee

DEVICE = "delay0"
LOCAL = "192.0.2.1"
REMOTE = "192.0.2.2"
# From linux/if_tun.h: TUNSETIFF, and IFF_TUN with IFF_NO_PI.
SET_INTERFACE = 0x400454CA
BARE_IP_PACKETS = 0x1001
PAUSE_SECONDS = 2
SIGNATURES = 9


def reflect(device: int) -> None:
    """Returns each IPv4 packet after half a round trip, with its addresses swapped, which keeps its checksums."""
    queue: deque[tuple[float, bytes]] = deque()
    while True:
        wait = max(0, queue[0][0] - time.monotonic()) if queue else None
        if select.select([device], [], [], wait)[0]:
            packet = os.read(device, 2048)
            if packet[0] >> 4 == 4:
                swapped = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]
                queue.append((time.monotonic() + ROUND_TRIP_MS / 2000, swapped))
        while queue and queue[0][0] <= time.monotonic():
            os.write(device, queue.popleft()[1])


def start_delay(congestion_control: str) -> None:
    if [name for _, name in socket.if_nameindex() if name.startswith(("en", "eth", "wl"))]:
        sys.exit("this would change the host's network settings; run it with `unshare --net`")
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, SET_INTERFACE, struct.pack("16sH", DEVICE.encode(), BARE_IP_PACKETS))
    machine.output("ip", "link", "set", "lo", "up")
    machine.output("ip", "address", "add", f"{LOCAL}/32", "dev", DEVICE)
    machine.output("ip", "link", "set", DEVICE, "up", "txqueuelen", "10000")
    machine.output("ip", "route", "add", REMOTE, "dev", DEVICE, "congctl", congestion_control)
    Thread(target=reflect, args=[device], daemon=True).start()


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

    start_delay(options.congestion_control)
    for setting in ("1", "0"):
        Path("/proc/sys/net/ipv4/tcp_slow_start_after_idle").write_text(setting)
        print(f"tcp_slow_start_after_idle = {setting}: {median_ms(options.program.resolve()):.0f} ms", flush=True)


if __name__ == "__main__":
    main()
