"""Encodings and tagged hashes: docs/internals/specification.md, chapter 2."""

import hashlib
from collections.abc import Iterable

from curve import IDENTITY, ORDER, PRIME, Point
from faults import Fault


def u8(value: int) -> bytes:
    return value.to_bytes(1, "big")


def u16(value: int) -> bytes:
    return value.to_bytes(2, "big")


def u32(value: int) -> bytes:
    return value.to_bytes(4, "big")


def chunks(data: bytes, size: int) -> list[bytes]:
    return [data[start : start + size] for start in range(0, len(data), size)]


def decode_bits(data: bytes) -> int:
    """Bit r of a string is bit r mod 8 of byte r div 8, so a string of bits is a little-endian integer."""
    return int.from_bytes(data, "little")


def bit(bits: int, position: int) -> int:
    return (bits >> position) & 1


def reduce(data: bytes) -> int:
    """Any number of bytes as a scalar."""
    return int.from_bytes(data, "big") % ORDER


def encode_scalar(value: int) -> bytes:
    return (value % ORDER).to_bytes(32, "big")


def encode_scalars(values: Iterable[int]) -> bytes:
    return b"".join(map(encode_scalar, values))


def decode_scalar(data: bytes, author: bytes) -> int:
    value = int.from_bytes(data, "big")
    if len(data) != 32 or value >= ORDER:
        raise Fault("malformed scalar", author)
    return value


def encode_point(point: Point) -> bytes:
    """SEC1, compressed."""
    if point == IDENTITY:
        raise Fault("the identity has no encoding")
    return u8(2 + point.y % 2) + point.x.to_bytes(32, "big")


def decode_point(data: bytes, author: bytes) -> Point:
    x = int.from_bytes(data[1:], "big")
    square = (x**3 + 7) % PRIME
    y = pow(square, (PRIME + 1) // 4, PRIME)
    if len(data) != 33 or data[0] not in (2, 3) or x >= PRIME or y * y % PRIME != square:
        raise Fault("malformed point", author)
    return Point(x, y if y % 2 == data[0] % 2 else PRIME - y)


def sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()


def _frame(field: bytes | list[bytes]) -> bytes:
    content = field if isinstance(field, bytes) else b"".join(map(_frame, field))
    return u32(len(field)) + content


def H(tag: str, *fields: bytes | list[bytes]) -> bytes:
    """The tagged hash. A field comes after its length, a list after its count."""
    tagh = sha256(b"TS1/v1/" + tag.encode())
    return sha256(tagh + tagh + b"".join(map(_frame, fields)))


def Hs(tag: str, *fields: bytes) -> int:
    """The tagged hash to a scalar, through 512 bits."""
    return reduce(H(tag, u8(0), *fields) + H(tag, u8(1), *fields))
