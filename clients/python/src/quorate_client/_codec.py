"""The encoding and the tagged hash of everything that an initiator signs."""

import re
import time
from hashlib import sha256
from io import BytesIO
from typing import Any, Literal

from pydantic import TypeAdapter

from ._errors import ensure, malformed

REQUEST_ID = r"[0-9a-f]{64}"

Tag = Literal["books/page", "http-token", "intent", "intent/signature", "statement", "transfer/closing"]


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def fields(*values: bytes | str) -> bytes:
    """Encodes each value with a four-byte length prefix."""
    encoded = (value.encode() if isinstance(value, str) else value for value in values)
    return b"".join(len(value).to_bytes(4) + value for value in encoded)


def tagged_hash(tag: Tag, *values: bytes | str) -> bytes:
    prefix = sha256(f"quorate/policy/v1/{tag}".encode()).digest()
    return sha256(prefix + prefix + fields(*values)).digest()


def json_object(text: bytes | bytearray) -> dict[str, Any]:
    """Parses JSON with a depth limit: `json.loads` can crash the process if a library raised the recursion limit."""
    return TypeAdapter(dict[str, Any]).validate_json(text)


def matches(value: object, pattern: str) -> bool:
    return isinstance(value, str) and re.fullmatch(pattern, value, re.ASCII) is not None


def identifier(field: str, value: str) -> str:
    """Validates a policy identifier, so that it is safe in a path, a header and a statement line."""
    if not matches(value, r"[a-z0-9._:-]{1,64}"):
        raise malformed(field, "must be 1 to 64 of a-z 0-9 . _ : -")
    return value


def request_id(value: str) -> str:
    if not matches(value, REQUEST_ID):
        raise malformed("id", "must be 64 hexadecimal digits in lower case")
    return value


class Reader(BytesIO):
    """Reads from the front of a byte string."""

    def take(self, length: int) -> bytes:
        taken = self.read(length)
        ensure(len(taken) == length, "the bytes end too early")
        return taken

    def number(self, length: int) -> int:
        """Reads a big-endian number of the given length in bytes."""
        return int.from_bytes(self.take(length))

    def field(self) -> bytes:
        return self.take(self.number(4))

    def finish(self) -> None:
        ensure(not self.read(1), "bytes follow the end")
