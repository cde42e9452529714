"""What differs between chains."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

# Verifies signatures and puts them into the transaction. The second argument is the service's signed transaction, of
# which nothing is taken but a blockhash that was left open.
Assemble = Callable[[Sequence[bytes], bytes], bytes]


@dataclass(frozen=True)
class WalletKey:
    """The public side of a wallet's key.

    Attributes:
        chain: For example `solana:devnet`.
        scheme: `bip340`, `ecdsa` or `ed25519`.
        public_key: At the wallet's path: 32 bytes for Ed25519, 33 for secp256k1, before any taproot tweak.
        chain_code: No address vouches for it: derive addresses only from a wallet with `children_pinned`.
    """

    chain: str
    scheme: str
    public_key: bytes
    chain_code: bytes


class Chain(Protocol):
    """The module of a chain. Each function raises on what it cannot read."""

    def address(self, key: WalletKey) -> str:
        """The key as the chain writes it."""

    def message(self, text: bytes) -> bytes:
        """A text as a request holds it."""

    def conflict_keys(self, raw: bytes, /) -> list[str]:
        """The nonce or outputs that a transaction uses. The chain confirms at most one of two that share a key."""

    def plan(self, key: WalletKey, raw: bytes) -> Assemble:
        """Reads as much of an unsigned transaction as verifying takes. What it does is for the nodes to judge."""
