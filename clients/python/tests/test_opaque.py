"""Tests against signatures that libsodium and libsecp256k1 made."""

import pytest
from coincurve import PrivateKey
from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey
from quorate_client import FixError, Wallet
from quorate_client._chains import opaque

ED25519, ECDSA = SigningKey(b"\x07" * 32), PrivateKey(b"\x07" * 32)


def wallet_of(chain: str, scheme: str) -> Wallet:
    key = ECDSA.public_key.format() if scheme == "ecdsa" else bytes(ED25519.verify_key)
    return Wallet(chain, scheme, key, b"", id="other", key_id="", address="")


@pytest.mark.parametrize(
    ("scheme", "signature"), [("ed25519", ED25519.sign(b"abc").signature), ("ecdsa", ECDSA.sign_recoverable(b"abc"))]
)
def test_a_signature_covers_exactly_the_message(scheme: str, signature: bytes) -> None:
    wallet = wallet_of(f"opaque:{scheme}", scheme)
    assert opaque.address(wallet) == f"opaque_{wallet.public_key.hex()}"
    assert opaque.plan(wallet, wallet.opaque_payload(b"abc"))([signature], b"") == signature[:64]
    with pytest.raises((ValueError, BadSignatureError)):
        opaque.plan(wallet, wallet.opaque_payload(b"abd"))([signature], b"")


def test_other_wallets_unframed_bytes_wrong_sizes_and_ecdsa_over_a_hash_are_refused() -> None:
    wallet = wallet_of("opaque:ecdsa", "ecdsa")
    for length, reason in ((0, "send 1 to 32768"), (32, "may be a hash"), (32_769, "send 1 to 32768")):
        with pytest.raises(ValueError, match=reason):
            opaque.plan(wallet, wallet.opaque_payload(bytes(length)))
    with pytest.raises(ValueError, match="not an opaque message"):
        opaque.plan(wallet, b"abc")
    with pytest.raises(ValueError, match="takes other keys"):
        opaque.address(wallet_of("opaque:ed25519", "ecdsa"))
    with pytest.raises(FixError, match="needs an opaque wallet"):
        wallet_of("solana:devnet", "ed25519").opaque_payload(b"abc")
