import os
import stat
from concurrent.futures import Executor, ProcessPoolExecutor, ThreadPoolExecutor
from functools import partial
from multiprocessing import get_context
from pathlib import Path

import pytest
from quorate_wallet import ErrorCode, FileStorage

from devices import fails

KEY = bytes(range(32))


def content(storage: FileStorage) -> bytes:
    snapshot = storage.load()
    assert snapshot
    return snapshot.content


def append(path: Path, _: int) -> None:
    storage = FileStorage(path, KEY)
    while (snapshot := storage.load()) and storage.save(snapshot.version, snapshot.content + b".") is None:
        pass


def test_a_stale_version_writes_nothing(tmp_path: Path) -> None:
    storage = FileStorage(tmp_path / "store", KEY)
    assert storage.load() is None
    first = storage.save(None, b"same")
    assert storage.save(first, b"same") not in (None, first)

    for stale in (None, first):
        assert storage.save(stale, b"other") is None
    assert content(storage) == b"same"


@pytest.mark.parametrize("use_processes", [False, True])
def test_concurrent_writers_lose_nothing(tmp_path: Path, use_processes: bool) -> None:
    storage = FileStorage(tmp_path / "store", KEY)
    storage.save(None, b"")
    (tmp_path / "link").symlink_to("store")

    pool: Executor = ProcessPoolExecutor(4, get_context("spawn")) if use_processes else ThreadPoolExecutor(4)
    with pool:
        writes = [pool.map(partial(append, tmp_path / name), range(20)) for name in ("store", "link")]
        assert sum(len(list(it)) for it in writes) == len(content(storage)) == 40


def test_the_file_is_private_and_replaces_an_interrupted_draft(tmp_path: Path) -> None:
    path = tmp_path / "store"
    FileStorage(path, KEY).save(None, b"a secret share")
    assert b"a secret share" not in path.read_bytes()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600

    (tmp_path / "store.draft").write_bytes(bytes(1000))
    append(path, 0)
    assert content(FileStorage(path, KEY)) == b"a secret share."


def test_a_damaged_file_is_never_an_empty_store(tmp_path: Path) -> None:
    path = tmp_path / "store"
    storage = FileStorage(path, KEY)
    sealed = storage.save(None, b"content")
    assert sealed

    for damaged, code in [
        (b"", ErrorCode.STORAGE),
        (b"\x02" + sealed[1:], ErrorCode.STORAGE),
        (sealed + bytes(1 << 24), ErrorCode.STORAGE),
        (sealed[:14], ErrorCode.LOCKED),
        (sealed[:-1], ErrorCode.LOCKED),
    ]:
        path.write_bytes(damaged)
        with fails(code):
            storage.load()


def test_refuses_a_short_key(tmp_path: Path) -> None:
    with fails(ErrorCode.INVALID_ARGUMENT):
        FileStorage(tmp_path / "store", os.urandom(16))
