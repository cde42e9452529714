"""A wallet on quorate-wallet-server, whose review decodes and charges an Ethereum transaction."""

import json
import os
import subprocess
import time
from base64 import urlsafe_b64encode
from collections.abc import Iterator
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import coincurve
import httpx
import pytest
import rlp
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from eth_account import Account
from eth_utils.crypto import keccak
from quorate_wallet import ErrorCode, Item, KeyType, Scheme, Wallet

from devices import Server, create, fails, recover

PROGRAM = os.environ.get("QUORATE_WALLET_SERVER", "")
ISSUER_KEY = Ed25519PrivateKey.generate()
ETHER = 10**18

pytestmark = pytest.mark.skipif(not PROGRAM, reason="QUORATE_WALLET_SERVER is not set")


def base64url(data: bytes) -> str:
    return urlsafe_b64encode(data).decode().rstrip("=")


def token(issuer: str) -> str:
    claims = {"iss": issuer, "aud": "wallet", "sub": "alice", "exp": int(time.time()) + 600}
    signed = ".".join(base64url(json.dumps(it).encode()) for it in ({"alg": "EdDSA", "kid": "1"}, claims))
    return f"{signed}.{base64url(ISSUER_KEY.sign(signed.encode()))}"


class Backend(BaseHTTPRequestHandler):
    """Serves one document as both the issuer's metadata and its key set, and accepts events."""

    def do_GET(self) -> None:
        origin = f"http://{self.headers['Host']}"
        key = {"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": base64url(ISSUER_KEY.public_key().public_bytes_raw())}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"issuer": origin, "jwks_uri": f"{origin}/keys", "keys": [key]}).encode())

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def issuer() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Backend) as backend:
        Thread(target=backend.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{backend.server_port}"
        backend.shutdown()


@pytest.fixture
def ready_server(issuer: str, tmp_path: Path) -> Iterator[Server]:
    options = ["--issuer", issuer, "--audience", "wallet", "--events-url", issuer, "--listen", "127.0.0.1:0"]
    options += ["--limit", f"ethereum:31337,native,{ETHER},1d", "--allow-copies"]
    subprocess.run([PROGRAM, "init", *options], cwd=tmp_path, check=True)
    config = tmp_path / "wallet-server.toml"
    config.write_text('recovery_delay = "1s"\n' + config.read_text())

    with subprocess.Popen([PROGRAM, "run", "--json"], cwd=tmp_path, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout
            started = json.loads(process.stdout.readline())
            url = httpx.URL(started["url"]).join("/v1/wallets")
            yield Server(str(url), started["server_key"], token(issuer))
        finally:
            process.terminate()


def pay(wallet: Wallet, nonce: int, amount: int, chain_id: int = 31337) -> None:
    """Signs an EIP-1559 transfer, and checks that eth-account finds the wallet to be its sender."""
    fields = [chain_id, nonce, 10**9, 10**9, 21_000, b"\x11" * 20, amount, b"", []]
    item = Item(scheme=Scheme.ECDSA_KECCAK256, preimage=b"\x02" + rlp.encode(fields))
    [signature] = wallet.sign([item], f"payment-{chain_id}-{nonce}-{amount}")

    r, s = int.from_bytes(signature.bytes[:32]), int.from_bytes(signature.bytes[32:])
    sender = Account.recover_transaction(b"\x02" + rlp.encode([*fields, signature.recovery_id, r, s]))
    key = coincurve.PublicKey(wallet.public_key()).format(compressed=False)
    assert bytes.fromhex(sender[2:]) == keccak(key[1:])[-20:]


def test_all_devices_of_a_wallet_pay_within_one_limit(ready_server: Server, issuer: str, tmp_path: Path) -> None:
    name = sha256(f"{issuer}\0alice".encode()).digest()[:20].hex() + "-ecdsa"
    secret = os.urandom(32)
    first, second = (ready_server.open(name, tmp_path / store, secret) for store in ("first", "second"))

    card, guardians, keys = create(first, KeyType.ECDSA)
    pay(first, 0, ETHER // 2)
    with fails(ErrorCode.DECLINED):
        pay(first, 0, 1, chain_id=10)

    first.enable_copy()
    second.import_copy()
    with fails(ErrorCode.LIMIT_EXCEEDED):
        pay(second, 1, ETHER // 2)
    pay(second, 1, ETHER // 4)

    third = ready_server.open(name, tmp_path / "third")
    recover(third, card, guardians, keys)
    assert third.public_key() == first.public_key()
    pay(third, 2, ETHER // 8)
