"""Runs `quorate policy eval` on unsigned payloads, for the differential tests."""

import json
import subprocess
import sys
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any

from solders.keypair import Keypair

DAY_MS = 86_400_000
CREATED_MS = 1_796_083_200_000
EVALUATED_AT = "2026-12-01T00:00:01Z"


def fields(*values: bytes) -> bytes:
    return b"".join(len(value).to_bytes(4) + value for value in values)


def tagged(tag: str, *values: bytes) -> bytes:
    return sha256(sha256(f"quorate/policy/v1/{tag}".encode()).digest() * 2 + fields(*values)).digest()


@dataclass(frozen=True)
class Intent:
    """An unsigned request that is valid for a day."""

    cluster_id: str
    key_id: bytes
    selector: str
    chain: str
    payload: bytes
    initiator: str
    created_ms: int

    @property
    def expires_ms(self) -> int:
        return self.created_ms + DAY_MS

    def encode(self) -> bytes:
        header = b"\x01" + fields(self.cluster_id.encode()) + self.key_id
        body = fields(self.selector.encode(), self.chain.encode(), self.payload, self.initiator.encode(), b"key")
        return header + body + self.created_ms.to_bytes(8) + self.expires_ms.to_bytes(8) + fields(b"")

    def digest(self) -> bytes:
        return tagged("intent", self.encode())

    def sign(self, key: Keypair) -> bytes:
        return self.encode() + bytes(key.sign_message(tagged("intent/signature", self.digest())))


def run_eval(command: list[str | Path]) -> dict[str, Any]:
    done = subprocess.run([*command, "--json"], capture_output=True, timeout=60, check=False)
    answer: dict[str, Any] = json.loads(done.stdout or "{}")
    if "verdict" not in answer:
        sys.exit(f"policy eval failed: {done.stdout.decode()}{done.stderr.decode()}")
    return answer


class Evaluator:
    """Evaluates requests for the wallet `hot`. `rest` has the wallet's other keys and the remaining tables of the policy."""

    def __init__(self, program: Path, home: Path, chain: str, public_key: bytes, rest: str) -> None:
        self.initiator, officer, second = (Keypair.from_seed(bytes([n] * 32)) for n in (1, 2, 3))
        self.chain, self.intent, policy = chain, home / "intent", home / "policy.toml"
        people = "".join(
            f'[[person]]\nid = "{name}"\ngroups = ["ops"]\n'
            f'credential = [{{ id = "key", kind = "ed25519", key = "{bytes(key.pubkey()).hex()}" }}]\n'
            for name, key in (("alice", officer), ("bob", second))
        )
        policy.write_text(f"""schema = 1
policy_id = "differential"
version = 1
cluster_id = "c-01"
not_before = "2026-11-01T00:00:00Z"
[governance]
tighten = {{ quorum = [{{ group = "ops", min = 1 }}] }}
loosen = {{ quorum = [{{ group = "ops", min = 2 }}], delay = "48h" }}
freeze = {{ any_of = ["ops"] }}
unfreeze = {{ quorum = [{{ group = "ops", min = 2 }}], delay = "4h" }}
{people}[[machine]]
id = "backend"
key = "{bytes(self.initiator.pubkey()).hex()}"
[[wallet]]
id = "hot"
key_id = "{"11" * 32}"
chain = "{chain}"
{rest}""")
        self.command: list[str | Path] = [program, "policy", "eval", policy, "--intent", self.intent, "--public-key", public_key.hex()]

    def evaluate(self, payload: bytes) -> dict[str, Any]:
        intent = Intent("c-01", b"\x11" * 32, "hot", self.chain, payload, "backend", CREATED_MS)
        self.intent.write_bytes(intent.sign(self.initiator))
        return run_eval([*self.command, "--at", EVALUATED_AT])
