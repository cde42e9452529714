"""Signs for libraries whose interfaces have no place for an idempotency key."""

from datetime import timedelta
from hashlib import sha256
from typing import Unpack

from ._client import Client, Waiting
from ._codec import fields, now_ms
from ._errors import FixError
from ._intent import Order
from ._status import Status
from ._verify import Released
from ._wallet import Wallet

# The most requests for the same bytes that can end unsigned.
MAX_REQUESTS = 64


async def sign_content(
    client: Client, wallet: Wallet, raw_tx: bytes, note: str, lifetime: timedelta | None, **waiting: Unpack[Waiting]
) -> Released:
    """Signs under an idempotency key derived from the bytes, so that a repeated call joins the earlier request.

    If that request has already ended unsigned, the bytes are submitted again under the next key.
    """
    digest = sha256(fields(wallet.id, wallet.chain, wallet.key_id, raw_tx)).hexdigest()
    on_status, started_ms, is_current, number = waiting.get("on_status"), now_ms(), False, 0

    def observe(status: Status) -> None:
        nonlocal is_current
        is_current |= status.intent.created_ms >= started_ms or not status.has_ended or status.state == "released"
        if is_current and on_status:
            on_status(status)

    waiting["on_status"] = observe
    while True:
        try:
            return await client.sign(Order(wallet.id, raw_tx, f"content:{digest}:{number}", note, lifetime), **waiting)
        except FixError as error:
            number += 1
            if is_current or not error.status or number == MAX_REQUESTS:
                raise
