"""The equations of the blame round: docs/internals/specification.md, chapter 7, "Blame".

There is no message and no proof: the points that a signer would publish are computed from its true masks.
"""

from codec import reduce
from curve import G, Point
from messages import Inbox
from signing import Signer


def convicted(accused: Signer, openings: Inbox, responses: Inbox) -> bool:
    """Whether its equations fail on the messages that a judge has seen."""
    entry, request, i = accused.entry, accused.request, accused.entry.me
    Phi, F = accused.phi * G, accused.phi
    for j in entry.peers:
        psi = 0
        if entry.three_or_more:
            psi = openings[i].scalar(("psi", j))
            F += openings[j].scalar(("psi", i))
        if psi * G != Phi - entry.received[j].beta * G:
            return True

    def expected(points: dict[bytes, Point], gamma: str) -> Point:
        total = F * points[i]
        for j in entry.peers:
            total += openings[i].point((gamma, j)) + entry.received[j].beta * points[j] - openings[j].point((gamma, i))
        return total

    U = expected(accused.nonce_points, "Gk")
    V = expected(accused.key_points, "Gx") + request.tau * Phi
    W = reduce(request.digest) * Phi + accused.R.x * V
    return responses[i].scalar("u") * G != U or responses[i].scalar("w") * G != W
