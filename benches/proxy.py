"""A TCP proxy on loopback that adds a round-trip time, and counts a coordinator's waits for PostgreSQL."""

import select
import socket
import statistics
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import cache
from threading import Thread

HOST = "127.0.0.1"
# Beyond 128 KiB, the allocator would map new memory for every read.
READ_BYTES = 1 << 16


def take_messages(buffer: bytearray) -> Iterator[bytearray]:
    """Removes the complete PostgreSQL messages: a type byte, a length that includes itself, and a body."""
    while len(buffer) >= 5 and len(buffer) >= (end := 1 + int.from_bytes(buffer[1:5])):
        yield buffer[:end]
        del buffer[:end]


class WaitCounter:
    """Counts the waits of one unencrypted connection, from its request for the write lock to its commit.

    A wait ends when the server has answered every statement sent so far. A burst therefore counts once, however
    TCP splits it.
    """

    def __init__(self) -> None:
        self.waits = 0
        # The startup message lacks a type byte, and is answered like a query.
        self.from_client = bytearray(b"Q")
        self.from_server = bytearray()
        # For each unanswered Query or Sync, whether it takes the lock.
        self.unanswered: deque[bool] = deque()
        self.is_locked = False

    def sent(self, data: bytes) -> None:
        self.from_client += data
        for message in take_messages(self.from_client):
            if message[0] in b"QS":
                self.unanswered.append(b"pg_advisory_xact_lock" in message)

    def received(self, data: bytes) -> None:
        self.from_server += data
        for message in take_messages(self.from_server):
            # ReadyForQuery, which ends with `I` outside a transaction.
            if message.startswith(b"Z"):
                self.is_locked |= self.unanswered.popleft()
                has_ended = message.endswith(b"I")
                if self.is_locked and (has_ended or not self.unanswered):
                    self.waits += 1
                self.is_locked &= not has_ended


def forward(
    source: socket.socket, sink: socket.socket, seconds: Callable[[], float], observe: Callable[[bytes], None] | None
) -> None:
    """Copies one direction with a delay, until either side closes."""
    queue: deque[tuple[float, bytes]] = deque()
    with suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while True:
            # Unlike epoll, select does not round its timeout up to a millisecond.
            if not queue or select.select([source], [], [], max(0, queue[0][0] - time.monotonic()))[0]:
                data = source.recv(READ_BYTES)
                if not data:
                    break
                queue.append((time.monotonic() + seconds(), data))
                if observe:
                    observe(data)
            while queue and queue[0][0] <= time.monotonic():
                sink.sendall(queue.popleft()[1])

    with suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


class DelayingProxy:
    """Applies the whole delay on the way to the server, so that a round trip needs only one timer.

    A change of `delay_ms` also applies to open connections.
    """

    def __init__(self, target: int, delay_ms: float, counts_waits: bool = False) -> None:
        self.target = target
        self.delay_ms = delay_ms
        self.counts_waits = counts_waits
        self.counters: list[WaitCounter] = []
        self.listener = socket.create_server((HOST, 0))
        self.port: int = self.listener.getsockname()[1]
        Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        with self.listener, suppress(OSError):
            while True:
                Thread(target=self.serve, args=[self.listener.accept()[0]], daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        counter = WaitCounter()
        self.counters.append(counter)
        sent, received = (counter.sent, counter.received) if self.counts_waits else (None, None)
        with client, suppress(ConnectionRefusedError), socket.create_connection((HOST, self.target)) as server:
            answers = Thread(target=forward, args=[server, client, lambda: 0, received], daemon=True)
            answers.start()
            forward(client, server, lambda: self.delay_ms / 1000, sent)
            answers.join()

    def waits(self) -> int:
        return sum(counter.waits for counter in self.counters)

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)


def echo_ms(port: int, listener: socket.socket) -> float:
    """Returns the median round-trip time of one byte to `listener`, through `port`."""
    samples = []
    with socket.create_connection((HOST, port)) as client, listener.accept()[0] as server:
        for _ in range(31):
            started = time.monotonic()
            client.sendall(b"x")
            server.sendall(server.recv(1))
            client.recv(1)
            samples.append(time.monotonic() - started)
    return statistics.median(samples) * 1000


def added_ms(delay_ms: float) -> float:
    """Measures the time that a proxy with this delay adds to a round trip."""
    with socket.create_server((HOST, 0)) as listener:
        port = listener.getsockname()[1]
        with closing(DelayingProxy(port, delay_ms)) as proxy:
            return echo_ms(proxy.port, listener) - echo_ms(port, listener)


@cache
def delay_for(round_trip_ms: float) -> float:
    """Returns the delay that adds this round-trip time together with the proxy's own latency."""
    overhead_ms = added_ms(round_trip_ms) - round_trip_ms
    # More than this is a busy machine's noise.
    return round_trip_ms - min(overhead_ms, 0.3)
