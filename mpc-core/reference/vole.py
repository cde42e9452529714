"""Multiplication of random values: docs/internals/specification.md, chapter 6, "Multiplication".

Afterwards t[c] + r[c] = alpha[c] * beta in the columns NONCE and KEY.
"""

from dataclasses import dataclass

import extension
from codec import H, Hs, bit, chunks, decode_scalar, encode_scalar, encode_scalars, reduce, sha256, u8, u16
from curve import ORDER
from extension import TRANSFERS, Direction, Extension, encode_rows
from faults import Fault

NONCE, KEY, MASK = 0, 1, 2
COLUMNS = (NONCE, KEY, MASK)
ROW_BYTES = 32 * len(COLUMNS)

# A row of three scalars for every transfer.
Matrix = list[list[int]]


@dataclass(frozen=True)
class Multiplication:
    """The sender's message."""

    Q: bytes
    hu: bytes
    v: bytes


@dataclass(frozen=True)
class Sender:
    message: Multiplication
    alpha: list[int]
    t: list[int]


@dataclass(frozen=True)
class Receiver:
    beta: int
    r: list[int]


class Challenges:
    """What both sides derive from the corrections Q."""

    def __init__(self, ctx: bytes, Q: bytes) -> None:
        self.ctx = ctx
        self.hQ = H("vole/Q", ctx, Q)
        self.chi = [Hs("vole/chi", ctx, self.hQ, u8(c)) for c in (NONCE, KEY)]

    def combine(self, row: list[int]) -> int:
        return row[MASK] + self.chi[NONCE] * row[NONCE] + self.chi[KEY] * row[KEY]

    def hu(self, combined: list[int]) -> bytes:
        return H("vole/u", self.ctx, self.hQ, encode_scalars(combined))

    def gadget(self, message: Multiplication) -> list[int]:
        seed = H("vole/g", self.ctx, self.hQ, message.hu, message.v)
        return [reduce(sha256(seed + u16(r))) for r in range(TRANSFERS)]


def context(ssid: bytes, direction: Direction, message: Extension) -> bytes:
    return H("vole/ctx", ssid, direction.receiver, direction.sender, direction.pid, direction.hX(message))


def pads(ctx: bytes, rows: list[int]) -> Matrix:
    return [[reduce(sha256(ctx + encode_rows([row]) + u16(r) + u8(c))) for c in COLUMNS] for r, row in enumerate(rows)]


def _weigh(gadget: list[int], matrix: Matrix) -> list[int]:
    return [sum(g * row[c] for g, row in zip(gadget, matrix, strict=True)) % ORDER for c in (NONCE, KEY)]


def send(ctx: bytes, W: list[int], delta: int, alpha: list[int]) -> Sender:
    """The sender's side."""
    T0, T1 = pads(ctx, W), pads(ctx, [row ^ delta for row in W])
    Q = encode_scalars(T0[r][c] - T1[r][c] + alpha[c] for r in range(TRANSFERS) for c in COLUMNS)
    return prove(ctx, Q, T0, alpha)


def prove(ctx: bytes, Q: bytes, T0: Matrix, alpha: list[int]) -> Sender:
    """Completes the message with what shows that every row of Q has the same alpha."""
    challenges = Challenges(ctx, Q)
    hu = challenges.hu([challenges.combine(row) for row in T0])
    message = Multiplication(Q, hu, encode_scalar(challenges.combine(alpha)))
    return Sender(message, alpha, [-total % ORDER for total in _weigh(challenges.gadget(message), T0)])


def receive(ctx: bytes, extended: extension.Receiver, message: Multiplication) -> Receiver:
    """The receiver's side: checks the message and returns beta and r."""
    sender, x = extended.direction.sender, extended.x
    Q = [[decode_scalar(entry, sender) for entry in chunks(row, 32)] for row in chunks(message.Q, ROW_BYTES)]
    v = decode_scalar(message.v, sender)
    # Row r is T0 + x_r * alpha.
    rows = [[pad[c] + bit(x, r) * Q[r][c] for c in COLUMNS] for r, pad in enumerate(pads(ctx, extended.V))]
    challenges = Challenges(ctx, message.Q)
    if challenges.hu([challenges.combine(row) - bit(x, r) * v for r, row in enumerate(rows)]) != message.hu:
        raise Fault("multiplication", sender, poisons=True)
    gadget = challenges.gadget(message)
    return Receiver(sum(bit(x, r) * g for r, g in enumerate(gadget)) % ORDER, _weigh(gadget, rows))
