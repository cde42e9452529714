"""A reader's position in the books, as the text that all three clients share."""

from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple, Self

from .._codec import matches
from .._errors import malformed

# A page is a checkpoint if its number is a multiple of this, or if it is the floor.
CHECKPOINT_INTERVAL = 256
# The last page read, and two checkpoints.
MAX_POSITIONS = 3
CURSOR = r"[12]\.[0-9a-f]{32}\.(0|[1-9]\d{0,14})(\.(0|[1-9]\d{0,14})-[0-9a-f]{64}){1,3}"


class PagePosition(NamedTuple):
    """A page that the reader has verified."""

    number: int
    hash: str
    # Whether it has a deposit from a contract, so that the reader must not go back beyond it.
    is_floor: bool = False

    @property
    def is_checkpoint(self) -> bool:
        return self.is_floor or self.number % CHECKPOINT_INTERVAL == 0


@dataclass(frozen=True)
class BooksCursor:
    """The last page read, and the checkpoints to which the reader can go back after a fork, newest first."""

    book: str
    issued_ms: int
    positions: list[PagePosition]

    @classmethod
    def parse(cls, text: str) -> Self:
        if matches(text, CURSOR):
            form, book, issued_ms, *fields = text.split(".")
            positions = [PagePosition(int(number), digest) for number, digest in (it.split("-") for it in fields)]
            positions[-1] = positions[-1]._replace(is_floor=form == "2")
            if all(earlier.is_checkpoint and earlier.number < later.number for later, earlier in pairwise(positions)):
                return cls(book, int(issued_ms), positions)
        raise malformed("cursor", "must be a batch's cursor, unchanged")

    def __str__(self) -> str:
        form = "2" if self.positions[-1].is_floor else "1"
        return ".".join([form, self.book, str(self.issued_ms), *(f"{it.number}-{it.hash}" for it in self.positions)])


def advance(positions: list[PagePosition], page: PagePosition) -> list[PagePosition]:
    """Returns the positions after reading one more page."""
    kept = [page, *(it for it in positions if it.is_checkpoint and not page.is_floor)]
    floor = [kept.pop()] if kept[-1].is_floor else []
    return kept[: MAX_POSITIONS - len(floor)] + floor
