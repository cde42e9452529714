"""Opaque messages: bytes for any other chain or purpose, which the nodes sign without decoding them."""

from collections.abc import Sequence
from hashlib import sha256

from .._errors import ensure
from .._signatures import check_ecdsa, check_ed25519, only
from . import Assemble, WalletKey

PREFIX = b"\0quorate/opaque/v1\0"
MAX_MESSAGE = 32 * 1024
KEY_LENGTHS = {"ecdsa": 33, "ed25519": 32}


def address(key: WalletKey) -> str:
    fits = key.chain == f"opaque:{key.scheme}" and len(key.public_key) == KEY_LENGTHS.get(key.scheme)
    ensure(fits, f"{key.chain} takes other keys")
    return f"opaque_{key.public_key.hex()}"


def message(text: bytes) -> bytes:
    return PREFIX + text


def conflict_keys(_raw: bytes, /) -> list[str]:
    return []


def plan(key: WalletKey, raw: bytes) -> Assemble:
    ensure(raw.startswith(PREFIX), "it is not an opaque message; use opaque_payload")
    signed = raw[len(PREFIX) :]
    ensure(1 <= len(signed) <= MAX_MESSAGE, f"the message has {len(signed)} bytes; send 1 to {MAX_MESSAGE}")
    may_be_hash = key.scheme == "ecdsa" and len(signed) == 32
    ensure(not may_be_hash, "an ECDSA message of 32 bytes may be a hash; send the bytes before hashing")

    def assemble(signatures: Sequence[bytes], _claimed: bytes) -> bytes:
        signature = only(signatures)
        if key.scheme == "ecdsa":
            check_ecdsa(key.public_key, sha256(signed).digest(), signature)
        else:
            check_ed25519(key.public_key, signed, signature)
        return signature[:64]

    return assemble
