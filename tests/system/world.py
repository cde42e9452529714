"""The state that the operations of one run share."""

import itertools
import random
from dataclasses import dataclass, field

from solders.litesvm import LiteSVM
from solders.pubkey import Pubkey

from chain import Anvil, Chain, base58
from checker import Checker
from cluster import Cluster
from history import History
from model import QUORUM, SKEW_SECONDS, WALLETS, Decisions, Payment, Recipient, Wallet
from party import Party


@dataclass(frozen=True)
class Backup:
    """The name of a backup folder on every node's host, and the decisions in force when it was made."""

    folder: str
    decisions: Decisions


@dataclass
class World:
    """A cluster, its chains and its checker, with the files and notes that the parties keep."""

    cluster: Cluster
    anvil: Anvil
    checker: Checker
    history: History
    rng: random.Random
    #: The time in which a transfer must become final on a healed cluster.
    transfer_seconds: int
    solana: LiteSVM = field(default_factory=LiteSVM)
    recovery_key: str = ""
    #: The backups of the keys' current epochs.
    backups: list[Backup] = field(default_factory=list)
    #: The copies of the coordinator's store, each with the relayed transfers that were open when it was made.
    coordinator_copies: dict[str, list[Payment]] = field(default_factory=dict)
    #: A recipient on each chain that the governors never list.
    unlisted: dict[Chain, Recipient] = field(default_factory=dict)
    wallet_addresses: dict[str, str] = field(default_factory=dict)
    #: The raw requests that have not ended, by request ID, with their nonces.
    open_requests: dict[str, tuple[Payment, int | None]] = field(default_factory=dict)
    #: The signed or closed payments whose idempotency keys the cluster must still know.
    repeatable: list[Payment] = field(default_factory=list)
    #: The time from which each restored or new node signs transfers.
    transfers_from: dict[int, float] = field(default_factory=dict)
    #: The time from which the backend has had its present key.
    backend_key_since: float = 0
    _serials: "itertools.count[int]" = field(default_factory=itertools.count)

    @property
    def decisions(self) -> Decisions:
        return self.checker.decisions

    @property
    def transfer_signers(self) -> int:
        """The number of nodes that sign and close new transfers."""
        return self._signers_since(self.cluster.clock.now())

    @property
    def signs_transfers(self) -> bool:
        return self.transfer_signers >= self.cluster.shape.threshold

    @property
    def is_at_full_strength(self) -> bool:
        """Whether the cluster can give strict acknowledgements, or those of a majority with one node down."""
        cluster = self.cluster
        return not (self.decisions.stops or cluster.lost_nodes) and self.transfer_signers == len(cluster.nodes)

    def must_settle(self, transfer: Payment) -> bool:
        """Returns whether the backend's key, and the records of a threshold of nodes, reach back to a transfer."""
        if transfer.submitted is None or transfer.submitted < self.backend_key_since:
            return False
        return self.is_known_to_threshold(transfer)

    def is_known_to_threshold(self, transfer: Payment) -> bool:
        """Returns whether the records of enough nodes to sign a transfer reach back to it."""
        return self._signers_since(transfer.submitted or 0) >= self.cluster.shape.threshold

    def is_known_to_all(self, transfer: Payment) -> bool:
        """Returns whether the records of every node reach back to a transfer."""
        return self._signers_since(transfer.submitted or 0) == len(self.cluster.nodes)

    def balance(self, recipient: Recipient) -> int:
        if recipient.chain is Chain.SOLANA:
            return self.solana.get_balance(Pubkey.from_string(recipient.address)) or 0
        return self.anvil.balance(recipient.address)

    def any_wallet(self) -> Wallet:
        """Returns a wallet that can pay now."""
        return self.rng.choice([wallet for wallet in WALLETS if self.signs_transfers or not wallet.is_relayed])

    def new_payment(self, wallet: Wallet, coins: int = 1) -> Payment:
        """Returns a payment to a recipient that no stop covers."""
        return self.checker.new_payment(wallet, self.rng.choice(self.decisions.payable(wallet.chain)), coins)

    def serial(self) -> int:
        """Returns a number that no earlier call returned, for file names and nonces."""
        return next(self._serials)

    def governor(self) -> Party:
        return self.quorum()[0]

    def quorum(self) -> list[Party]:
        return [self.cluster.people[name] for name in self.rng.sample(self.decisions.policy.governors, QUORUM)]

    def new_recipient(self, chain: Chain) -> Recipient:
        if chain is Chain.SOLANA:
            return Recipient(chain, base58(self.rng.randbytes(32)))
        return Recipient(chain, self.anvil.checksummed(self.rng.randbytes(20)))

    def pause_transfers(self, index: int) -> None:
        """Notes the time in which a new or restored node signs no new transfers."""
        # A backup does not say when its node joined, so a later member counts from the key's last refresh.
        seconds = SKEW_SECONDS if index <= self.cluster.shape.nodes else 2 * SKEW_SECONDS
        self.transfers_from[index] = self.cluster.clock.now() + seconds

    def _signers_since(self, time: float) -> int:
        return sum(self.transfers_from.get(index, 0) < time for index in self.cluster.nodes)
