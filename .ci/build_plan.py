"""Checks that everyday commands compile no more than they need, and that no program for users has a test feature.

Reads cargo's plans, and compiles nothing.
"""

import functools
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

TEST_FEATURES = {"fuzzing", "test-util", "testchain", "testing"}


def cargo(*arguments: str) -> str:
    # The plan is an unstable output.
    return subprocess.check_output(
        ["cargo", *arguments, "--locked"], env=os.environ | {"RUSTC_BOOTSTRAP": "1"}, text=True
    )


def unit_graph(*command: str) -> list[dict[str, Any]]:
    return list(json.loads(cargo(*command, "-Zunstable-options", "--unit-graph"))["units"])


def packages() -> list[dict[str, Any]]:
    return list(json.loads(cargo("metadata", "--no-deps", "--format-version=1"))["packages"])


def planned_units(*command: str) -> dict[int, str]:
    """Maps the fingerprint of each of a command's compilations to its crate. Equal fingerprints share their output."""
    units = unit_graph(*command)

    @functools.cache
    def fingerprint(index: int) -> int:
        inputs = sorted(fingerprint(dependency["index"]) for dependency in units[index]["dependencies"])
        # The profiles `dev` and `test` differ only in their names.
        profile = units[index]["profile"] | {"name": ""}
        return hash(json.dumps(units[index] | {"dependencies": inputs, "profile": profile}))

    return {fingerprint(index): unit["target"]["name"] for index, unit in enumerate(units)}


def test_features_in_programs() -> Iterator[str]:
    """`cargo install` and a user's project select one package; deploy/build.sh and the image select a program."""
    selections = [[], ["--bin", "quorate"], ["--bin", "quorate", "--bin", "quorate-node"]]
    selections += [["--package", package["name"]] for package in packages() if package["publish"] != []]

    for selection in selections:
        command = ["build", "--release", *selection]
        for unit in unit_graph(*command):
            for feature in sorted(TEST_FEATURES.intersection(unit["features"])):
                yield (
                    f"`cargo {' '.join(command)}` compiles {unit['target']['name']} with `{feature}`; "
                    "enable that feature only in dev-dependencies"
                )


def repeated_builds() -> Iterator[str]:
    shared = planned_units("test", "--workspace")
    # `cargo run` prints no plan. This is the build of the alias `cargo demo`.
    demo = planned_units("build", "--bin", "quorate", "--features", "test-features/demo")
    if repeated := {demo[fingerprint] for fingerprint in demo.keys() - shared.keys()}:
        yield (
            f"the tests compile {', '.join(sorted(repeated))} again after `cargo demo`; "
            "add the dependency that changes their features to `demo` in tests/test-features/Cargo.toml"
        )

    for package in packages():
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
    sys.exit("\n".join([*test_features_in_programs(), *repeated_builds()]) or 0)
