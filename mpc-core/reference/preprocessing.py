"""Rounds P1 and P2 of one signer, which need neither key nor message: docs/internals/specification.md, chapter 7."""

import extension
import vole
from codec import H, decode_bits, encode_point, encode_scalar
from curve import G
from extension import COLUMN_BYTES, Direction, Extension, Pair
from faults import Fault
from messages import EVERYONE, Fields, Inbox, Message, echo
from rng import Rng

SUITE = b"ECDSA-secp256k1-DKLs-AsharovII-v1"


class Entry:
    """One entry of preprocessing. Call `p1`, `p2` and `finish` in this order. Peers go by ascending node id."""

    # Known after `p2`.
    commitments: Inbox
    ssid: bytes
    echo: bytes

    def __init__(self, me: bytes, signers: list[bytes], pairs: dict[bytes, Pair], pool_id: bytes, rng: Rng) -> None:
        self.me = me
        self.signers = sorted(signers)
        self.peers = [j for j in self.signers if j != me]
        self.three_or_more = len(signers) >= 3
        self.pairs = pairs
        self.ssid0 = H("ssid0", b"sig/P", SUITE, self.signers, pool_id)

        # The order of these draws is that of the Rust code, whose tests replay them.
        self.n = rng.take(32)
        self.k = rng.scalar()
        self.rho = rng.take(32)
        self.zero_given = {j: rng.scalar() for j in self.peers if self.three_or_more}
        self.choices = {j: decode_bits(rng.take(COLUMN_BYTES)) for j in self.peers}
        self.alphas = {j: [rng.scalar() for _ in vole.COLUMNS] for j in self.peers}

        self.R = encode_point(self.k * G)
        self.Z = {j: encode_point(a * G) for j, a in self.zero_given.items()}
        self.zero_taken: dict[bytes, int] = {}
        self.extended: dict[bytes, extension.Receiver] = {}
        self.sent: dict[bytes, vole.Sender] = {}
        self.received: dict[bytes, vole.Receiver] = {}

    def nonce_commitment(self, i: bytes, n: bytes, R: bytes, rho: bytes) -> bytes:
        return H("sig/com", self.ssid0, i, n, R, rho)

    def zero_commitment(self, i: bytes, j: bytes, Z: bytes) -> bytes:
        return H("sig/z", self.ssid0, i, j, Z)

    def p1(self) -> list[Message]:
        """Commitments to all, and an extension to every peer."""
        fields: Fields = {"n": self.n, "com": self.nonce_commitment(self.me, self.n, self.R, self.rho)}
        for j, Z in self.Z.items():
            fields["cz", j] = self.zero_commitment(self.me, j, Z)
        return [Message("P1B", self.ssid0, self.me, EVERYONE, fields), *map(self._extend, self.peers)]

    def _extend(self, j: bytes) -> Message:
        pair = self.pairs[j]
        direction = Direction(self.ssid0, self.n, self.me, j, pair.pid)
        self.extended[j] = extension.receive(pair.receiving, direction, self.choices[j])
        ours = self.extended[j].message
        fields: Fields = {"pid": pair.pid, "U": ours.U, "xt": ours.xt, "hV": ours.hV}
        if self.three_or_more:
            fields["a"] = encode_scalar(self.zero_given[j])
        return Message("P1P", self.ssid0, self.me, j, fields)

    def p2(self, commitments: Inbox, extensions: Inbox) -> list[Message]:
        """Checks every peer's extension and answers it with a multiplication."""
        self.commitments = commitments
        self.ssid = H("ssid", self.ssid0, [i + commitments[i]["n"] for i in self.signers])
        self.echo = echo(self.ssid, "P1B", commitments)
        return [self._multiply(j, extensions[j]) for j in self.peers]

    def _multiply(self, j: bytes, message: Message) -> Message:
        pair = self.pairs[j]
        if message["pid"] != pair.pid:
            raise Fault("need-rekey")
        if self.three_or_more:
            # Checked before it is used, or its author could make this node fail the others' Gamma check.
            a = message.scalar("a")
            if self.zero_commitment(j, self.me, encode_point(a * G)) != self.commitments[j]["cz", self.me]:
                raise Fault("zero share", j)
            self.zero_taken[j] = a
        direction = Direction(self.ssid0, self.commitments[j]["n"], j, self.me, pair.pid)
        theirs = Extension(message["U"], message["xt"], message["hV"])
        W = extension.send(pair.sending, direction, theirs)
        self.sent[j] = vole.send(vole.context(self.ssid, direction, theirs), W, pair.sending.delta, self.alphas[j])
        ours = self.sent[j].message
        return Message("P2", self.ssid, self.me, j, {"echo": self.echo, "Q": ours.Q, "hu": ours.hu, "v": ours.v})

    def check_view(self, message: Message, session: bytes) -> None:
        """Has the author seen the same round P1?"""
        if message.session != session:
            raise Fault("session")
        if message["echo"] != self.echo:
            raise Fault("echo of P1")

    def finish(self, multiplications: Inbox) -> None:
        """Checks every peer's multiplication."""
        # All echoes first: a split view of P1 must never reach a check that poisons a pair.
        for j in self.peers:
            self.check_view(multiplications[j], self.ssid)
        for j in self.peers:
            extended, message = self.extended[j], multiplications[j]
            ctx = vole.context(self.ssid, extended.direction, extended.message)
            theirs = vole.Multiplication(message["Q"], message["hu"], message["v"])
            self.received[j] = vole.receive(ctx, extended, theirs)
