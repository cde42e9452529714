"""Writes closings.json: python3 closings.py > closings.json

The commitments are encoded here and signed by libsodium. Each case states its verdict; no verifier computes it.
"""

import json
from collections.abc import Iterable, Sequence
from hashlib import sha256
from pathlib import Path

from nacl.signing import SigningKey

Quorum = tuple[int, list[bytes]]


def tagged_hash(tag: str, field: bytes) -> bytes:
    prefix = sha256(f"quorate/policy/v1/{tag}".encode()).digest()
    return sha256(prefix * 2 + len(field).to_bytes(4) + field).digest()


RETRY = json.loads(Path(__file__).with_name("transfers.json").read_bytes())["cases"][-1]["retry"]
TRANSFER = tagged_hash("intent", bytes.fromhex(RETRY["signed_transfer"])[:-64])


def key(node: int) -> SigningKey:
    return SigningKey(bytes([node]) * 32)


def identities(nodes: Iterable[int]) -> list[bytes]:
    return sorted(bytes(key(node).verify_key) for node in nodes)


HOLDERS = identities([1, 2, 3])
MAJORITY, STRICT, EARLIER = (2, HOLDERS), (3, HOLDERS), (2, identities([1, 4, 5]))


def commit(
    node: int,
    quorums: Sequence[Quorum] = (MAJORITY,),
    *,
    transfer: bytes = TRANSFER,
    version: int = 1,
    observed: int = 0,
    tag: str = "transfer/closing",
    signer: int | None = None,
    suffix: bytes = b"",
) -> bytes:
    body = bytes([version]) + transfer + bytes(key(node).verify_key) + bytes([observed, len(quorums)])
    body += b"".join(bytes([needed, len(holders)]) + b"".join(holders) for needed, holders in quorums) + suffix
    return body + key(signer or node).sign(tagged_hash(tag, body)).signature


def waive(node: int, transfer: bytes = TRANSFER, cluster: bytes = b"c-01") -> bytes:
    """Returns the non-signing commitment of an older node. Its node id and sharing are arbitrary."""
    body = b"\x01" + transfer + bytes([node]) * 32 + bytes([7]) * 32 + bytes(8)
    prefix = sha256(b"quorate/link/waiver/v1").digest()
    digest = sha256(prefix * 2 + b"".join(len(it).to_bytes(8) + it for it in (cluster, body))).digest()
    return body + key(node).sign(digest).signature


def case(
    name: str, closed: bool, commitments: list[bytes], pins: Sequence[int] = (1, 2, 3), needed: int | None = None
) -> dict[str, object]:
    return {
        "name": name,
        "identities": [it.hex() for it in identities(pins)],
        "needed": needed,
        "commitments": [it.hex() for it in commitments],
        "closed": closed,
    }


ONE, TWO, THREE = (commit(node) for node in (1, 2, 3))
INVALID = {
    "is for another transfer": commit(2, transfer=bytes(32)),
    "is signed by another node": commit(2, signer=1),
    "is signed under another tag": commit(2, tag="statement"),
    "has an unknown version": commit(2, version=2),
    "has an invalid flag": commit(2, observed=2),
    "has a lowered quorum": TWO[:-64] + commit(2, [STRICT])[-64:],
    "is truncated": TWO[:-1],
    "has trailing bytes": TWO + b"\0",
    "has signed trailing bytes": commit(2, suffix=b"\0"),
    "lists holders out of order": commit(2, [(2, HOLDERS[::-1])]),
    "lists a holder twice": commit(2, [(2, identities([2, 2]))]),
    "lists too many holders": commit(2, [(2, identities(range(1, 34)))]),
    "lists too many sets": commit(2, [(0, [])] * 33),
}
CASES = [
    case("a majority", True, [ONE, TWO]),
    case("an observed round", True, [commit(3, observed=1), ONE]),
    case("no commitments", False, []),
    case("a minority", False, [ONE]),
    case("half of the pins", False, [ONE, TWO], pins=[1, 2, 3, 4]),
    case("one node twice", False, [commit(1, [(1, HOLDERS)], observed=flag) for flag in (0, 1)]),
    case("nodes that are not pinned", False, [commit(node, [EARLIER]) for node in (1, 4, 5)]),
    case("another closed transfer", False, [commit(node, transfer=bytes(32)) for node in (1, 2, 3)]),
    case("a raised number, reached", True, [ONE, TWO, THREE], needed=3),
    case("a raised number, not reached", False, [ONE, TWO], needed=3),
    case("a strict quorum", True, [commit(node, [STRICT]) for node in (1, 2, 3)]),
    case("one node understates a strict quorum", False, [commit(1, [STRICT]), TWO]),
    case("a strict quorum with a forgery", False, [commit(node, [STRICT], signer=min(node, 2)) for node in (1, 2, 3)]),
    case("earlier holders, reached", True, [commit(node, [EARLIER, MAJORITY]) for node in (1, 2, 4)]),
    case("earlier holders, not reached", False, [commit(node, [EARLIER, MAJORITY]) for node in (1, 2, 3)]),
    case("one node demands too much", True, [ONE, TWO, commit(3, [(4, HOLDERS)])]),
    case("invalid commitments are ignored", True, [b""] * 62 + [ONE, TWO]),
    case("only 64 commitments are read", False, [b""] * 63 + [ONE, TWO]),
    *(case(f"a commitment {fault}", False, [ONE, it]) for fault, it in INVALID.items()),
]
# For clients with a cluster file, here of nodes 1 to 3.
WAIVER_CASES = [
    {**case(name, closed, [], pins), "waivers": [it.hex() for it in (waive(1), waive(2), third)]}
    for name, closed, third, pins in [
        ("every node", True, waive(3), [1, 2, 3]),
        ("only the pinned nodes", False, waive(2), [1, 2]),
        ("only the nodes of the cluster file", False, waive(3), [1, 2, 4]),
        ("one for another transfer", False, waive(3, transfer=bytes(32)), [1, 2, 3]),
        ("one for another cluster", False, waive(3, cluster=b"c-02"), [1, 2, 3]),
    ]
]

print(json.dumps({"signed_transfer": RETRY["signed_transfer"], "cases": CASES, "waiver_cases": WAIVER_CASES}, indent=2))
