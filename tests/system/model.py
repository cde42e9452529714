"""What the governors have decided, and which payments that allows."""

from dataclasses import dataclass, field
from enum import Enum
from fractions import Fraction

from chain import Chain

THRESHOLD = 2
#: The number of governors who sign a loosening, an addition, an unfreeze or a large payment.
QUORUM = 2
#: Payments of at least this many coins need approvals.
LARGE_COINS = 5
#: The clock difference that nodes tolerate. A restored node signs no transfer for this long, a new one for twice that.
SKEW_SECONDS = 300

#: The budget of the wallets in `BUDGETED`. Its window is longer than any run, so it never refills.
BUDGET = "unapproved"
BUDGET_EACH_USD = 5
BUDGET_MAX_USD = 12
PRICES_USD = {Chain.SOLANA: 1, Chain.ETHEREUM: 2}

BACKEND = "payroll"
ADDRESS_LIST = "payees"

#: The states of a transfer that tell the backend to pay under a new idempotency key.
CLOSED_STATES = ("void", "failed")


@dataclass(frozen=True)
class Wallet:
    """A wallet of the policy. A relayed wallet pays by transfer, the others by raw request."""

    name: str
    chain: Chain
    key: str
    path: str
    is_relayed: bool = False


KEY_SCHEMES = {"sol": "ed25519", "eth": "ecdsa"}
SOLANA_RAW = Wallet("sol-raw", Chain.SOLANA, "sol", "m/0")
ETHEREUM_RAW = Wallet("eth-raw", Chain.ETHEREUM, "eth", "m/0")
RELAYED = Wallet("eth-relayed", Chain.ETHEREUM, "eth", "m/1", is_relayed=True)
#: The wallets that need only the permanent services.
WALLETS = (SOLANA_RAW, ETHEREUM_RAW, RELAYED)
#: Pays through the JSON-RPC endpoint.
JSON_RPC = Wallet("eth-rpc", Chain.ETHEREUM, "eth", "m/2")
#: Pays through the scripted relayer.
SCRIPTED = Wallet("sol-relayed", Chain.SOLANA, "sol", "m/1", is_relayed=True)
BUDGETED_RELAYED = Wallet("eth-budgeted", Chain.ETHEREUM, "eth", "m/3", is_relayed=True)
#: The wallets that share the budget.
BUDGETED = (Wallet("sol-budgeted", Chain.SOLANA, "sol", "m/3"), BUDGETED_RELAYED)
#: The wallets of the real relayer.
RELAYED_ON_ANVIL = (RELAYED, BUDGETED_RELAYED)


@dataclass(frozen=True)
class Shape:
    """The threshold and the number of nodes with which a cluster is founded."""

    threshold: int = THRESHOLD
    nodes: int = 3

    @property
    def has_spare(self) -> bool:
        """Whether strict transfers are paid while a node is away."""
        return self.nodes >= self.threshold + 2


@dataclass(frozen=True)
class Recipient:
    """An address on a chain."""

    chain: Chain
    address: str


@dataclass(frozen=True)
class Policy:
    """The parts of a policy version that operations change."""

    governors: tuple[str, ...]
    recipients: tuple[Recipient, ...]
    #: The limit of one payment. Amounts have a fraction, so this many coins exceed it.
    limit_coins: int
    quota_holders: tuple[int, ...]
    retired_nodes: tuple[int, ...] = ()
    #: The path of the wallet `SCRIPTED`, or `None` if the policy lacks that wallet.
    scripted_path: str | None = SCRIPTED.path
    #: Whether schema 4's strict default holds. Three nodes need a majority to pay while one is down or restored.
    is_strict: bool = False
    #: The rolling limit of the wallet `RELAYED`, if it has one.
    rolling_coins: int | None = None
    #: Restored nodes sign no cancellation of the relayer for this long, and random steps need those after any restore.
    cancellations_window: str = "4m"
    version: int = 0
    hash: str = ""


@dataclass(frozen=True)
class Veto:
    """A tightening that competes with a waiting loosening. Unless its command succeeded, either may win."""

    policy: Policy
    has_succeeded: bool


class StopKind(Enum):
    """A kind of stop. A suspension names the backend; a restriction or a removal names one recipient."""

    FREEZE = "freeze"
    SUSPENSION = "suspension"
    RESTRICTION = "restriction"
    REMOVAL = "removal"


@dataclass(frozen=True)
class Stop:
    """A signed stop, with the names of its files in the signer's folder."""

    kind: StopKind
    record: str
    signer: str
    statement: str
    document: str | None = None
    recipient: Recipient | None = None


@dataclass
class Payment:
    """A business payment. Its amount is unique, which identifies it on the chain."""

    serial: int
    wallet: Wallet
    recipient: Recipient
    coins: int
    #: The index of the decisions that were in force when it was first submitted.
    since: int
    is_wrapped_sol: bool = False
    #: The cluster's time at the first submission of a transfer.
    submitted: float | None = None
    request_id: str | None = None
    #: The first closed state that a transfer with its idempotency key had.
    closed_as: str | None = None
    approvers: set[str] = field(default_factory=set)
    #: The signed transactions that commands returned, in hex, with the nonce of a raw Ethereum request.
    signed: dict[str, int | None] = field(default_factory=dict)
    #: The hashes of the mined transactions that pay it.
    mined: set[str] = field(default_factory=set)

    @property
    def idempotency_key(self) -> str:
        return f"payment-{self.serial}"

    @property
    def amount(self) -> int:
        return self.coins * self.wallet.chain.coin + self.serial

    @property
    def value_usd(self) -> Fraction:
        return Fraction(self.amount, self.wallet.chain.coin) * PRICES_USD[self.wallet.chain]

    def __str__(self) -> str:
        return f"{self.idempotency_key} ({self.coins} coins from {self.wallet.name} to {self.recipient.address})"


@dataclass(frozen=True)
class Decisions:
    """The governance state at one time, as far as commands reported success."""

    policy: Policy
    address_book: tuple[Recipient, ...] = ()
    stops: tuple[Stop, ...] = ()
    ended_stops: tuple[Stop, ...] = ()

    @property
    def stops_everything(self) -> bool:
        return any(stop.recipient is None for stop in self.stops)

    def objections(self, payment: Payment) -> list[str]:
        """Returns every reason why the payment must not be signed."""
        reasons = [
            f"{stop.kind.value} {stop.record[:8]} was reported in force"
            for stop in self.stops
            if stop.recipient in (None, payment.recipient)
        ]
        if payment.recipient not in self.policy.recipients + self.address_book:
            reasons.append("the recipient is not listed")
        if payment.coins >= self.policy.limit_coins:
            reasons.append(f"policy version {self.policy.version} limits a payment to {self.policy.limit_coins} coins")
        if payment.coins >= LARGE_COINS and len(payment.approvers & set(self.policy.governors)) < QUORUM:
            reasons.append(f"it lacks {QUORUM} approvals")
        return reasons

    def payable(self, chain: Chain) -> list[Recipient]:
        """Returns the recipients that no stop covers."""
        return [
            recipient
            for recipient in self.policy.recipients + self.address_book
            if recipient.chain is chain and all(stop.recipient not in (None, recipient) for stop in self.stops)
        ]
