"""Envelopes and echoes (docs/internals/specification.md, chapter 3) and the fields of the bodies (chapter 7).

A body stays a sequence of named, encoded fields: the model neither parses nor signs envelopes.
"""

from dataclasses import dataclass
from typing import Literal

from codec import H, decode_point, decode_scalar, sha256, u8
from curve import Point

# P1B is the broadcast of round P1, and P1P is its private message.
Kind = Literal["P1B", "P1P", "P2", "S1", "S2"]
ROUND: dict[Kind, int] = {"P1B": 1, "P1P": 1, "P2": 2, "S1": 3, "S2": 4}
VERSION = 1
EVERYONE = b"\xff" * 32

# A field that is repeated per peer goes by its name and the peer's node id.
Field = str | tuple[str, bytes]
# In the order of the wire.
Fields = dict[Field, bytes]


@dataclass(frozen=True)
class Message:
    kind: Kind
    session: bytes
    author: bytes
    to: bytes
    fields: Fields

    def __getitem__(self, field: Field) -> bytes:
        return self.fields[field]

    def scalar(self, field: Field) -> int:
        return decode_scalar(self[field], self.author)

    def point(self, field: Field) -> Point:
        return decode_point(self[field], self.author)

    def body(self) -> bytes:
        return b"".join(self.fields.values())

    def envh(self) -> bytes:
        """What the author would sign."""
        kind, number = b"SIG/" + self.kind.encode(), u8(ROUND[self.kind])
        return H("env", u8(VERSION), kind, self.session, number, self.author, self.to, sha256(self.body()))


# The messages of one kind that one node has seen, by author. Its own broadcast is among them.
Inbox = dict[bytes, Message]


def echo(session: bytes, kind: Kind, broadcasts: Inbox) -> bytes:
    return H("echo", session, u8(ROUND[kind]), [i + broadcasts[i].envh() for i in sorted(broadcasts)])
