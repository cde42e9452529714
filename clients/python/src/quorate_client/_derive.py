"""Non-hardened derivation of child keys from public values."""

import hmac
from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256

from coincurve import PublicKey
from nacl.bindings import (
    crypto_core_ed25519_add,
    crypto_core_ed25519_scalar_reduce,
    crypto_scalarmult_ed25519_base_noclamp,
)

from ._chains import WalletKey
from ._codec import fields
from ._errors import ensure
from ._selector import LAST_INDEX

MAX_DEPTH = 16


def derive_child(parent: WalletKey, path: Sequence[int]) -> WalletKey:
    """Derives the key at a path below `parent`."""
    is_valid = len(path) <= MAX_DEPTH and all(0 <= index <= LAST_INDEX for index in path)
    ensure(is_valid, "a path has at most 16 steps below 2^31")
    ensure(len(parent.chain_code) == 32, "a chain code takes 32 bytes")
    step = _ed25519_child if parent.scheme == "ed25519" else _bip32_child
    key = WalletKey(parent.chain, parent.scheme, parent.public_key, parent.chain_code)
    for index in path:
        key = step(key, index)
    return key


def _bip32_child(parent: WalletKey, index: int) -> WalletKey:
    point = PublicKey(parent.public_key)
    digest = hmac.digest(parent.chain_code, point.format() + index.to_bytes(4), "sha512")
    return replace(parent, public_key=point.add(digest[:32]).format(), chain_code=digest[32:])


def _ed25519_child(parent: WalletKey, index: int) -> WalletKey:
    """Quorate's own derivation: see "Derived keys" in the specification."""
    data = fields(parent.chain_code, parent.public_key, index.to_bytes(4))
    wide = b"".join(_tagged_hash(b"TS1/v1/hd/ed25519", fields(bytes([half])) + data) for half in (0, 1))
    tweak = crypto_scalarmult_ed25519_base_noclamp(crypto_core_ed25519_scalar_reduce(wide))
    public_key = crypto_core_ed25519_add(parent.public_key, tweak)
    return replace(parent, public_key=public_key, chain_code=_tagged_hash(b"TS1/v1/hd/ed25519/cc", data))


def _tagged_hash(tag: bytes, data: bytes) -> bytes:
    prefix = sha256(tag).digest()
    return sha256(prefix + prefix + data).digest()
