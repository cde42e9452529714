"""Statements about an initiator's requests, and HTTP authentication tokens."""

import time
from dataclasses import dataclass
from hashlib import sha256
from typing import Literal

from ._codec import fields, matches, request_id, tagged_hash
from ._errors import malformed
from ._key import Identity

VERSION = b"\x01"
ED25519 = b"\x01"
# Validity period of a statement.
LIFETIME_MS = 300_000


@dataclass(frozen=True)
class Matter:
    """The content of a statement."""

    kind: Literal["blockhash", "cancel"]
    request: str
    blockhash: str | None = None


async def sign_statement(matter: Matter, who: Identity, now_ms: int, nonce: bytes) -> bytes:
    if matter.kind == "blockhash" and not matches(matter.blockhash, r"[1-9A-HJ-NP-Za-km-z]{32,44}"):
        raise malformed("blockhash", "must be a string of 32 bytes in base58")
    lines = {
        "cluster": who.cluster_id,
        "request": request_id(matter.request),
        "blockhash": matter.blockhash,
        "person": who.initiator,
        "credential": who.credential,
        "nonce": nonce.hex(),
        "issued": _utc(now_ms),
        "expires": _utc(now_ms + LIFETIME_MS),
    }
    text = f"quorate/{matter.kind}/v1\n" + "".join(f"{key}: {value}\n" for key, value in lines.items() if value)
    signature = await who.sign(tagged_hash("statement", text))
    return VERSION + fields(text, who.initiator, who.credential) + ED25519 + signature


def _utc(ms: int) -> str:
    """Formats a time canonically: a whole second has no fraction."""
    seconds, fraction = divmod(ms, 1000)
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + (f".{fraction:03}Z" if fraction else "Z")


@dataclass(frozen=True)
class Call:
    """`target` is path and query exactly as they are sent, from `/v1`."""

    method: Literal["GET", "POST"]
    target: str
    body: bytes = b""


async def sign_token(call: Call, who: Identity, expires_ms: int) -> str:
    """Signs a token that is valid only for this call."""
    body, expires = sha256(call.body).digest(), expires_ms.to_bytes(8)
    message = tagged_hash("http-token", who.cluster_id, who.initiator, expires, call.method, call.target, body)
    return f"{who.initiator}.{expires_ms}.{body.hex()}.{(await who.sign(message)).hex()}"
