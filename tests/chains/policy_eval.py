"""Runs `quorate policy eval` on unsigned payloads, for the differential tests."""

import json
import subprocess
import sys
from hashlib import sha256
from pathlib import Path
from typing import Any

from solders.keypair import Keypair

CREATED_MS = 1_796_083_200_000
EVALUATED_AT = "2026-12-01T00:00:01Z"


def fields(*values: bytes) -> bytes:
    return b"".join(len(value).to_bytes(4) + value for value in values)


def tagged(tag: str, value: bytes) -> bytes:
    return sha256(sha256(f"quorate/policy/v1/{tag}".encode()).digest() * 2 + fields(value)).digest()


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
        intent = b"\x01" + fields(b"c-01") + b"\x11" * 32 + fields(b"hot", self.chain.encode(), payload, b"backend", b"key")
        intent += CREATED_MS.to_bytes(8) + (CREATED_MS + 60_000).to_bytes(8) + fields(b"")
        self.intent.write_bytes(intent + bytes(self.initiator.sign_message(tagged("intent/signature", tagged("intent", intent)))))
        done = subprocess.run([*self.command, "--at", EVALUATED_AT, "--json"], capture_output=True, timeout=60, check=False)
        answer: dict[str, Any] = json.loads(done.stdout or "{}")
        if "verdict" not in answer:
            sys.exit(f"policy eval failed: {done.stdout.decode()}{done.stderr.decode()}")
        return answer
