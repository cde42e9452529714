"""Builds the programs of the benchmarks page, and measures each of its sections."""

import json
import os
import shutil
import tomllib
from collections.abc import Callable
from dataclasses import asdict, dataclass
from typing import Any

import bitcoin_inputs
import committee
import committee_keys
import deployment
import machine
import service
import watcher
from machine import ROOT, output

# The arguments of cargo that build each Rust program.
CARGO_BUILDS = {
    "quorate": "build --release --bin quorate",
    "peers": "build --release --manifest-path benches/peers/Cargo.toml",
    "overhead": "bench --no-run -p quorate-committee --bench overhead",
    "wallet_load": "bench --no-run -p quorate-wallet-server --bench wallet_load",
}
PROGRAMS = [*CARGO_BUILDS, "npm"]
# Settings for native builds, which the WebAssembly build must not inherit.
NATIVE_SETTINGS = {"CARGO_TARGET_DIR", "CARGO_BUILD_TARGET", "CARGO_ENCODED_RUSTFLAGS", "RUSTFLAGS", "CFLAGS"}

# The rows of `benches/peers`, with their titles on the page.
ECDSA_ROWS = {
    "ecdsa 2 of 3: whole": "signature, no pool",
    "ecdsa 3 of 5: whole": "the same, 3 of 5",
    "ecdsa 5 of 9: whole": "the same, 5 of 9",
    "ecdsa 2 of 3: online": "online, from a pool",
    "ecdsa 3 of 5: online": "the same, 3 of 5",
    "ecdsa 5 of 9: online": "the same, 5 of 9",
    "ecdsa 2 of 3: dkg, fresh": "key generation, fresh setups",
    "ecdsa 2 of 3: dkg, reuse": "key generation, setups reused",
    "ecdsa 2 of 3: refresh, kept": "refresh, setups kept",
    "ecdsa 2 of 3: refresh, fresh": "refresh, setups fresh",
    "ecdsa 2 of 3: reshare, kept": "reshare to 3 of 5, setups kept",
    "ecdsa 2 of 3: reshare, fresh": "reshare to 3 of 5, setups fresh",
}
FROST_STEPS = {
    "whole": "signature",
    "whole, over bytes": "signature, over bytes",
    "keygen": "key generation, theirs bare",
    "keygen, certified": "key generation, certified",
    "refresh": "refresh, theirs bare",
    "refresh, certified": "refresh, certified",
    "reshare": "reshare to 3 of 5",
}
FROST_ROWS = {
    f"{suite.lower()} 2 of 3: {step}": f"{suite}: {title}"
    for suite in ["Ed25519", "Taproot"]
    for step, title in FROST_STEPS.items()
}

# A section's results, as JSON.
Results = dict[str, Any]


def build(program: str) -> str:
    """Builds a program, and returns its path; for `npm`, that of the package's folder."""
    if program == "npm":
        env = {name: value for name, value in os.environ.items() if name not in NATIVE_SETTINGS}
        output("tests/interop/bindings.sh", "build", env=env)
        output("npm", "run", "bench:build", cwd=ROOT / "bindings/npm", env=env)
        return str(ROOT / "bindings/npm")

    messages = output("cargo", *CARGO_BUILDS[program].split(), "--locked", "--message-format=json-render-diagnostics")
    artifacts = (it for it in json_lines(messages) if it.get("executable"))
    return str(next(it["executable"] for it in artifacts if it["target"]["name"] == program))


def json_lines(text: str) -> list[Results]:
    return [json.loads(line) for line in text.splitlines()]


def compare(program: str, rows: list[str], is_smoke: bool) -> Results:
    costs = json_lines(output(program, "--json", *(["--smoke"] if is_smoke else []), *rows))
    packages = tomllib.loads((ROOT / "benches/peers/Cargo.lock").read_text())["package"]
    libraries = {it["library"] for it in costs}
    return {"costs": costs, "versions": {it["name"]: it["version"] for it in packages if it["name"] in libraries}}


def ecdsa(program: str, is_smoke: bool) -> Results:
    # One key generation of cggmp24 takes a minute or more.
    rows = [row for row in ECDSA_ROWS if not (is_smoke and "fresh" in row)]
    return compare(program, rows, is_smoke)


def frost(program: str, is_smoke: bool) -> Results:
    return compare(program, list(FROST_ROWS), is_smoke)


def wallet_load(program: str, is_smoke: bool, urls: list[str]) -> Results:
    load = {"WALLETS": 4, "CHANNELS": 2, "ROUNDS": 1} if is_smoke else {"WALLETS": 1000, "CHANNELS": 64, "ROUNDS": 10}
    settings: Results = load | dict(zip(["DATABASE", "VAULT"], urls, strict=False))
    env = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_BENCH_")}
    env |= {f"QUORATE_BENCH_{name}": str(value) for name, value in settings.items()}
    return {"load": load, "schemes": json_lines(output(program, "--json", env=env))}


def wallet_sqlite(program: str, is_smoke: bool) -> Results:
    return wallet_load(program, is_smoke, []) | {"database": "SQLite"}


def wallet_postgres(program: str, is_smoke: bool) -> Results:
    programs = machine.require_postgres()
    with machine.postgres(programs, ["wallets", "vault"]) as urls:
        return wallet_load(program, is_smoke, urls) | {"database": f"PostgreSQL {machine.postgres_version(programs)}"}


def npm(folder: str, is_smoke: bool) -> Results:
    runs = ["1"] if is_smoke else []
    results: Results = json.loads(output("node", "build/bench/main.js", *runs, "--json", cwd=ROOT / folder))
    return results


def payments(program: str, is_smoke: bool) -> Results:
    levels, runs, seconds = ([1, 8], 1, 1) if is_smoke else ([1, 8, 64, 256], 3, 5)
    medians = service.measure_in_turns({"quorate": program}, levels, runs, seconds)
    points = [{"scheme": scheme, "in_flight": level, **asdict(it)} for (scheme, _, level), it in medians.items()]
    return {"runs": runs, "seconds": seconds, "points": points}


def keys(program: str, is_smoke: bool) -> Results:
    arguments = f"cluster bench --local --refresh --keys {4 if is_smoke else 256} --json --quiet"
    results: Results = json.loads(output(program, *arguments.split()))
    return results


def bitcoin(program: str, is_smoke: bool) -> Results:
    inputs, runs = (2, 1) if is_smoke else (100, 3)
    medians = bitcoin_inputs.measure_in_turns({"quorate": program}, [inputs], runs)
    return {"inputs": inputs, "runs": runs, "seconds": {kind: it for (kind, _, _), it in medians.items()}}


def blocks(program: str, is_smoke: bool) -> Results:
    costs = watcher.measure(program, [10] if is_smoke else watcher.SIZES)
    return {"blocks": watcher.BLOCKS, "transactions": watcher.TRANSACTIONS, "costs": costs}


@dataclass(frozen=True)
class Section:
    program: str
    # Takes the program's path, and whether this is a smoke run.
    measure: Callable[[str, bool], Results]


SECTIONS = {
    "ecdsa": Section("peers", ecdsa),
    "frost": Section("peers", frost),
    "committee": Section("overhead", committee.measure),
    "committee-keys": Section("overhead", committee_keys.measure),
    "wallet-sqlite": Section("wallet_load", wallet_sqlite),
    "wallet-postgres": Section("wallet_load", wallet_postgres),
    "npm": Section("npm", npm),
    "service": Section("quorate", payments),
    "deployment": Section("quorate", deployment.measure),
    "keys": Section("quorate", keys),
    "bitcoin": Section("quorate", bitcoin),
    "watcher": Section("quorate", blocks),
}


def missing_tools() -> dict[str, str]:
    """Returns the sections that this machine cannot run, each with the tool that it lacks."""
    tools = [
        ("wallet-postgres", "PostgreSQL 15 or later", machine.postgres_programs()),
        ("npm", "Node and Chromium", shutil.which("npm") and shutil.which("chromium")),
        ("watcher", "anvil", shutil.which(machine.ANVIL)),
        ("deployment", "anvil and PostgreSQL 15 or later", shutil.which(machine.ANVIL) and machine.postgres_programs()),
    ]
    return {section: tool for section, tool, found in tools if not found}
