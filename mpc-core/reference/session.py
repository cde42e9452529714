"""Takes all signers through the rounds of docs/internals/specification.md, chapter 7, and keeps what they send."""

from collections.abc import Callable

from dealer import Cluster
from faults import Fault
from keys import Request
from messages import EVERYONE, Inbox, Kind, Message
from preprocessing import Entry
from rng import Rng
from signing import Signature, Signer

# What a node, given by its id, sees of a message.
Network = Callable[[Message, bytes], Message]


class Aborted(Exception):
    """The faults of the first round that had any, by the node that found each."""

    def __init__(self, faults: dict[bytes, Fault]) -> None:
        super().__init__(", ".join(fault.check for fault in faults.values()))
        self.faults = faults


class Session:
    """One signature: call `preprocess`, then `sign`."""

    def __init__(self, cluster: Cluster, network: Network = lambda message, _: message) -> None:
        self.cluster = cluster
        self.network = network
        self.log: list[Message] = []
        self.rngs = {i: Rng(cluster.seed + i) for i in cluster.signers}
        pairs = {node.node_id: node.pairs for node in cluster.nodes}
        self.entries = {i: Entry(i, cluster.signers, pairs[i], cluster.pool_id, self.rngs[i]) for i in cluster.signers}
        self.signers: dict[bytes, Signer] = {}

    def inbox(self, node: bytes, kind: Kind) -> Inbox:
        ours = (message for message in self.log if message.kind == kind and message.to in (EVERYONE, node))
        return {message.author: self.network(message, node) for message in ours}

    def _everyone(self, act: Callable[[bytes], None]) -> None:
        faults = {}
        for i in self.cluster.signers:
            try:
                act(i)
            except Fault as fault:
                faults[i] = fault
        if faults:
            raise Aborted(faults)

    def preprocess(self) -> None:
        self._everyone(lambda i: self.log.extend(self.entries[i].p1()))
        self._everyone(lambda i: self.log.extend(self.entries[i].p2(self.inbox(i, "P1B"), self.inbox(i, "P1P"))))
        self._everyone(lambda i: self.entries[i].finish(self.inbox(i, "P2")))

    def sign(self, request: Request, dissent: dict[bytes, Request] | None = None) -> Signature:
        """The signature that all signers arrive at. Those in `dissent` were asked for something else."""
        for i, entry in self.entries.items():
            self.signers[i] = Signer(entry, (dissent or {}).get(i, request), self.cluster.shares[i])
        self._everyone(lambda i: self.log.append(self.signers[i].s1(self.rngs[i])))
        self._everyone(lambda i: self.log.append(self.signers[i].s2(self.inbox(i, "S1"))))
        signatures: set[Signature] = set()
        self._everyone(lambda i: signatures.add(self.signers[i].output(self.inbox(i, "S2"))))
        (signature,) = signatures
        return signature
