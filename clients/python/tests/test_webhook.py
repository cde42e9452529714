"""Webhook verification, against signatures of the Standard Webhooks library and of libsodium."""

import json
import time
from base64 import b64encode
from datetime import UTC, datetime

import pytest
from nacl.signing import SigningKey
from quorate_client import FixError, StopError, WebhookEvent, verify_webhook
from standardwebhooks import WebhookAsymmetricSigner

SIGNER, OTHER = (WebhookAsymmetricSigner("whsk_" + b64encode(bytes([n]) * 32).decode()) for n in (1, 2))
KEYS = [OTHER.public_key(), SIGNER.public_key()]
BODY = '{"type":"transfer.final","timestamp":"2003-10-11T22:14:15.003Z","data":{"note":"房租"}}'


def delivery(age: int = 0, body: str = BODY) -> dict[str, str]:
    sent = int(time.time()) - age
    signature = SIGNER.sign("shop", "msg_1", datetime.fromtimestamp(sent, UTC), body)
    return {"Webhook-Id": "msg_1", "webhook-timestamp": str(sent), "webhook-signature": f"v2a,! {signature}"}


def test_a_signed_webhook_is_accepted() -> None:
    event, headers = WebhookEvent("msg_1", **json.loads(BODY)), delivery()
    assert verify_webhook(BODY.encode(), headers, public_keys=KEYS, endpoint_id="shop") == event
    signature = SigningKey(b"\1" * 32).sign(f"msg_1.{headers['webhook-timestamp']}.{BODY}".encode()).signature
    headers["webhook-signature"] = "v1a," + b64encode(signature).decode()
    assert verify_webhook(BODY, headers, public_keys=KEYS) == event
    with pytest.raises(StopError):
        verify_webhook(BODY, headers, public_keys=KEYS, endpoint_id="shop")


@pytest.mark.parametrize("kind", ["transfer.unverified", "transfer.void", "transfer.failed", "transfer.sent"])
def test_no_event_reports_a_closing(kind: str) -> None:
    claims = {} if kind == "transfer.unverified" else {"state": "void", "next_step": "To pay, send a new transfer."}
    body = json.dumps({"type": kind, "data": {"idempotency_key": "wd-7", **claims}})
    event = verify_webhook(body, delivery(body=body), public_keys=KEYS, endpoint_id="shop")
    assert (event.type, event.data["state"], event.data["idempotency_key"]) == (
        "transfer.unverified",
        "unknown",
        "wd-7",
    )
    assert "next_step" not in event.data


def test_a_changed_stale_or_misdirected_webhook_is_refused() -> None:
    for body, headers, keys, endpoint in [
        (BODY + " ", delivery(), KEYS, "shop"),
        (BODY, delivery(400), KEYS, "shop"),
        (BODY, delivery(-400), KEYS, "shop"),
        (BODY, {}, KEYS, "shop"),
        (BODY, delivery(), KEYS, "other"),
        (BODY, delivery(), KEYS[:1], "shop"),
    ]:
        with pytest.raises(StopError, match="webhook refused"):
            verify_webhook(body, headers, public_keys=keys, endpoint_id=endpoint)
    with pytest.raises(FixError, match=r"^public_keys"):
        verify_webhook(BODY, delivery(), public_keys=KEYS[0])
