"""Signed intents. A payment request is signed once, and every retry sends the same bytes."""

import unicodedata
from dataclasses import dataclass
from datetime import timedelta

from ._chains.bitcoin import split_advice
from ._codec import Reader, fields, matches, tagged_hash
from ._errors import decoding, ensure, malformed
from ._key import Identity
from ._selector import parse_selector
from ._wallet import Wallet, plan
from .schema import Intent

VERSION = b"\x01"
MAX_RAW_TX = 1 << 20
MAX_NOTE = 256
USUAL_LIFETIME = timedelta(hours=1)
MAX_LIFETIME = timedelta(days=30)
MILLISECOND = timedelta(milliseconds=1)


@dataclass(frozen=True)
class Order:
    """A payment request.

    Attributes:
        wallet: The wallet's id in the policy. `ID/7` sends from its deposit address 7; `ID/to/7` funds that address.
        raw_tx: Solana: the serialised message. Ethereum: the signing payload, or typed data as JSON. Bitcoin: a PSBT.
        idempotency_key: The caller's unique identifier for the payment.
        note: One line for the approvers.
        lifetime: The time until it expires, including any delay. By default an hour plus the policy's delay.
    """

    wallet: str
    raw_tx: bytes
    idempotency_key: str
    note: str = ""
    lifetime: timedelta | None = None


class Prepared:
    """A signed intent, ready to be sent any number of times.

    Store `bytes(prepared)` durably before sending it; `Prepared(stored)` restores it.

    Attributes:
        id: The request ID, computed locally.
    """

    def __init__(self, signed: bytes) -> None:
        with decoding(lambda why: malformed("signed_intent", f"does not decode: {why}")):
            reader = Reader(signed)
            self._bytes = reader.getvalue()
            ensure(reader.take(1) == VERSION, "its version is unknown")
            self.intent = Intent(
                cluster_id=reader.field().decode(),
                key_id=reader.take(32).hex(),
                wallet=reader.field().decode(),
                chain=reader.field().decode(),
                raw_tx=reader.field().hex(),
                initiator=reader.field().decode(),
                idempotency_key=reader.field().decode(),
                created_ms=reader.number(8),
                expires_ms=reader.number(8),
                note=reader.field().decode(),
            )
            self.id = tagged_hash("intent", self._bytes[: reader.tell()]).hex()
            self.signature = reader.take(64).hex()
            reader.finish()

    def __bytes__(self) -> bytes:
        return self._bytes


async def sign_order(order: Order, wallet: Wallet, who: Identity, now_ms: int) -> Prepared:
    """Signs a payment request dated `now_ms`, and refuses one whose result could not be verified locally."""
    if not isinstance(order.raw_tx, bytes) or not 0 < len(order.raw_tx) <= MAX_RAW_TX:
        raise malformed("raw_tx", "must be bytes, from one to 1 MiB" + split_advice(order.raw_tx, MAX_RAW_TX))
    with decoding(lambda why: malformed("raw_tx", f"is not for wallet {wallet.id}: {why}")):
        plan(wallet, order.raw_tx)
    return await sign_intent(order, wallet.chain, wallet.key_id, who, now_ms)


async def sign_intent(order: Order, chain: str, key_id: str, who: Identity, now_ms: int) -> Prepared:
    """Signs an intent dated `now_ms`, without interpreting its `raw_tx`."""
    parse_selector(order.wallet)
    check_idempotency_key(order.idempotency_key)
    if not isinstance(order.lifetime, timedelta) or not MILLISECOND <= order.lifetime <= MAX_LIFETIME:
        raise malformed("lifetime", "must be a timedelta from a millisecond to 30 days")
    encoded = (
        VERSION
        + fields(who.cluster_id)
        + bytes.fromhex(key_id)
        + fields(order.wallet, chain, order.raw_tx, who.initiator, order.idempotency_key)
        + now_ms.to_bytes(8)
        + (now_ms + order.lifetime // MILLISECOND).to_bytes(8)
        + fields(_composed(order.note))
    )
    return Prepared(encoded + await who.sign(tagged_hash("intent/signature", tagged_hash("intent", encoded))))


def check_idempotency_key(key: str) -> str:
    if not matches(key, r"[!-~]([ -~]{0,126}[!-~])?"):
        raise malformed("idempotency_key", "must be 1 to 128 printable ASCII characters without a space at either end")
    return key


def _composed(note: str) -> bytes:
    """Normalises a note. Scripts and marks are left to the cluster, whose Unicode tables are authoritative."""
    invisible = {"Cc", "Cf", "Cs"}
    if not isinstance(note, str) or note.strip() != note or invisible.intersection(map(unicodedata.category, note)):
        raise malformed("note", "must be one line without invisible characters or a space at either end")
    encoded = unicodedata.normalize("NFC", note).encode()
    if len(encoded) > MAX_NOTE:
        raise malformed("note", f"has {len(encoded)} bytes; at most {MAX_NOTE} are allowed")
    return encoded
