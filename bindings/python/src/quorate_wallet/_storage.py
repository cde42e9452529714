"""Durable, encrypted storage in one file."""

import fcntl
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from ._error import WalletError
from ._native import ErrorCode, Snapshot, Storage

_VERSION = b"\x01"
_KEY_LENGTH = 32
_NONCE_LENGTH = 12
_HEADER_LENGTH = len(_VERSION) + _NONCE_LENGTH
_MAX_FILE = 1 << 24


class FileStorage(Storage):
    """Keeps one wallet in a file, whose folder must exist: `u8 1 | nonce 12 | AES-GCM ciphertext and tag`.

    `key` is 32 random bytes, never a password. Threads and processes can share the file.
    """

    def __init__(self, path: str | os.PathLike[str], key: bytes) -> None:
        if len(key) != _KEY_LENGTH:
            raise WalletError(ErrorCode.INVALID_ARGUMENT, "invalid store key; pass 32 random bytes")
        # All names of the file must have the same lock, whatever the working directory becomes.
        self._path = Path(os.path.realpath(path))
        self._cipher = AESGCM(key)

    def load(self) -> Snapshot | None:
        with self._lock():
            # The file's writer may have stopped before it was durable.
            self._flush_folder()
            sealed = self._read()
        return None if sealed is None else Snapshot(version=sealed, content=self._decrypt(sealed))

    def save(self, expected: bytes | None, content: bytes) -> bytes | None:
        nonce = os.urandom(_NONCE_LENGTH)
        sealed = _VERSION + nonce + self._cipher.encrypt(nonce, content, None)

        with self._lock():
            if self._read() != expected:
                return None
            draft = f"{self._path}.draft"
            with open(draft, "wb", opener=_open_private) as file:
                file.write(sealed)
                file.flush()
                _flush(file.fileno())
            os.replace(draft, self._path)
            self._flush_folder()
        return sealed

    def _decrypt(self, sealed: bytes) -> bytes:
        if len(sealed) <= _HEADER_LENGTH or not sealed.startswith(_VERSION):
            raise WalletError(ErrorCode.STORAGE, f"{self._path} is damaged or too new; update the application")
        try:
            return self._cipher.decrypt(sealed[len(_VERSION) : _HEADER_LENGTH], sealed[_HEADER_LENGTH:], None)
        except InvalidTag:
            reason = f"{self._path} does not decrypt; use its key, or recover the wallet in a new file"
            raise WalletError(ErrorCode.LOCKED, reason) from None

    def _read(self) -> bytes | None:
        try:
            with self._path.open("rb") as file:
                sealed = file.read(_MAX_FILE + 1)
        except FileNotFoundError:
            return None
        if len(sealed) > _MAX_FILE:
            raise WalletError(ErrorCode.STORAGE, f"{self._path} is too large for a wallet; check the path")
        return sealed

    def _flush_folder(self) -> None:
        folder = os.open(self._path.parent, os.O_RDONLY)
        try:
            _flush(folder)
        finally:
            os.close(folder)

    @contextmanager
    def _lock(self) -> Iterator[None]:
        """Excludes other threads too, because each call opens the lock file anew."""
        try:
            with open(f"{self._path}.lock", "ab", opener=_open_private) as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                try:
                    yield
                finally:
                    # Closing is not enough if a forked child has inherited the descriptor.
                    fcntl.flock(file, fcntl.LOCK_UN)
        except OSError as error:
            reason = f"cannot use {self._path}: {error.strerror}; check its folder, permissions and free space"
            raise WalletError(ErrorCode.STORAGE, reason) from error


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _flush(descriptor: int) -> None:
    # On macOS, fsync leaves the data in the drive's cache.
    if sys.platform == "darwin":
        fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
    else:
        os.fsync(descriptor)
