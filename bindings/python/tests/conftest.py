import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from devices import Server


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """The test server, with no recovery delay."""
    program = Path(os.environ["QUORATE_NATIVE_BUILD"], "wallet-test-server")
    command = [str(program), str(tmp_path_factory.mktemp("server")), "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            _, url, _, key, *_ = process.stdout.readline().split()
            yield Server(url, key, "test")
        finally:
            process.terminate()
