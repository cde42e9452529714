"""Extension of oblivious transfer: docs/internals/specification.md, chapter 6, "Extension".

Rows and columns are strings of bits, held as integers. Afterwards the receiver has choice bits x and rows V, and the
sender has rows W with W_r = V_r xor x_r * delta.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from codec import H, bit, chunks, decode_bits, sha256, u8, u16
from faults import Fault

TRANSFERS = 768
CHECKS = 128
ROWS = TRANSFERS + CHECKS
COLUMNS = 128
ROW_BYTES = COLUMNS // 8
COLUMN_BYTES = ROWS // 8
SEED_BYTES = 16


@dataclass(frozen=True)
class ReceiverSeeds:
    """Both seeds of every column."""

    zero: list[bytes]
    one: list[bytes]


@dataclass(frozen=True)
class SenderSeeds:
    """Of every column, the seed that its bit of delta has chosen."""

    delta: int
    chosen: list[bytes]


@dataclass(frozen=True)
class Pair:
    """One node's half of a setup: it is the receiver in one direction and the sender in the other."""

    pid: bytes
    receiving: ReceiverSeeds
    sending: SenderSeeds


@dataclass(frozen=True)
class Extension:
    """The receiver's message. `xt` is the checked bits."""

    U: bytes
    xt: bytes
    hV: bytes


@dataclass(frozen=True)
class Direction:
    """One direction of a pair in one session. `n` is the receiver's nonce."""

    ssid0: bytes
    n: bytes
    receiver: bytes
    sender: bytes
    pid: bytes

    def nu(self) -> bytes:
        return H("otx/nonce", self.ssid0, self.n, self.receiver, self.sender, self.pid)

    def hU(self, U: bytes) -> bytes:
        return H("otx/U", self.nu(), self.receiver, self.sender, U)

    def hX(self, message: Extension) -> bytes:
        return H("otx/msg", self.hU(message.U), message.xt, message.hV)


@dataclass(frozen=True)
class Receiver:
    direction: Direction
    message: Extension
    x: int
    V: list[int]


def encode_rows(rows: Iterable[int]) -> bytes:
    return b"".join(row.to_bytes(ROW_BYTES, "little") for row in rows)


def encode_columns(columns: Iterable[int]) -> bytes:
    return b"".join(column.to_bytes(COLUMN_BYTES, "little") for column in columns)


def expand(seeds: list[bytes], nu: bytes) -> list[int]:
    """One column for every seed."""
    streams = (b"".join(sha256(seed + nu + u8(block)) for block in range(4)) for seed in seeds)
    return [decode_bits(stream[:COLUMN_BYTES]) for stream in streams]


def _transpose(columns: list[int]) -> list[int]:
    return [sum(bit(column, r) << place for place, column in enumerate(columns)) for r in range(ROWS)]


def _checks(hU: bytes) -> list[int]:
    """Which rows each check adds up. Check e takes every 128th byte of X from byte e on, and a check row of its own."""
    seed = H("otx/X", hU)
    X = b"".join(sha256(seed + u16(block)) for block in range(CHECKS * TRANSFERS // 256))
    return [decode_bits(X[e::CHECKS]) | (1 << (TRANSFERS + e)) for e in range(CHECKS)]


def _add_up(check: int, rows: list[int]) -> int:
    total = 0
    for r, row in enumerate(rows):
        if bit(check, r):
            total ^= row
    return total


def receive(seeds: ReceiverSeeds, direction: Direction, x: int) -> Receiver:
    """The receiver's side, with one choice bit in `x` for every row."""
    t0, t1 = expand(seeds.zero, direction.nu()), expand(seeds.one, direction.nu())
    U = encode_columns(zero ^ one ^ x for zero, one in zip(t0, t1, strict=True))
    V = _transpose(t0)
    hU = direction.hU(U)
    checks = _checks(hU)
    xt = sum(((check & x).bit_count() % 2) << e for e, check in enumerate(checks))
    hV = H("otx/V", hU, encode_rows(_add_up(check, V) for check in checks))
    return Receiver(direction, Extension(U, xt.to_bytes(CHECKS // 8, "little"), hV), x, V[:TRANSFERS])


def send(seeds: SenderSeeds, direction: Direction, message: Extension) -> list[int]:
    """The sender's side: checks the message and returns W."""
    U = [decode_bits(column) for column in chunks(message.U, COLUMN_BYTES)]
    chosen = expand(seeds.chosen, direction.nu())
    W = _transpose([chosen[place] ^ (bit(seeds.delta, place) * U[place]) for place in range(COLUMNS)])
    hU, xt = direction.hU(message.U), decode_bits(message.xt)
    checked = (_add_up(check, W) ^ (bit(xt, e) * seeds.delta) for e, check in enumerate(_checks(hU)))
    if H("otx/V", hU, encode_rows(checked)) != message.hV:
        raise Fault("extension", direction.receiver, poisons=True)
    return W[:TRANSFERS]
