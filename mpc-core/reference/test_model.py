"""Tests of the model itself: its signatures verify elsewhere, and every changed field meets the check meant for it."""

import unittest
from dataclasses import replace

from coincurve import PublicKey

import extension
import vole
from blame import convicted
from codec import decode_bits, encode_point, encode_scalar, reduce, u8
from curve import G
from dealer import MESSAGE, Cluster, base_transfers
from faults import Fault
from keys import Request
from messages import Field, Kind, Message
from rng import Rng
from session import Aborted, Session

# Which check stops a signer that sends a wrong value in a field.
STOPPED_BY: dict[Kind, dict[str, str]] = {
    "P1B": {"n": "extension", "com": "opening of R", "cz": "zero share"},
    "P1P": {"pid": "need-rekey", "U": "extension", "xt": "extension", "hV": "extension", "a": "zero share"},
    "P2": {"echo": "echo of P1", "Q": "multiplication", "hu": "multiplication", "v": "multiplication"},
    "S1": {
        "hreq": "request",
        "echo": "echo of P1",
        "R": "opening of R",
        "rho": "opening of R",
        "gk": "Gamma k",
        "gx": "Gamma x",
        "Gk": "Gamma k",
        "Gx": "Gamma x",
        "psi": "signature",
        "Z": "opening of Z",
    },
    "S2": {"u": "signature", "w": "signature", "echo": "echo of S1", "R": "sum of R"},
}
# docs/internals/specification.md, chapter 6, "Failed checks".
POISONS = {"extension", "multiplication", "Gamma k", "Gamma x"}
ACCUSES_NOBODY = {"need-rekey", "request", "echo of P1", "echo of S1", "signature"}


def changed(message: Message, field: Field) -> Message:
    """With another well-formed value in one field. Only points have 33 bytes."""
    old = message[field]
    new = encode_point(message.point(field) + G) if len(old) == 33 else old[:-1] + u8(old[-1] ^ 1)
    return replace(message, fields={**message.fields, field: new})


class Signatures(unittest.TestCase):
    def test_libsecp256k1_recovers_the_key(self) -> None:
        for threshold, parties in [(2, 3), (3, 5)]:
            for path in [(), (44, 0, 7)]:
                with self.subTest(threshold=threshold, path=path):
                    cluster = Cluster(f"{threshold} {path}".encode(), threshold, parties)
                    session, request = Session(cluster), cluster.request(path)
                    session.preprocess()
                    signature = session.sign(request)
                    key = PublicKey.from_signature_and_message(signature.encode() + u8(signature.recovery_id), MESSAGE)
                    self.assertEqual(key.format(), encode_point(request.public_key))


class WrongMessages(unittest.TestCase):
    """The signer with the lowest node id cheats."""

    def stopped(self, cluster: Cluster, kind: Kind, field: Field, seen_by: list[bytes], check: str) -> None:
        cheater, judge = cluster.signers[:2]

        def network(message: Message, node: bytes) -> Message:
            wrong = message.kind == kind and message.author == cheater and node in seen_by
            return changed(message, field) if wrong else message

        session = Session(cluster, network)
        with self.assertRaises(Aborted) as caught:
            session.preprocess()
            session.sign(cluster.request((5,)))
        faults = [fault for node, fault in caught.exception.faults.items() if node != cheater]
        self.assertEqual(
            {(fault.check, fault.culprit, fault.poisons) for fault in faults},
            {(check, None if check in ACCUSES_NOBODY else cheater, check in POISONS)},
        )
        if check == "signature":
            seen = session.inbox(judge, "S1"), session.inbox(judge, "S2")
            self.assertEqual([i for i, signer in session.signers.items() if convicted(signer, *seen)], [cheater])

    def test_every_field_is_checked(self) -> None:
        for threshold in (2, 3):
            cluster = Cluster(b"tamper", threshold, threshold)
            honest = Session(cluster)
            honest.preprocess()
            honest.sign(cluster.request())
            cheater, peer = cluster.signers[:2]
            for kind, checks in STOPPED_BY.items():
                for field in honest.inbox(peer, kind)[cheater].fields:
                    with self.subTest(threshold=threshold, kind=kind, field=field):
                        name = field if isinstance(field, str) else field[0]
                        self.stopped(cluster, kind, field, cluster.signers, checks[name])

    def test_equivocation_stops_at_the_echo(self) -> None:
        cluster = Cluster(b"tamper", 3, 3)
        _, deceived, third = cluster.signers
        self.stopped(cluster, "P1B", "com", [deceived], "echo of P1")
        self.stopped(cluster, "P1B", ("cz", third), [deceived], "echo of P1")
        self.stopped(cluster, "S1", ("gk", third), [deceived], "echo of S1")
        self.stopped(cluster, "S1", ("psi", deceived), [deceived], "echo of S1")

    def test_another_sharing_or_request_stops_before_gamma(self) -> None:
        cluster = Cluster(b"tamper", 2, 2)
        stale = replace(cluster.key, sharing=bytes(32))
        for key, request_id in [(stale, cluster.request_id), (cluster.key, bytes(32))]:
            other = Request(key, cluster.signers, (), MESSAGE, request_id)
            session = Session(cluster)
            session.preprocess()
            with self.assertRaises(Aborted) as caught:
                session.sign(cluster.request(), {cluster.signers[0]: other})
            self.assertEqual({fault.check for fault in caught.exception.faults.values()}, {"request"})


class SelectiveFailure(unittest.TestCase):
    """Why these checks poison a pair: whether one fails tells the cheater a secret bit."""

    GUESSES = 16

    def setUp(self) -> None:
        self.rng = Rng(b"selective")
        self.receiving, self.sending = base_transfers(self.rng)
        self.direction = extension.Direction(*(self.rng.take(32) for _ in range(5)))
        self.x = decode_bits(self.rng.take(extension.COLUMN_BYTES))

    def test_a_wrong_column_fails_where_delta_has_a_one(self) -> None:
        learnt = 0
        for place in range(self.GUESSES):
            # A wrong second seed amounts to other choice bits in this column.
            one = self.receiving.one.copy()
            one[place] = bytes(extension.SEED_BYTES)
            extended = extension.receive(replace(self.receiving, one=one), self.direction, self.x)
            try:
                extension.send(self.sending, self.direction, extended.message)
            except Fault:
                learnt |= 1 << place
        self.assertEqual(learnt, self.sending.delta % 2**self.GUESSES)

    def test_a_wrong_row_fails_where_x_has_a_one(self) -> None:
        ctx, alpha = self.rng.take(32), [self.rng.scalar() for _ in vole.COLUMNS]
        extended = extension.receive(self.receiving, self.direction, self.x)
        W = extension.send(self.sending, self.direction, extended.message)
        Q = vole.send(ctx, W, self.sending.delta, alpha).message.Q
        learnt = 0
        for r in range(self.GUESSES):
            start = r * vole.ROW_BYTES
            wrong = Q[:start] + encode_scalar(reduce(Q[start : start + 32]) + 1) + Q[start + 32 :]
            try:
                vole.receive(ctx, extended, vole.prove(ctx, wrong, vole.pads(ctx, W), alpha).message)
            except Fault:
                learnt |= 1 << r
        self.assertEqual(learnt, self.x % 2**self.GUESSES)


if __name__ == "__main__":
    unittest.main()
