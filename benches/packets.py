"""Delays IP packets in a network namespace of its own, so that TCP sees the delay and its slow start counts.

A connection to `REMOTE` reaches the same port of `LOCAL`. Requires Linux, iproute2 and root.
"""

import ctypes
import fcntl
import os
import select
import struct
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Thread

import machine

DEVICE = "delay0"
LOCAL = "192.0.2.1"
REMOTE = "192.0.2.2"
# From linux/sched.h.
CLONE_NEWNET = 0x40000000
# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TUN_NO_PI_VNET_HDR = 0x5001
TUN_F_CSUM_TSO4 = 0x03
# Offsets in a packet, which follows a `virtio_net_hdr`.
IP_HEADER = 10
SOURCE = slice(IP_HEADER + 12, IP_HEADER + 16)
DESTINATION = slice(IP_HEADER + 16, IP_HEADER + 20)


def call_libc(function: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments) != 0:
        raise OSError(ctypes.get_errno(), f"{function} failed; run this as root")


def reflect(device: int, round_trip_ms: float) -> None:
    """Returns each IPv4 packet after half a round trip, with its addresses swapped, which keeps its checksums."""
    queue: deque[tuple[float, bytearray]] = deque()
    # The thread ends with the device.
    with suppress(OSError):
        while True:
            wait = max(0, queue[0][0] - time.monotonic()) if queue else None
            if select.select([device], [], [], wait)[0]:
                packet = bytearray(os.read(device, 1 << 17))
                if packet[IP_HEADER] >> 4 == 4:
                    packet[SOURCE], packet[DESTINATION] = packet[DESTINATION], packet[SOURCE]
                    queue.append((time.monotonic() + round_trip_ms / 2000, packet))
            while queue and queue[0][0] <= time.monotonic():
                os.write(device, queue.popleft()[1])
    os.close(device)


@contextmanager
def delayed(round_trip_ms: float, congestion_control: str = "cubic") -> Iterator[None]:
    """Moves this thread, and the threads and processes that it starts, into the namespace."""
    with open("/proc/thread-self/ns/net") as original:
        call_libc("unshare", CLONE_NEWNET)
        try:
            device = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", DEVICE.encode(), IFF_TUN_NO_PI_VNET_HDR))
            # A burst of segments then passes as one packet, which saves this script's processor time.
            fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM_TSO4)
            machine.output("ip", "link", "set", "lo", "up")
            machine.output("ip", "address", "add", f"{LOCAL}/32", "dev", DEVICE)
            machine.output("ip", "link", "set", DEVICE, "up", "txqueuelen", "10000")
            machine.output("ip", "route", "add", REMOTE, "dev", DEVICE, "congctl", congestion_control)
            Thread(target=reflect, args=[device, round_trip_ms], daemon=True).start()
            yield
            machine.output("ip", "link", "delete", DEVICE)
        finally:
            call_libc("setns", original.fileno(), CLONE_NEWNET)
