"""Checks that everyday commands compile no more than they need. Reads cargo's plans, and compiles nothing."""

import functools
import json
import os
import subprocess
import sys
from collections.abc import Iterator


def cargo(*arguments: str) -> str:
    # The plan is an unstable output.
    return subprocess.check_output(
        ["cargo", *arguments, "--locked"], env=os.environ | {"RUSTC_BOOTSTRAP": "1"}, text=True
    )


def planned_units(*command: str) -> dict[int, str]:
    """Maps the fingerprint of each of a command's compilations to its crate. Equal fingerprints share their output."""
    units = json.loads(cargo(*command, "-Zunstable-options", "--unit-graph"))["units"]

    @functools.cache
    def fingerprint(index: int) -> int:
        inputs = sorted(fingerprint(dependency["index"]) for dependency in units[index]["dependencies"])
        return hash(json.dumps(units[index] | {"dependencies": inputs}))

    return {fingerprint(index): unit["target"]["name"] for index, unit in enumerate(units)}


def problems() -> Iterator[str]:
    shared = planned_units("test", "--workspace")
    for package in json.loads(cargo("metadata", "--no-deps", "--format-version=1"))["packages"]:
        units = planned_units("test-crate", package["name"])
        if repeated := {units[fingerprint] for fingerprint in units.keys() - shared.keys()}:
            yield (
                f"`cargo test-crate {package['name']}` compiles {', '.join(sorted(repeated))} again; "
                "add the tests' new dependency or feature to tests/test-features/Cargo.toml"
            )

    for command in (
        "test-crate quorate-core --package quorate-core-tests",
        "build --package quorate-fuzz --features core",
        "bench --package benches",
    ):
        if "quorate_policy" in planned_units(*command.split()).values():
            yield f"`cargo {command}` builds more than the core; remove the dependency, or make it optional"


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or 0)
