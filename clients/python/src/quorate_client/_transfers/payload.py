"""The payloads of transfers and retries, which an intent holds in place of a raw transaction."""

from dataclasses import dataclass
from typing import Self

from .._codec import Reader, fields
from .._errors import ensure

TRANSFER = b"\0quorate/transfer/v1\0"
RETRY = b"\0quorate/retry/v1\0"
AMOUNT_BYTES = 32


@dataclass(frozen=True)
class TransferIntent:
    """The payment that an initiator signs. Amounts are in base units.

    Attributes:
        stated_amount: The amount as the initiator wrote it. Nodes check that it means `amount` of `asset`.
        fee_cap: `None` for the wallet's default.
    """

    asset: str
    amount: int
    stated_amount: str
    recipient: str
    memo: str
    fee_cap: int | None

    def encode(self) -> bytes:
        cap = b"" if self.fee_cap is None else self.fee_cap.to_bytes(AMOUNT_BYTES)
        # The last field is a passkey authorization, which only the console creates.
        rest = fields(self.stated_amount, self.recipient, self.memo, cap, b"")
        return TRANSFER + fields(self.asset) + self.amount.to_bytes(AMOUNT_BYTES) + rest

    @classmethod
    def decode(cls, raw: bytes) -> Self:
        reader = Reader(raw)
        ensure(reader.read(len(TRANSFER)) == TRANSFER, "the intent is not a transfer")
        asset, amount = reader.field().decode(), reader.number(AMOUNT_BYTES)
        stated_amount, recipient, memo = (reader.field().decode() for _ in range(3))
        cap, _authorization = reader.field(), reader.field()
        ensure(len(cap) in (0, AMOUNT_BYTES), "the fee cap must have 32 bytes")
        reader.finish()
        return cls(asset, amount, stated_amount, recipient, memo, int.from_bytes(cap) if cap else None)


def encode_retry(signed_transfer: bytes, round_: int, conflict_key: str) -> bytes:
    """Encodes a retry that names its round's conflict key. It has no passkey authorization."""
    return RETRY + fields(signed_transfer) + bytes([round_, 0]) + fields(conflict_key, b"")
