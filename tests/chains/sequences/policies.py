"""Policies that the CLI writes, and the evaluation of requests under them."""

import json
import os
import re
import shlex
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from decimal import Decimal
from pathlib import Path

from chain_node import free_port
from json_server import Json
from policy_eval import Intent, fields, run_eval
from solders.keypair import Keypair

from .model import LAST_CHANGE_INDEX, LIMIT_FACTOR, AssetEntry, Layout, Request, Runtime, UnsignedTransaction

# A valid scalar of both curves, in either byte order.
SECRET = b"\x07" * 32
# The id in the policy and the key file of each initiator.
IDENTITIES = {
    "backend": ("backend", "client/initiator.key"),
    "sweeper": ("sweeper", "clients/sweeper/sweeper.key"),
    "relayer": ("relayer", "clients/relayer/relayer.key"),
    "gas": ("relayer-gas", "clients/relayer/top-up.key"),
    "watcher": ("watcher", "clients/watcher/watcher.key"),
    "approver": ("alice", "people/alice.key"),
}
EXIT_UNAVAILABLE = 6


class Cluster:
    """A trial cluster in the current directory. It signs nothing, but `relayer add` and the watcher need it."""

    def __init__(self, program: Path) -> None:
        self.program = program
        self.address = f"127.0.0.1:{free_port()}"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
        self.environment |= {"XDG_CONFIG_HOME": str(Path.cwd()), "QUORATE_CLUSTER": "custody/cluster.toml"}

    def run(self, line: str, profile: str | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a subcommand with a person's or backend's profile, or as the operator."""
        environment = self.environment | ({"QUORATE_PROFILE": f"custody/profiles/{profile}.toml"} if profile else {})
        return subprocess.run([self.program, *shlex.split(line)], env=environment, capture_output=True, text=True, timeout=300, check=False)

    def cli(self, line: str, profile: str | None = None) -> Json:
        """Runs a subcommand, and repeats it while the cluster is not ready."""
        deadline = time.monotonic() + 120
        while True:
            done = self.run(f"{line} --json", profile)
            if done.returncode == 0:
                return json.loads(done.stdout)
            if done.returncode != EXIT_UNAVAILABLE or time.monotonic() > deadline:
                sys.exit(f"quorate {line} failed: {done.stdout}{done.stderr}")
            time.sleep(0.2)

    @contextmanager
    def running(self, scheme: str) -> Iterator[bytes]:
        """Starts the cluster, imports SECRET, and yields the key's chain code."""
        self.cli(f"cluster init --dir custody --nodes 2 --loosen-delay 0s --listen {self.address}")
        Path("secret").touch(0o600)
        Path("secret").write_text(SECRET.hex())
        import_key = f"key import hot --scheme {scheme} --secret-file secret"
        key = self.cli(f"{import_key} --dry-run")
        for config in Path("custody").glob("node-*/node.toml"):
            config.write_text(f'import = "hot {key["public_key"]}"\n{config.read_text()}\n[limits]\npool_entries = 1\n')

        command = [str(self.program), "cluster", "run", "--dir", "custody"]
        with subprocess.Popen(command, env=self.environment, stdout=subprocess.DEVNULL) as process:
            try:
                self.cli(f"{import_key} --expect-address {key['addresses'][0]['address']}")
                self.cli("key show hot --package package")
                # docs/reference/backup-format.md has the layout of a package.
                yield bytes.fromhex(Path("package").read_text())[78:110]
            finally:
                process.terminate()

    def init_services(self, runtime: Runtime, url: str | None = None) -> None:
        """Creates the keys and settings of the services. Only those that will run need the chain's URL."""
        endpoint = f"--endpoint {runtime.chain}={url or f'http://{self.address}'}"
        self.cli(f"relayer init --ca custody --role relayer {endpoint}")
        self.cli(f"relayer init --ca custody --role watcher {endpoint} --start-block 1")
        self.cli(f"relayer init --ca custody --role sweeper --over '1 {runtime.assets['coin'].symbol}'")

    def write_policy(self, file: Path, runtime: Runtime, layout: Layout) -> "Policy":
        file.write_text(Path("custody/policy.toml").read_text())
        coin, *tokens = runtime.assets.values()
        self.cli(f"wallet add hot --chain {runtime.chain} {layout.options} --initiator backend {limit_options(coin)} --draft {file}")
        for token in tokens:
            contract = f"--token {token.policy_name.split(':')[1]} --decimals {token.decimals}"
            self.cli(f"wallet asset add {token.symbol} --wallet hot {contract} {limit_options(token)} --draft {file}")

        fragments = " ".join(sorted(map(str, Path("custody/clients").glob("*/policy-fragment.toml"))))
        self.cli(f"relayer add {fragments} --draft {file}")
        file.write_text(with_change_bound(file.read_text(), layout.last_change))
        return Policy(self.program, file, runtime, layout)


def with_change_bound(policy: str, last_change: int) -> str:
    """Replaces or removes the `max_change_index` that `wallet add` gives a Bitcoin wallet."""
    if last_change == LAST_CHANGE_INDEX and "max_change_index" in policy:
        # Only an older schema leaves change unbounded.
        policy = policy.replace("schema = 5", "schema = 3")
        policy = re.sub(r"(?m)^acknowledgements = .*\n", "", policy)
    line = "" if last_change == LAST_CHANGE_INDEX else f"max_change_index = {last_change}\n"
    return re.sub(r"max_change_index = \d+\n", line, policy)


def limit_options(asset: AssetEntry) -> str:
    threshold = Decimal(asset.threshold) / 10**asset.decimals
    return f"--approve-above '{threshold} {asset.symbol}' --daily-limit '{threshold * LIMIT_FACTOR} {asset.symbol}'"


class Policy:
    """Encodes requests as in chapter 13 of the specification, and runs `policy eval`."""

    def __init__(self, program: Path, file: Path, runtime: Runtime, layout: Layout) -> None:
        self.runtime = runtime
        self.layout = layout
        self.command: list[str | Path] = [program, "policy", "eval", file, "--intent", "intent", "--package", "package"]
        self.document = tomllib.loads(file.read_text())
        self.keys = {name: Keypair.from_seed(bytes.fromhex(Path("custody", key).read_text())) for name, key in IDENTITIES.values()}

    def selector(self, request: Request) -> str:
        selector = "hot"
        if request.names_source and (child := self.layout.child(request.sources[0])) is not None:
            selector += f"/{child}"
        if request.names_recipient and request.payments and (child := self.layout.child(request.payments[0][0])) is not None:
            selector += f"/to/{child}"
        return selector

    def intent(self, request: Request, payload: bytes) -> Intent:
        key_id = bytes.fromhex(self.document["wallet"][0]["key_id"])
        initiator, _ = IDENTITIES[request.initiator]
        now_ms = int(time.time() * 1_000)
        return Intent(self.document["cluster_id"], key_id, self.selector(request), self.runtime.chain, payload, initiator, now_ms)

    def transfer(self, request: Request) -> Intent:
        [(recipient, amount)] = request.payments
        asset = fields(self.runtime.assets[request.asset].policy_name.encode())
        terms = fields(b"", self.runtime.address(recipient).encode(), b"", b"", b"")
        return self.intent(request, b"\0quorate/transfer/v1\0" + asset + amount.to_bytes(32) + terms)

    def evaluate(self, request: Request) -> tuple[UnsignedTransaction, Json]:
        transfer = self.transfer(request) if request.form == "transfer" else None
        transaction = self.runtime.build(request, transfer)
        if transfer:
            claim = fields(transfer.sign(self.keys[transfer.initiator])) + transaction.conflict_key + b"\0"
            intent = replace(transfer, initiator="relayer", payload=first_attempt(transaction, [claim]))
        elif request.form == "cancellation":
            intent = self.intent(request, first_attempt(transaction, []))
        else:
            intent = self.intent(request, transaction.payload)

        Path("intent").write_bytes(intent.sign(self.keys[intent.initiator]))
        return transaction, run_eval(self.command)


def first_attempt(transaction: UnsignedTransaction, claims: list[bytes]) -> bytes:
    return b"\0quorate/attempt/v1\0" + fields(transaction.payload) + bytes([0, len(claims)]) + b"".join(claims)
