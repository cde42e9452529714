"""Signature verification, as strict as on the chains: by libsodium and libsecp256k1."""

from collections.abc import Sequence

from coincurve import PublicKey, PublicKeyXOnly
from coincurve.ecdsa import cdata_to_der, deserialize_compact
from nacl.signing import VerifyKey

from ._errors import ensure

INVALID = "a signature does not verify"


def check_ed25519(key: bytes, message: bytes, signature: bytes) -> None:
    VerifyKey(key).verify(message, signature)


def check_bip340(key: bytes, digest: bytes, signature: bytes) -> None:
    ensure(PublicKeyXOnly(key).verify(signature, digest), INVALID)


def check_ecdsa(key: bytes, digest: bytes, signature: bytes) -> None:
    """`signature` is r and low s. If a recovery id follows, it must recover the key."""
    ensure(PublicKey(key).verify(der(signature), digest, hasher=None), INVALID)
    if len(signature) > 64:
        ensure(PublicKey.from_signature_and_message(signature, digest, hasher=None).format() == key, INVALID)


def der(signature: bytes) -> bytes:
    return cdata_to_der(deserialize_compact(signature[:64]))


def only(signatures: Sequence[bytes]) -> bytes:
    ensure(len(signatures) == 1, f"it takes one signature, not {len(signatures)}")
    return signatures[0]
