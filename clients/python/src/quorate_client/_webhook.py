"""Verifies deliveries of a webhook sink (Standard Webhooks with Ed25519)."""

import time
from base64 import b64decode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any

from ._codec import json_object, matches
from ._errors import StopError, decoding, ensure, malformed
from ._signatures import check_ed25519

TOLERANCE = 300
# A sink sends at most four. The bound limits the work that an unauthenticated caller can cause.
MAX_SIGNATURES = 8


@dataclass(frozen=True)
class WebhookEvent:
    """A verified event.

    Attributes:
        id: The same in every delivery of the event.
        type: Such as `transfer.final`. `transfer.unverified` reports an end that you must verify with `get_by_key`.
    """

    id: str
    type: str
    timestamp: str | None
    data: dict[str, Any]


def verify_webhook(
    body: bytes | str, headers: Mapping[str, str], *, public_keys: Sequence[str], endpoint_id: str | None = None
) -> WebhookEvent:
    """Verifies the unparsed body of a delivery and returns its event. Raises a `StopError` if it is forged or stale.

    Args:
        public_keys: The keys that `quorate audit sink keygen` printed: one, or two during a rotation.
        endpoint_id: The sink's `endpoint_id`. With it, deliveries for another receiver are refused.
    """
    with decoding(lambda _: malformed("public_keys", "must be a list of keys that start with whpk_")):
        ensure(bool(public_keys) and all(matches(key, r"\s*whpk_\S{43}=\s*") for key in public_keys), "invalid key")
        keys = [b64decode(key.strip().removeprefix("whpk_"), validate=True) for key in public_keys]
    if not isinstance(body, bytes | str):
        raise malformed("body", "must be the unparsed request body")
    with decoding(lambda why: StopError("bad_signature", f"webhook refused: {why}")):
        raw = body.encode() if isinstance(body, str) else body
        found = {name.lower(): value for name, value in headers.items()}
        event_id, sent, signatures = (found.get(f"webhook-{name}", "") for name in ("id", "timestamp", "signature"))
        is_complete = matches(event_id, r"[\w-]{1,256}") and matches(sent, r"\d{1,12}")
        ensure(is_complete, "a webhook header is missing or malformed")
        ensure(abs(time.time() - int(sent)) <= TOLERANCE, "its timestamp is over 5 minutes off")
        scheme, message = "v1a,", f"{event_id}.{sent}.".encode() + raw
        if endpoint_id:
            scheme, message = "v2a,", sha256(f"{endpoint_id}.".encode() + message).digest()
        candidates = [it.removeprefix(scheme) for it in signatures.split()[:MAX_SIGNATURES] if it.startswith(scheme)]
        is_signed = any(_verifies(key, message, signature) for signature in candidates for key in keys)
        ensure(is_signed, "no signature verifies; check the public keys and the endpoint ID")
        event = json_object(raw)
        ensure(isinstance(event.get("type"), str) and isinstance(event.get("data"), dict), "it is not an event")
        return _without_closing(WebhookEvent(event_id, event["type"], event.get("timestamp"), event["data"]))


def _without_closing(event: WebhookEvent) -> WebhookEvent:
    """Replaces a report of `void` or `failed`. Only the coordinator signs an event, so it justifies no refund."""
    # An honest sink sends only the first type.
    is_closing = event.type in ("transfer.unverified", "transfer.void", "transfer.failed")
    if not is_closing and event.data.get("state") not in ("void", "failed"):
        return event
    changes = {
        "state": "unknown",
        "vouched_by": "coordinator",
        "unknown_reason": "closing_unverified",
        "detail": "The coordinator reports that it has ended. Get it by its idempotency key to verify that.",
    }
    data = {name: value for name, value in event.data.items() if name != "next_step"}
    return replace(event, type="transfer.unverified", data={**data, **changes})


def _verifies(key: bytes, message: bytes, signature: str) -> bool:
    try:
        check_ed25519(key, message, b64decode(signature, validate=True))
    except Exception:
        return False
    return True
