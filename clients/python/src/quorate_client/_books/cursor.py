"""A reader's position in the books, as the text that all three clients share."""

from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple, Self

from .._codec import matches
from .._errors import malformed

# A page whose number is a multiple of this is a checkpoint.
CHECKPOINT_INTERVAL = 256
# The last page read, and two checkpoints.
MAX_POSITIONS = 3
CURSOR = r"1\.[0-9a-f]{32}\.(0|[1-9]\d{0,14})(\.(0|[1-9]\d{0,14})-[0-9a-f]{64}){1,3}"


class PagePosition(NamedTuple):
    """A page that the reader has verified."""

    number: int
    hash: str

    @property
    def is_checkpoint(self) -> bool:
        return self.number % CHECKPOINT_INTERVAL == 0


@dataclass(frozen=True)
class BooksCursor:
    """The last page read, and the checkpoints to which the reader can go back after a fork, newest first."""

    book: str
    issued_ms: int
    positions: list[PagePosition]

    @classmethod
    def parse(cls, text: str) -> Self:
        if matches(text, CURSOR):
            _, book, issued_ms, *fields = text.split(".")
            positions = [PagePosition(int(number), digest) for number, digest in (it.split("-") for it in fields)]
            if all(earlier.is_checkpoint and earlier.number < later.number for later, earlier in pairwise(positions)):
                return cls(book, int(issued_ms), positions)
        raise malformed("cursor", "must be a batch's cursor, unchanged")

    def __str__(self) -> str:
        return ".".join(["1", self.book, str(self.issued_ms), *(f"{it.number}-{it.hash}" for it in self.positions)])


def advance(positions: list[PagePosition], page: PagePosition) -> list[PagePosition]:
    """Returns the positions after reading one more page."""
    return [page, *(it for it in positions if it.is_checkpoint)][:MAX_POSITIONS]
