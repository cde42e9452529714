"""Initiator keys, held in this process, in a KMS or in a device."""

from dataclasses import dataclass
from typing import NoReturn, Protocol

from nacl.signing import SigningKey

from ._codec import identifier, matches
from ._errors import asking, decoding, malformed
from ._signatures import check_ed25519

MACHINE_CREDENTIAL = "key"


class InitiatorKey(Protocol):
    """An Ed25519 signer."""

    @property
    def public_key(self) -> bytes:
        """The 32-byte public key, as listed in the policy."""

    async def sign(self, message: bytes, /) -> bytes:
        """Signs 32 bytes as an RFC 8032 message, not as an Ed25519ph digest.

        Callers wait indefinitely, so apply your own timeout. Raise a `FixError` if a retry cannot succeed; errors of
        other libraries become a `RetryError`.
        """


class LocalKey:
    """A key in this process, from its 32 bytes or the text of its file. Python cannot wipe it from memory."""

    __slots__ = ("_key", "public_key")

    def __init__(self, seed: bytes | str) -> None:
        if isinstance(seed, str) and matches(seed, r"\ufeff?\s*[0-9a-fA-F]{64}\s*"):
            seed = bytes.fromhex(seed.removeprefix("\ufeff"))
        if not isinstance(seed, bytes) or len(seed) != 32:
            raise malformed("key", "must be 32 bytes, or a string of 64 hexadecimal digits")
        self._key = SigningKey(seed)
        self.public_key = bytes(self._key.verify_key)

    async def sign(self, message: bytes, /) -> bytes:
        return self._key.sign(message).signature

    def __reduce__(self) -> NoReturn:
        raise TypeError("a key is not pickled or copied: it would end up in queues and caches")


@dataclass(frozen=True)
class Identity:
    """An initiator's identity in one cluster."""

    cluster_id: str
    initiator: str
    key: InitiatorKey
    credential: str = MACHINE_CREDENTIAL

    def __post_init__(self) -> None:
        identifier("cluster_id", self.cluster_id)
        identifier("initiator", self.initiator)
        identifier("credential", self.credential)
        if not (hasattr(self.key, "sign") and hasattr(self.key, "public_key")):
            raise malformed("key", "must be an InitiatorKey: `LocalKey(text)`")

    async def sign(self, message: bytes) -> bytes:
        """Signs and verifies the result, so that a misconfigured KMS is detected locally."""
        with asking("the initiator's signature"):
            signature = await self.key.sign(message)
        wrong = "gave a signature that does not verify: it is by another key, or not plain Ed25519"
        with decoding(lambda _: malformed("key", wrong)):
            check_ed25519(self.key.public_key, message, signature)
        return signature
