"""Rounds S1 and S2 of one signer, and the signature: docs/internals/specification.md, chapter 7."""

from dataclasses import dataclass
from itertools import permutations

from codec import H, encode_point, encode_scalar, encode_scalars, reduce
from curve import IDENTITY, ORDER, G, Point
from faults import Fault
from keys import Request
from messages import EVERYONE, Fields, Inbox, Message, echo
from preprocessing import Entry
from rng import Rng
from vole import KEY, NONCE


@dataclass(frozen=True)
class Signature:
    r: int
    s: int
    recovery_id: int

    def encode(self) -> bytes:
        return encode_scalars([self.r, self.s])


class Signer:
    """Spends an entry on a request. Call `s1`, `s2` and `output` in this order.

    Of two signers, `s1` needs nothing of `Entry.finish`, which is why P2 and S1 may travel together.
    """

    # Known after `s2`. The points are R_i and X_i of every signer.
    phi: int
    echo: bytes
    nonce_points: dict[bytes, Point]
    key_points: dict[bytes, Point]
    R: Point

    def __init__(self, entry: Entry, request: Request, share: int) -> None:
        self.entry = entry
        self.request = request
        self.session = H("ssid/S", entry.ssid, request.hreq)
        zero_share = sum(entry.zero_given.values()) - sum(entry.zero_taken.values())
        self.x = (request.lagrange(entry.me) * share + zero_share) % ORDER

    def s1(self, rng: Rng) -> Message:
        """Opens the commitments and turns the random factors of the multiplications into k_i, x_i and phi_i."""
        entry = self.entry
        if entry.three_or_more:
            self.phi = rng.scalar()
        fields: Fields = {"hreq": self.request.hreq, "echo": entry.echo, "R": entry.R, "rho": entry.rho}
        for j in entry.peers:
            sent = entry.sent[j]
            fields["gk", j] = encode_scalar(entry.k - sent.alpha[NONCE])
            fields["gx", j] = encode_scalar(self.x - sent.alpha[KEY])
            fields["Gk", j] = encode_point(sent.t[NONCE] * G)
            fields["Gx", j] = encode_point(sent.t[KEY] * G)
            if entry.three_or_more:
                fields["psi", j] = encode_scalar(self.phi - entry.received[j].beta)
                fields["Z", j] = entry.Z[j]
        return Message("S1", self.session, entry.me, EVERYONE, fields)

    def s2(self, openings: Inbox) -> Message:
        """Checks the openings and responds. Each kind of check is made for all peers before the next."""
        entry = self.entry
        for j in entry.peers:
            if openings[j]["hreq"] != self.request.hreq:
                raise Fault("request")
            entry.check_view(openings[j], self.session)
        self.nonce_points = {i: self._nonce_point(openings[i]) for i in entry.signers}
        self.key_points = self._key_points(openings)
        products = [self._products(openings[j]) for j in entry.peers]

        self.R = sum(self.nonce_points.values(), IDENTITY)
        r = self.R.x % ORDER
        if self.R == IDENTITY or r == 0:
            raise Fault("unusable R")
        if entry.three_or_more:
            F = self.phi + sum(openings[j].scalar(("psi", entry.me)) for j in entry.peers)
        else:
            F = self.phi = entry.received[entry.peers[0]].beta
        u = entry.k * F + sum(product[NONCE] for product in products)
        v = self.x * F + sum(product[KEY] for product in products) + self.request.tau * self.phi
        w = reduce(self.request.digest) * self.phi + r * v
        self.echo = echo(self.session, "S1", openings)
        fields: Fields = {"u": encode_scalar(u), "w": encode_scalar(w), "echo": self.echo, "R": encode_point(self.R)}
        return Message("S2", self.session, entry.me, EVERYONE, fields)

    def _nonce_point(self, opening: Message) -> Point:
        i = opening.author
        committed = self.entry.commitments[i]
        if self.entry.nonce_commitment(i, committed["n"], opening["R"], opening["rho"]) != committed["com"]:
            raise Fault("opening of R", i)
        return opening.point("R")

    def _key_points(self, openings: Inbox) -> dict[bytes, Point]:
        """They add up to the group key, since every zero point is added once and subtracted once."""
        entry = self.entry
        points = {i: self.request.lagrange(i) * self.request.key.points[i] for i in entry.signers}
        if entry.three_or_more:
            for i, j in permutations(entry.signers, 2):
                if entry.zero_commitment(i, j, openings[i]["Z", j]) != entry.commitments[i]["cz", j]:
                    raise Fault("opening of Z", i)
                Z = openings[i].point(("Z", j))
                points[i] += Z
                points[j] -= Z
        return points

    def _products(self, opening: Message) -> tuple[int, int]:
        """t_k + ck and t_x + cx for one peer, if it has multiplied with its real k_j and x_j."""
        me, j = self.entry.me, opening.author
        sent, received = self.entry.sent[j], self.entry.received[j]
        ck = opening.scalar(("gk", me)) * received.beta + received.r[NONCE]
        cx = opening.scalar(("gx", me)) * received.beta + received.r[KEY]
        Gk, Gx = opening.point(("Gk", me)), opening.point(("Gx", me))
        if ck * G != received.beta * self.nonce_points[j] - Gk:
            raise Fault("Gamma k", j, poisons=True)
        if cx * G != received.beta * self.key_points[j] - Gx:
            raise Fault("Gamma x", j, poisons=True)
        return sent.t[NONCE] + ck, sent.t[KEY] + cx

    def output(self, responses: Inbox) -> Signature:
        """The verified signature, with low s."""
        for j in self.entry.peers:
            if responses[j].session != self.session:
                raise Fault("session")
            if responses[j]["echo"] != self.echo:
                raise Fault("echo of S1")
            if responses[j]["R"] != encode_point(self.R):
                raise Fault("sum of R", j)
        u = sum(responses[i].scalar("u") for i in self.entry.signers) % ORDER
        w = sum(responses[i].scalar("w") for i in self.entry.signers) % ORDER
        if u == 0 or w == 0:
            raise Fault("signature")
        r, s = self.R.x % ORDER, w * pow(u, -1, ORDER) % ORDER
        # As full points: with x alone, the recovery id could be wrong.
        if s * self.R != reduce(self.request.digest) * G + r * self.request.public_key:
            raise Fault("signature")
        recovery_id = self.R.y % 2 + (2 if self.R.x >= ORDER else 0)
        if s > ORDER // 2:
            return Signature(r, ORDER - s, recovery_id ^ 1)
        return Signature(r, s, recovery_id)
