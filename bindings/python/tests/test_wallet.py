"""Wallets on the test server. libsecp256k1 and OpenSSL verify the signatures."""

import os
import re
import subprocess
import sys
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from pathlib import Path

import coincurve
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from quorate_wallet import ErrorCode, FileStorage, HttpTransport, Item, KeyType, Scheme, Wallet

from devices import STORE_KEY, Server, create, fails, recover

PATH = "m/0/7"
MESSAGE = b"a payment"


def public_key(wallet: Wallet, key_type: KeyType) -> bytes:
    return wallet.taproot_output_key(PATH) if key_type == KeyType.TAPROOT else wallet.public_key(PATH)


def assert_signs(wallet: Wallet, key_type: KeyType, key: bytes) -> None:
    def sign(scheme: Scheme, preimage: bytes) -> bytes:
        [signature] = wallet.sign([Item(scheme=scheme, preimage=preimage, path=PATH)], str(uuid.uuid4()))
        return signature.bytes + (b"" if signature.recovery_id is None else bytes([signature.recovery_id]))

    if key_type == KeyType.ECDSA:
        signer = coincurve.PublicKey.from_signature_and_message(sign(Scheme.ECDSA_SHA256, MESSAGE), MESSAGE)
        assert signer.format() == key
    elif key_type == KeyType.ED25519:
        Ed25519PublicKey.from_public_bytes(key).verify(sign(Scheme.ED25519, MESSAGE), MESSAGE)
    else:
        # BIP 341: the epoch and a signature message of 174 bytes, in a tagged hash.
        preimage = bytes(175)
        digest = sha256(sha256(b"TapSighash").digest() * 2 + preimage).digest()
        assert coincurve.PublicKeyXOnly(key).verify(sign(Scheme.TAPROOT_KEY_PATH, preimage), digest)


@pytest.mark.parametrize("key_type", KeyType)
def test_creates_signs_and_recovers(server: Server, tmp_path: Path, key_type: KeyType) -> None:
    name = key_type.name.lower()
    old, new = server.open(name, tmp_path / "old"), server.open(name, tmp_path / "new")
    card, guardians, keys = create(old, key_type)
    key = public_key(old, key_type)
    assert_signs(old, key_type, key)
    assert server.open(name, tmp_path / "old").refresh().epoch == 1
    assert_signs(old, key_type, key)

    assert new.info() is None
    recover(new, card, guardians, keys)
    assert_signs(new, key_type, key)
    with fails(ErrorCode.WRONG_DEVICE):
        assert_signs(old, key_type, key)


def test_reports_a_decline_and_an_exceeded_limit(server: Server, tmp_path: Path) -> None:
    wallet = server.open("limited", tmp_path / "store")
    create(wallet, KeyType.ED25519)

    def pay(amount: int) -> None:
        wallet.sign([Item(scheme=Scheme.ED25519, preimage=bytes([amount]))], f"pay-{amount}", bytes([amount]))

    with fails(ErrorCode.DECLINED):
        pay(0)
    pay(60)
    with fails(ErrorCode.LIMIT_EXCEEDED):
        pay(41)
    pay(40)


def test_a_second_store_signs_from_a_copy(server: Server, tmp_path: Path) -> None:
    secret = os.urandom(32)
    first, second = (server.open("copied", tmp_path / store, secret) for store in ("first", "second"))
    create(first, KeyType.ECDSA)
    key = first.public_key(PATH)
    with fails(ErrorCode.NO_COPY):
        second.import_copy()

    assert first.enable_copy().has_copy
    with fails(ErrorCode.NO_COPY):
        server.open("copied", tmp_path / "third", os.urandom(32)).import_copy()
    with fails(ErrorCode.INVALID_ARGUMENT):
        second.set_copy_secret(b"a password")
    assert second.import_copy().has_copy
    assert_signs(second, KeyType.ECDSA, key)

    second.refresh()
    assert_signs(first, KeyType.ECDSA, key)
    assert not first.disable_copy().has_copy
    with fails(ErrorCode.NO_COPY):
        server.open("copied", tmp_path / "third", secret).import_copy()


def test_a_stale_store_fetches_the_copy_once_for_each_secret(server: Server, tmp_path: Path) -> None:
    requests = 0

    def headers() -> dict[str, str]:
        nonlocal requests
        requests += 1
        return {"Authorization": f"Bearer {server.token}"}

    old_secret, new_secret = os.urandom(32), os.urandom(32)
    first = server.open("shut-out", tmp_path / "first", old_secret)
    create(first, KeyType.ED25519)
    first.enable_copy()
    storage = FileStorage(tmp_path / "second", STORE_KEY)
    second = Wallet("shut-out", server.key, HttpTransport(server.url, headers), storage)
    second.set_copy_secret(old_secret)
    second.import_copy()
    first.set_copy_secret(new_secret)
    first.enable_copy()

    counts = []
    for _ in range(2):
        requests = 0
        with fails(ErrorCode.STALE_SHARE):
            second.sync()
        counts.append(requests)
    assert counts[1] < counts[0]

    second.set_copy_secret(new_secret)
    assert second.sync() is None


def no_session() -> dict[str, str]:
    raise LookupError("no session")


@pytest.mark.parametrize("headers", [no_session, lambda: {"Authorization": "a\nb", "a\nb": "c", "Name": "é"}])
def test_a_veto_needs_no_login(server: Server, tmp_path: Path, headers: Callable[[], dict[str, str]]) -> None:
    name = uuid.uuid4().hex
    old, new = server.open(name, tmp_path / "old"), server.open(name, tmp_path / "new")
    card, guardians, keys = create(old, KeyType.ED25519)
    logged_out = Wallet(name, server.key, HttpTransport(server.url, headers), FileStorage(tmp_path / "old", STORE_KEY))
    with fails(ErrorCode.LOGIN_REQUIRED):
        assert_signs(logged_out, KeyType.ED25519, old.public_key(PATH))

    recovery = new.request_recovery(card, guardians)
    approvals = [it.approve(card, recovery.request, recovery.code, guardians) for it in keys]
    ready_at_ms = new.start_recovery(recovery.request, approvals)
    pending = old.sync()
    assert pending and pending.ready_at_ms == ready_at_ms

    logged_out.veto_recovery()
    with fails(ErrorCode.STALE_REQUEST):
        new.release_backup(recovery.request)


def test_threads_share_a_handle_and_a_store(server: Server, tmp_path: Path) -> None:
    handles = [server.open("threads", tmp_path / "store") for _ in range(2)]
    create(handles[0], KeyType.ED25519)
    key = handles[0].public_key(PATH)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda wallet: assert_signs(wallet, KeyType.ED25519, key), handles * 4))


def test_errors_of_the_storage_keep_their_code(server: Server, tmp_path: Path) -> None:
    FileStorage(tmp_path / "store", os.urandom(32)).save(None, b"content")
    with fails(ErrorCode.LOCKED):
        server.open("any", tmp_path / "store").info()
    with fails(ErrorCode.STORAGE):
        server.open("any", tmp_path / "missing" / "store").info()


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_an_interrupted_load_is_not_an_empty_store(server: Server, tmp_path: Path) -> None:
    class InterruptedStorage(FileStorage):
        def load(self) -> None:
            raise KeyboardInterrupt

    storage = InterruptedStorage(tmp_path / "store", STORE_KEY)
    with fails(ErrorCode.STORAGE):
        Wallet("any", server.key, HttpTransport(server.url, dict), storage).info()


def test_the_program_in_the_manual_runs_twice(server: Server, tmp_path: Path) -> None:
    page = (Path(__file__).parents[3] / "docs/library/kotlin.md").read_text()
    [program] = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    secrets = {name: os.urandom(32).hex() for name in ("STORE_KEY", "RECOVERY_KEY")}
    environment = os.environ | secrets | {"URL": server.url, "SERVER_KEY": server.key}

    for _ in range(2):
        output = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, env=environment, text=True)
        key, _signed, signature = output.split()
        Ed25519PublicKey.from_public_bytes(bytes.fromhex(key)).verify(bytes.fromhex(signature), b"hello")
