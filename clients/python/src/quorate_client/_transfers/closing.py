"""Closing commitments: the nodes' proof that nothing pays under a transfer's idempotency key."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from nacl.exceptions import BadSignatureError

from .._codec import Reader, tagged_hash
from .._errors import ensure
from .._pins import MAX_NODES
from .._signatures import check_ed25519

VERSION = 1
MAX_HOLDER_SETS = 32
MAX_COMMITMENTS = 64


@dataclass(frozen=True)
class Quorum:
    """A set of identity keys, and the number of them that must commit."""

    identities: frozenset[bytes]
    needed: int

    def is_reached_by(self, signers: Iterable[bytes]) -> bool:
        return len(self.identities.intersection(signers)) >= self.needed


def is_closed(transfer: str, commitments: Sequence[str], pins: Quorum) -> bool:
    """Returns whether enough pinned nodes have given a commitment whose own quorums are all reached."""
    valid = []
    for text in commitments[:MAX_COMMITMENTS]:
        # One node's invalid commitment must not block the others.
        with suppress(ValueError, BadSignatureError):
            valid.append(_read_commitment(transfer, bytes.fromhex(text)))
    signers = {signer for signer, _ in valid}
    return pins.is_reached_by(signer for signer, quorums in valid if all(it.is_reached_by(signers) for it in quorums))


def _read_commitment(transfer: str, encoded: bytes) -> tuple[bytes, list[Quorum]]:
    """Verifies a commitment, and returns its signer and the quorums that it requires."""
    reader = Reader(encoded)
    ensure(reader.number(1) == VERSION, "its version is unknown")
    ensure(reader.take(32).hex() == transfer, "it is for another transfer")
    signer = reader.take(32)
    ensure(reader.number(1) <= 1, "its observation flag is invalid")
    quorums = [_read_quorum(reader) for _ in range(_read_count(reader, MAX_HOLDER_SETS))]
    digest = tagged_hash("transfer/closing", encoded[: reader.tell()])
    check_ed25519(signer, digest, reader.take(64))
    reader.finish()
    return signer, quorums


def _read_quorum(reader: Reader) -> Quorum:
    needed = reader.number(1)
    identities = [reader.take(32) for _ in range(_read_count(reader, MAX_NODES))]
    ensure(identities == sorted(set(identities)), "its quota holders are not in ascending order")
    return Quorum(frozenset(identities), needed)


def _read_count(reader: Reader, limit: int) -> int:
    count = reader.number(1)
    ensure(count <= limit, "a list is too long")
    return count
