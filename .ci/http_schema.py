"""Hooks that sign schemathesis calls. Run as a program, it checks the responses that random calls never reach. See http_schema.sh."""

import hashlib
import json
import time
import tomllib
from pathlib import Path
from typing import Any

import requests
import schemathesis
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from embit import bip32, ec, script

DEMO = tomllib.loads(Path("connection.toml").read_text())
KEY = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(Path(DEMO["initiator_key"]).read_text()))


def sign(request: requests.PreparedRequest) -> requests.PreparedRequest:
    """Adds the token of docs/reference/http-api.md."""
    body = request.body or b""
    digest = hashlib.sha256(body.encode() if isinstance(body, str) else body).digest()
    name, expires_ms = DEMO["initiator"], int(time.time() * 1000) + 60_000
    call = [str(request.method).encode(), request.path_url.encode(), digest]
    fields = [DEMO["cluster_id"].encode(), name.encode(), expires_ms.to_bytes(8), *call]
    tag = hashlib.sha256(b"quorate/policy/v1/http-token").digest()
    message = hashlib.sha256(tag + tag + b"".join(len(field).to_bytes(4) + field for field in fields)).digest()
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

    whole = call("GET", "/v1/allowlist")["items"]
    first = call("GET", "/v1/allowlist", params={"limit": 1})
    assert first["items"] + call("GET", "/v1/allowlist", params={"cursor": first["next_cursor"]})["items"] == whole

    # Money is paid to these addresses, so a third-party library derives them too.
    wallet = DEMO["bitcoin_wallet"]
    key = call("GET", "/v1/wallets/{id}", wallet)["key"]
    own = bip32.HDKey(ec.PublicKey.from_string(key["public_key"]), bytes.fromhex(key["chain_code"]))
    output = script.p2tr if key["scheme"] == "bip340" else script.p2wpkh
    query = {"branch": 1, "from_index": 7, "limit": 1}
    for index in (7, 8):
        page = call("GET", "/v1/wallets/{id}/addresses", wallet, params=query)
        assert script.address_to_scriptpubkey(page["items"][0]["address"]) == output(own.derive([1, index]).key)
        query["cursor"] = page["next_cursor"]


if __name__ == "__main__":
    main()
