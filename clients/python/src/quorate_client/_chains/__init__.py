"""Chain-specific operations."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

# Verifies signatures and puts them into the transaction. The second argument is the service's signed transaction; only
# a late blockhash is read from it.
Assemble = Callable[[Sequence[bytes], bytes], bytes]


@dataclass(frozen=True)
class WalletKey:
    """The public data of a wallet's key.

    Attributes:
        chain: For example `solana:devnet`.
        scheme: `bip340`, `ecdsa` or `ed25519`.
        public_key: At the wallet's path: 32 bytes for Ed25519, 33 for secp256k1, before any taproot tweak.
        chain_code: At the wallet's path, for deriving child keys.
    """

    chain: str
    scheme: str
    public_key: bytes
    chain_code: bytes


class Chain(Protocol):
    """The module of a chain. Each function raises on input that it cannot parse."""

    def address(self, key: WalletKey) -> str:
        """Returns the key's address on this chain."""

    def message(self, text: bytes) -> bytes:
        """Encodes a text message as a request payload."""

    def conflict_keys(self, raw: bytes, /) -> list[str]:
        """The nonce or outputs that a transaction uses. The chain confirms at most one of two that share a key."""

    def plan(self, key: WalletKey, raw: bytes) -> Assemble:
        """Parses enough of an unsigned transaction to verify its signatures. The nodes evaluate its effects."""
