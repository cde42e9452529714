"""Wallets, requests and chains, as the manual describes them. Nothing here comes from a decoder."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal, Protocol

from policy_eval import Intent

KeyPath = tuple[int, ...]
# An address of the wallet's key, or None for a third party.
Owner = KeyPath | None
Asset = Literal["coin", "token", "nft"]
Role = Literal["main", "deposit", "change", "hidden", "third party"]

LAST_INDEX = 2**31 - 1
LAST_CHANGE_INDEX = 1_000_000
GAP_LIMIT = 20
NFT_ITEMS = (0, 1, 2)
# The daily limit, as a multiple of the approval threshold.
LIMIT_FACTOR = 10


@dataclass(frozen=True)
class Layout:
    """Options of `wallet add`, and the addresses that they give the wallet."""

    options: str
    main: KeyPath
    parent: KeyPath
    children: range
    # The wallet's `max_change_index` on Bitcoin; LAST_CHANGE_INDEX stands for none.
    last_change: int

    @property
    def pays_anyone(self) -> bool:
        return "--any-recipient" in self.options

    def child(self, owner: Owner) -> int | None:
        """Returns the index of a path below the parent of the deposit addresses, even if it is out of range."""
        return owner[-1] if owner and owner[:-1] == self.parent else None

    def role(self, owner: Owner, has_change: bool) -> Role:
        if owner is None:
            return "third party"
        if owner == self.main:
            return "main"
        if (child := self.child(owner)) is not None and child in self.children:
            return "deposit"
        if has_change and owner[:-1] in self.change_branches() and owner[-1] <= self.last_change:
            return "change"
        return "hidden"

    def change_branches(self) -> list[KeyPath]:
        return [self.main, (*self.main, 0), (*self.main, 1)]

    def sweep_targets(self, has_change: bool) -> list[KeyPath]:
        """Returns the only addresses that may gain from a sweeper's or relayer's own request."""
        near = [(*self.main, 1, index) for index in range(GAP_LIMIT)]
        return [self.main, *(path for path in near if self.role(path, has_change) == "change")]


LAYOUTS = (
    Layout("--deposit-addresses", (), (0,), range(LAST_INDEX + 1), LAST_CHANGE_INDEX),
    Layout("--path m/5 --deposit-addresses --any-recipient", (5,), (5, 0), range(LAST_INDEX + 1), GAP_LIMIT - 1),
    Layout("--path m/5 --children m/5/1/19-2000000", (5,), (5, 1), range(19, 2_000_001), LAST_CHANGE_INDEX),
    Layout("--children m/7-1000 --any-recipient", (), (), range(7, 1_001), 2_499),
)


@dataclass(frozen=True)
class Request:
    """A transaction, and the way in which it is submitted. The relayer submits a transfer's attempt."""

    initiator: str
    form: Literal["raw", "transfer", "cancellation"]
    # Bitcoin spends all coins of each source; other chains have one source.
    sources: list[KeyPath]
    # Recipients with their amounts, or with the ids of NFTs.
    payments: list[tuple[Owner, int]]
    # Bitcoin's recipient of the remainder.
    change: KeyPath
    asset: Asset = "coin"
    # Whether the wallet selector names the first source, and the first recipient.
    names_source: bool = True
    names_recipient: bool = True
    # Chooses the other encoding: no paths of Bitcoin recipients, `transferFrom`, or SPL's unchecked transfer.
    is_variant: bool = False


@dataclass(frozen=True)
class AssetEntry:
    symbol: str
    policy_name: str
    decimals: int
    # Larger payments need approvals. In base units.
    threshold: int


@dataclass(frozen=True)
class UnsignedTransaction:
    payload: bytes
    conflict_key: bytes
    # Raises an exception unless the chain executes the transaction successfully.
    execute: Callable[[], None]


class Runtime(Protocol):
    """A local chain, and third-party software that derives the key's addresses and builds its transactions."""

    chain: str
    assets: dict[Asset, AssetEntry]
    has_change: bool
    max_payments: int

    def reset(self) -> None:
        """Returns to the state in which no address of the key has funds."""

    def address(self, owner: Owner) -> str: ...

    def balance(self, owner: Owner, asset: Asset) -> int: ...

    def fund(self, path: KeyPath, asset: Asset, amount: int) -> None:
        """Gives an address an unknown party's funds."""

    def build(self, request: Request, transfer: Intent | None) -> UnsignedTransaction: ...


def balances(runtime: Runtime, request: Request, asset: Asset) -> Counter[Owner]:
    """Reads the balance of every address that a request's transaction can name."""
    owners = [*request.sources, *(owner for owner, _ in request.payments), request.change]
    return Counter({owner: runtime.balance(owner, asset) for owner in dict.fromkeys(owners)})
