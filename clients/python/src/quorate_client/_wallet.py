"""Wallet keys as reported by the service, and their locally derived addresses."""

from dataclasses import dataclass

from . import schema
from ._chains import Assemble, Chain, WalletKey, bitcoin, ethereum, solana
from ._codec import identifier
from ._errors import FixError, StopError, decoding, ensure, malformed, wrong_answer

CHAINS: dict[str, Chain] = {"bitcoin": bitcoin, "ethereum": ethereum, "solana": solana}


@dataclass(frozen=True)
class Pin:
    """A pin that also covers a wallet's child addresses.

    The wallet's address covers neither the chain code nor, with taproot, the sign of the key. Both are in lower-case
    hexadecimal.
    """

    address: str
    public_key: str
    chain_code: str


@dataclass(frozen=True)
class Wallet(WalletKey):
    """A wallet of the active policy.

    Attributes:
        address: Derived locally from the public key.
        pinned: Whether the address matches the caller's pin. If not, the coordinator's key is unverified.
        children_pinned: Whether a `Pin` covers the keys derived from `public_key` and `chain_code`.
    """

    id: str
    key_id: str
    address: str
    pinned: bool
    children_pinned: bool

    def text_message(self, text: str) -> bytes:
        """Returns the `raw_tx` for signing a text: BIP 322, EIP-191 or Solana's off-chain message."""
        with decoding(lambda why: malformed("text", f"fits no message: {why}")):
            return _chain_of(self).message(text.encode())


def _chain_of(wallet: Wallet) -> Chain:
    family = wallet.chain.partition(":")[0]
    ensure(family in CHAINS, f"{wallet.chain} is not known to this version of the library")
    return CHAINS[family]


def read_wallet(name: str, answer: schema.Wallet, pin: str | Pin | None = None) -> Wallet:
    key, address = answer.key, answer.address
    if answer.id != name:
        raise wrong_answer(f"it is about another wallet than {name}")
    if not key or not address:
        raise FixError("unknown", f"wallet {name} has no active key for its chain")
    with decoding(lambda why: wrong_answer(f"wallet {name}: {why}")):
        wallet = Wallet(
            chain=identifier("chain", answer.chain),
            scheme=key.scheme,
            public_key=bytes.fromhex(key.public_key),
            chain_code=bytes.fromhex(key.chain_code),
            id=name,
            key_id=answer.key_id,
            address=address,
            pinned=pin is not None,
            children_pinned=isinstance(pin, Pin),
        )
        ensure(len(bytes.fromhex(wallet.key_id)) == len(wallet.chain_code) == 32, "key id and chain code take 32 bytes")
        ensure(_chain_of(wallet).address(wallet) == address, f"{address} is not the address of its key")
    if isinstance(pin, Pin):
        if (pin.public_key, pin.chain_code) != (key.public_key, key.chain_code):
            message = f"wallet {name} is pinned to another public key or chain code than the service shows"
            raise StopError("wrong_key", message)
        pin = pin.address
    # Ethereum addresses are often stored without their checksum capitalisation.
    if pin not in (None, address, address.lower() if address.startswith("0x") else address):
        raise StopError("wrong_key", f"wallet {name} is pinned to {pin}, and the service shows the key of {address}")
    return wallet


def plan(wallet: Wallet, raw: bytes) -> Assemble:
    return _chain_of(wallet).plan(wallet, raw)


def conflict_keys(wallet: Wallet, raw: bytes) -> list[str]:
    return _chain_of(wallet).conflict_keys(raw)
