"""Wallet keys as reported by the service, and their locally derived addresses."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from . import schema
from ._chains import Assemble, Chain, WalletKey, bitcoin, ethereum, opaque, solana, tron
from ._codec import identifier
from ._derive import derive_child
from ._errors import FixError, StopError, decoding, ensure, malformed, wrong_answer
from ._pins import COMMAND, WalletPin, children_of
from ._selector import parse_selector

CHAINS: dict[str, Chain] = {"bitcoin": bitcoin, "ethereum": ethereum, "opaque": opaque, "solana": solana, "tron": tron}


@dataclass(frozen=True)
class DepositKey(WalletKey):
    """The parent key of a wallet's deposit addresses, and the indices that the wallet can spend from.

    `DepositKey(**deposit_key)` takes the object of `quorate key address --json`, whose bytes are hexadecimal.

    Attributes:
        suffix: The steps after the index, such as `(0, 0)` for `m/44/60/*/0/0`.
    """

    first: int
    last: int
    suffix: Sequence[int] = ()

    def __post_init__(self) -> None:
        for field in ("public_key", "chain_code"):
            if isinstance(value := getattr(self, field), str):
                with decoding(lambda why: malformed("deposit_key", f"is invalid: {why}")):
                    object.__setattr__(self, field, bytes.fromhex(value))

    def address(self, index: int) -> str:
        """Derives a deposit address locally. Raises for an index outside the wallet's range."""
        return self._child(index)[1]

    def _child(self, index: int) -> tuple[WalletKey, str]:
        if type(index) is not int or not self.first <= index <= self.last:
            raise malformed("child", f"{index} is outside the wallet's range {self.first}-{self.last}")
        with decoding(lambda why: malformed("deposit_key", f"is invalid: {why}")):
            child = derive_child(self, [index, *self.suffix])
            return child, _chain_of(child).address(child)


@dataclass(frozen=True)
class Wallet(WalletKey):
    """A wallet of the active policy, or one of its deposit addresses.

    Attributes:
        address: Derived locally from the public key.
        deposit_key: Derives the wallet's deposit addresses, if it has any.
    """

    id: str
    key_id: str
    address: str
    deposit_key: DepositKey | None = None

    def text_message(self, text: str) -> bytes:
        """Returns the `raw_tx` for signing a text: BIP 322, EIP-191 or Solana's off-chain message."""
        with decoding(lambda why: malformed("text", f"fits no message: {why}")):
            return _chain_of(self).message(text.encode())

    def opaque_payload(self, message: bytes) -> bytes:
        """Returns the `raw_tx` for signing a whole message with an opaque wallet. `signed_tx` is then the signature."""
        if _chain_of(self) is not opaque:
            raise malformed("wallet", f"{self.id} is on {self.chain}; an opaque message needs an opaque wallet")
        with decoding(lambda why: malformed("message", f"must be bytes: {why}")):
            return opaque.message(message)


def _chain_of(wallet: WalletKey) -> Chain:
    family = wallet.chain.partition(":")[0]
    ensure(family in CHAINS, f"{wallet.chain} is not known to this version of the library")
    return CHAINS[family]


def read_wallet(name: str, answer: schema.Wallet, pin: WalletPin | None = None) -> Wallet:
    key, address = answer.key, answer.address
    if answer.id != name:
        raise wrong_answer(f"it is about another wallet than {name}")
    if not key or not address:
        raise FixError("unknown", f"wallet {name} has no active key for its chain")
    if pin:
        _check_pin(answer, key, pin)
    with decoding(lambda why: wrong_answer(f"wallet {name}: {why}")):
        wallet = Wallet(
            chain=identifier("chain", answer.chain),
            scheme=key.scheme,
            public_key=bytes.fromhex(key.public_key),
            chain_code=bytes.fromhex(key.chain_code),
            id=name,
            key_id=answer.key_id,
            address=address,
        )
        ensure(len(bytes.fromhex(wallet.key_id)) == len(wallet.chain_code) == 32, "key id and chain code take 32 bytes")
        ensure(_chain_of(wallet).address(wallet) == address, f"{address} is not the address of its key")
        return replace(wallet, deposit_key=_read_deposit_key(wallet, answer, pin))


def _check_pin(answer: schema.Wallet, key: schema.WalletKey, pin: WalletPin) -> None:
    # Each value comes from the place where it is used, because the answer can repeat a name elsewhere.
    shown = {
        "chain": answer.chain,
        "key_id": answer.key_id,
        "scheme": key.scheme,
        "path": answer.path,
        "address": answer.address,
        "public_key": key.public_key,
        "chain_code": key.chain_code,
    }
    changed = [name for name, value in shown.items() if getattr(pin, name) != value]
    children, pinned = children_of(answer), children_of(pin)
    if children and pinned and _fixed_steps(children) != _fixed_steps(pinned):
        changed.append("children")
    if changed:
        advice = f"if the policy has changed it, run `{COMMAND}`; otherwise investigate the coordinator"
        raise StopError("wrong_key", f"wallet {answer.id} differs from its pin in {', '.join(changed)}; {advice}")


def _fixed_steps(children: schema.WalletChildren) -> tuple[list[int], list[int]]:
    return children.parent_path, children.suffix or []


def _read_deposit_key(own: WalletKey, answer: schema.Wallet, pin: WalletPin | None) -> DepositKey | None:
    key, children = answer.key, children_of(answer)
    bounds = children_of(pin or answer)
    if not key or not children or not bounds:
        return None
    root = WalletKey(own.chain, own.scheme, bytes.fromhex(key.root_public_key), bytes.fromhex(key.root_chain_code))
    # This extends a pin on the wallet's key to the root key, and so to a range beside the wallet's path.
    derived = derive_child(root, answer.path)
    ensure((derived.public_key, derived.chain_code) == (own.public_key, own.chain_code), "its root key is another key")
    parent = derive_child(root, children.parent_path)
    # The coordinator can narrow the pinned range, as a later policy may have done, but not widen it.
    first, last = max(children.first, bounds.first), min(children.last, bounds.last)
    suffix = tuple(children.suffix or ())
    return DepositKey(own.chain, own.scheme, parent.public_key, parent.chain_code, first, last, suffix)


def select_wallet(wallet: Wallet, selector: str) -> Wallet:
    """Returns a wallet as a selector sees it: with the key and address of the child that sends."""
    _, child, to_child = parse_selector(selector)
    if child is None and to_child is None:
        return wallet
    if not (parent := wallet.deposit_key):
        raise FixError("unknown", f"wallet {wallet.id} has no deposit addresses")
    if to_child is not None:
        parent.address(to_child)
    if child is None:
        return replace(wallet, id=selector)
    key, address = parent._child(child)
    return replace(wallet, id=selector, public_key=key.public_key, chain_code=key.chain_code, address=address)


def plan(wallet: Wallet, raw: bytes) -> Assemble:
    return _chain_of(wallet).plan(wallet, raw)


def conflict_keys(wallet: Wallet, raw: bytes) -> list[str]:
    return _chain_of(wallet).conflict_keys(raw)
