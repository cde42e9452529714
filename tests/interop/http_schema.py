"""Hooks that sign schemathesis calls. Run as a program, it checks the responses that random calls never reach. See http_schema.sh."""

import hashlib
import json
import time
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any

import requests
import schemathesis
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

DEMO = tomllib.loads(Path("connection.toml").read_text())
KEY = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(Path(DEMO["initiator_key"]).read_text()))


def encode(*fields: bytes | str) -> bytes:
    return b"".join(len(field).to_bytes(4) + field for field in (it.encode() if isinstance(it, str) else it for it in fields))


def tagged_hash(tag: str, *fields: bytes | str) -> bytes:
    prefix = hashlib.sha256(f"quorate/policy/v1/{tag}".encode()).digest()
    return hashlib.sha256(prefix + prefix + encode(*fields)).digest()


def sign(request: requests.PreparedRequest) -> requests.PreparedRequest:
    """Adds the token of docs/reference/http-api.md."""
    body = request.body or b""
    digest = hashlib.sha256(body.encode() if isinstance(body, str) else body).digest()
    name, expires_ms = DEMO["initiator"], int(time.time() * 1000) + 60_000
    message = tagged_hash("http-token", DEMO["cluster_id"], name, expires_ms.to_bytes(8), str(request.method), request.path_url, digest)
    request.headers["Authorization"] = f"Quorate {name}.{expires_ms}.{digest.hex()}.{KEY.sign(message).hex()}"
    return request


@schemathesis.hook
def before_call(_context: schemathesis.HookContext, case: schemathesis.Case, kwargs: dict[str, Any]) -> None:
    kwargs["auth"] = sign
    # The only call that changes state without a signature in its body.
    if isinstance(case.body, dict) and case.body.get("drained") is True:
        case.body["drained"] = False


@schemathesis.check
def is_admitted(_context: schemathesis.CheckContext, response: schemathesis.Response, _case: schemathesis.Case) -> None:
    """A run whose calls all fail authentication would pass every other check."""
    assert response.status_code not in (401, 429), response.text


def check_transfers(call: Callable[..., Any]) -> None:
    """Submits a transfer of 1 wei, encoded as docs/reference/http-api.md describes, and reads it by every route."""
    draft = {"wallet": DEMO["ethereum_wallet"], "amount": "0.000000000000000001 ETH", "recipient": DEMO["ethereum_to"]}
    prepared = call("POST", "/v1/transfers/prepare", json=draft)
    payload = b"\0quorate/transfer/v1\0" + encode(prepared["asset"]) + int(prepared["amount"]).to_bytes(32)
    payload += encode(draft["amount"], prepared["recipient"], "", "", "")
    now = int(time.time() * 1000)
    names = {"initiator": DEMO["initiator"], "idempotency_key": f"transfer {now}"}
    intent = {"cluster_id": DEMO["cluster_id"], "key_id": prepared["key_id"], "wallet": draft["wallet"], "chain": prepared["chain"]}
    intent |= {"raw_tx": payload.hex(), **names, "created_ms": now, "expires_ms": now + 600_000}
    encoded = b"\1" + encode(DEMO["cluster_id"]) + bytes.fromhex(prepared["key_id"]) + encode(draft["wallet"], prepared["chain"], payload, *names.values())
    digest = tagged_hash("intent", encoded + now.to_bytes(8) + (now + 600_000).to_bytes(8) + encode(""))
    call("POST", "/v1/transfers", json={"intent": intent, "signature": KEY.sign(tagged_hash("intent/signature", digest)).hex()})
    transfer = call("GET", "/v1/transfers/{id}", digest.hex(), params={"wait_ms": 25_000})
    assert (transfer["state"], transfer["vouched_by"]) == ("final", "relayer"), transfer
    assert call("GET", "/v1/transfers/lookup", params=names) == transfer
    assert call("GET", "/v1/transfers", params={"transaction_hash": transfer["transaction_hash"]})["items"] == [transfer]
    assert call("GET", "/v1/balances", params={"wallet": draft["wallet"]})["items"]


def check_books(call: Callable[..., Any]) -> None:
    """Reads the demo's books by every JSON route, once they have a row of the Ethereum wallet."""
    wallet = DEMO["ethereum_wallet"]
    deadline = time.monotonic() + 60
    while not (totals := call("GET", "/v1/books/totals", params={"wallet": wallet})["items"]):
        assert time.monotonic() < deadline, "the books have no row"
        time.sleep(1)
    assert call("GET", "/v1/books", params={"limit": 1})["pages"]
    statement = call("GET", "/v1/books/statement", params={"wallet": wallet, "asset": totals[0]["asset"], "limit": 500})
    assert sum(int(row["amount"]) for row in statement["items"]) == int(statement["summary"]["closing_balance"])


def main() -> None:
    schema = schemathesis.openapi.from_url(DEMO["http"] + "/v1/openapi.json")

    def call(method: str, path: str, name: str = "", **arguments: Any) -> Any:
        response = requests.request(method, DEMO["http"] + path.replace("{id}", name), auth=sign, timeout=30, **arguments)
        assert response.status_code == 200, response.text
        schema[path][method].validate_response(response)
        return response.json()

    for path in ("/v1/requests", "/v1/requests/explain"):
        call("POST", path, json=json.loads(Path("payment.json").read_text()))
    for request in call("GET", "/v1/requests", params={"limit": 10})["items"]:
        call("GET", "/v1/requests/{id}", request["id"])
    for request in call("GET", "/v1/requests", params={"limit": 1, "state": "announced"})["items"]:
        readings = call("GET", "/v1/requests/{id}/readings", request["id"])
        assert readings["allow_approval"] and any("signature" in node for node in readings["nodes"]), readings

    if "rpc_url" in DEMO:
        check_transfers(call)
        check_books(call)

    whole = call("GET", "/v1/allowlist")["items"]
    first = call("GET", "/v1/allowlist", params={"limit": 1})
    assert first["items"] + call("GET", "/v1/allowlist", params={"cursor": first["next_cursor"]})["items"] == whole


if __name__ == "__main__":
    main()
