"""Steps that several tests share."""

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
from quorate_wallet import ErrorCode, FileStorage, GuardianKey, Guardians, HttpTransport, KeyType, Wallet, WalletError

STORE_KEY = os.urandom(32)


@dataclass(frozen=True)
class Server:
    url: str
    key: str
    token: str

    def open(self, name: str, store: Path, copy_secret: bytes | None = None) -> Wallet:
        transport = HttpTransport(self.url, lambda: {"Authorization": f"Bearer {self.token}"})
        wallet = Wallet(name, self.key, transport, FileStorage(store, STORE_KEY))
        if copy_secret:
            wallet.set_copy_secret(copy_secret)
        return wallet


def create(wallet: Wallet, key_type: KeyType) -> tuple[str, Guardians, list[GuardianKey]]:
    """Creates and rehearses a wallet with two of three guardians. Returns its card, the guardians and their keys."""
    keys = [GuardianKey(os.urandom(32)) for _ in range(3)]
    guardians = Guardians(threshold=2, members=[key.guardian() for key in keys])
    card = wallet.create(key_type, guardians).card
    with fails(ErrorCode.NOT_RECOVERABLE):
        wallet.public_key()

    confirmed = wallet.confirm_rehearsal([key.rehearse(card, wallet.rehearse(), guardians) for key in keys])
    assert sorted(confirmed) == sorted(member.did for member in guardians.members)
    return card, guardians, keys


def recover(wallet: Wallet, card: str, guardians: Guardians, keys: list[GuardianKey]) -> None:
    recovery = wallet.request_recovery(card, guardians)
    approvals = [it.approve(card, recovery.request, recovery.code, guardians) for it in keys[:2]]
    with fails(ErrorCode.TOO_FEW_GUARDIANS):
        wallet.start_recovery(recovery.request, approvals[:1])
    ready_at_ms = wallet.start_recovery(recovery.request, approvals)

    time.sleep(max(0, ready_at_ms / 1000 - time.time()) + 0.01)
    release = wallet.release_backup(recovery.request)
    wallet.restore(recovery.request, [it.release(card, release, recovery.code) for it in keys[1:]])


@contextmanager
def fails(code: ErrorCode) -> Iterator[None]:
    with pytest.raises(WalletError) as failure:
        yield
    assert failure.value.code == code, failure.value.reason
