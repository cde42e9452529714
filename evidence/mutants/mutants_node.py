"""Tests that the simulator detects every broken rule of the node; see docs/internals/mutants.md.

`check` needs no build: every mutant of mutants_node.toml must apply, and trusted source must have no test-only switch.
`run` also weaves all mutants into one copy of the node, builds it, and runs the tests that break a rule.
Honours CARGO_HOME and CARGO_TARGET_DIR.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LIST = "evidence/mutants/mutants_node.toml"
STATE, NODE = "signer-node/state", "signer-node"
SIMULATOR = f"{NODE}/simulator"
TRUSTED = [
    STATE,
    NODE,
    "mpc-core",
    "proto",
    "monitoring",
    "policy",
    f"{NODE}/cli",
    *(f"runtime/{name}" for name in ("audit", "clock", "file-guard", "host", "http", "io", "keystore", "tls")),
]
SWITCH = "quorate_node_state::switch"
# Marks a function of the simulator that is a test only in the woven copy.
WOVEN_TEST = '#[expect(dead_code, reason = "a test of the woven copy")]'
# Scripted scenarios are tests in every build, but break their rule only in the woven copy.
SCENARIO = re.compile(r"\bassert_needed\(|\bif IS_WOVEN\b")
# `cfg(test)` may add a whole item. On a statement, a match arm or a field, or negated, it changes what the tests run.
# A lint level changes no code.
TEST_SWITCH = re.compile(
    r"""
      \#\[cfg\([^\]]*\btest\b[^\]]*\] (?:\s|//.*|\#\[[^\]]*\])*+
        (?!(?:pub(?:\([^)]*\))?\s+)? (?:mod|use|fn|async\ fn|impl|const|static|struct|enum|trait|type)\b)
    | \bcfg!\([^;{]*\btest\b
    | \bnot\((?:(?:any|all)\()?test\b (?!\),\ deny\([\w:,\ ]+\)\)\])
    | \bsimulator::
    """,
    re.VERBOSE,
)


class StaleMutantError(Exception):
    """A mutant no longer matches the source."""


@dataclass(frozen=True)
class Mutant:
    """One change that breaks a rule. The head of the list describes the fields."""

    rule: str
    file: str
    function: str
    replace: str = ""
    by: str = ""
    before: str = ""
    insert: str = ""

    def locate(self, source: str) -> tuple[int, int]:
        """Returns the span of the quoted code. White space and trailing commas, which rustfmt changes, are ignored."""
        quoted = self.replace or self.before
        tokens = (
            rf"\b{word}\b" if word else r",?\s*" * (sign in ")]}") + re.escape(sign)
            for word, sign in re.findall(r"(\w+)|(\S)", quoted)
        )
        pattern = re.compile(r"\s*".join(tokens))
        code = without_comments(source)
        # rustfmt indents a function's closing brace like its first line.
        bodies = re.finditer(rf"(?ms)^( *+)[\w(): ]*?\bfn {self.function}\b.*?\{{$(.*?)^\1\}}", code)
        spans = [found.span() for body in bodies for found in pattern.finditer(code, *body.span(2))]
        if len(spans) != 1:
            raise StaleMutantError(
                f"{self.rule}: `{quoted}` occurs {len(spans)} times in `{self.function}` of {self.file}, not once"
            )
        return spans[0]


def without_comments(source: str) -> str:
    """Blanks comment lines, and keeps all offsets."""
    return re.sub(r"(?m)^ *//.*", lambda comment: " " * len(comment[0]), source)


def read_mutants(path: str) -> list[Mutant]:
    rules = tomllib.loads((ROOT / path).read_text())
    return [Mutant(rule, **change) for rule, changes in rules.items() for change in changes]


def weave(source: str, mutants: list[Mutant], switch: str) -> str:
    """Adds each mutant behind the switch. Text is only inserted, so with no rule broken the original code runs."""
    # Insertions at one offset are ordered so that they nest: ends, statements, then starts from the longest span on.
    insertions: list[tuple[int, int, int, str]] = []
    for mutant in mutants:
        start, end = mutant.locate(source)
        condition = f'if {switch}::on("{mutant.rule}")'
        if mutant.replace:
            insertions += [(start, 2, -end, f"({condition} {{ {mutant.by} }} else {{ "), (end, 0, 0, " })")]
        else:
            insertions.append((start, 1, 0, f"{condition} {{ {mutant.insert} }} "))
    for offset, _, _, text in sorted(insertions, reverse=True):
        source = source[:offset] + text + source[offset:]
    return source


def edit_file(files: dict[str, str], name: str, old: str, new: str) -> None:
    text = files.get(name) or (ROOT / name).read_text()
    if old not in text:
        sys.exit(f"{name} no longer has `{old.strip()}`; update {Path(sys.argv[0]).name}")
    files[name] = text.replace(old, new)


def weave_crates(crates: list[str], mutants: list[Mutant], switch: str) -> dict[str, str]:
    """Returns the woven source files and the manifests of their crates."""
    files = {
        name: weave((ROOT / name).read_text(), [mutant for mutant in mutants if mutant.file == name], switch)
        for name in {mutant.file for mutant in mutants}
    }
    # Another version gives the crates artifacts of their own in the shared target folder.
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    for manifest in (f"{crate}/Cargo.toml" for crate in crates):
        edit_file(files, manifest, "\nversion.workspace = true", f'\nversion = "{version}+mutants"')
        edit_file(files, manifest, "[lints]\nworkspace = true", '[lints.rust]\nwarnings = "allow"')
    return files


def declared_rules(files: str) -> set[str]:
    """Returns the variants of the enums in some of the simulator's files."""
    return {
        rule
        for file in (ROOT / SIMULATOR).glob(files)
        for rule in re.findall(r"(?m)^    ([A-Z]\w+),$", file.read_text())
    }


def list_problems(mutants: list[Mutant]) -> Iterator[str]:
    for mutant in mutants:
        try:
            mutant.locate((ROOT / mutant.file).read_text())
        except (StaleMutantError, FileNotFoundError) as error:
            yield f"{error}; update {LIST}"
    listed, rules = {mutant.rule for mutant in mutants}, declared_rules("*/rule.rs")
    for rule in sorted(rules - listed):
        yield f"the simulator's rule {rule} has no mutant; add one to {LIST}"
    # Bugs in the modelled part of the node need no mutant.
    for rule in sorted(listed - rules - declared_rules("bug.rs")):
        yield f"the simulator has no rule {rule}; add it there, or remove it from {LIST}"


def switches_in_trusted_source() -> Iterator[str]:
    for crate in TRUSTED:
        files = sorted((ROOT / crate / "src").rglob("*.rs"))
        if not files:
            yield f"{crate} has no source; update TRUSTED in {Path(__file__).name}"
        for file in files:
            code = without_comments(file.read_text())
            for found in TEST_SWITCH.finditer(code):
                line = code.count("\n", 0, found.start()) + 1
                yield f"{file.relative_to(ROOT)}:{line}: test-only switch in trusted source; make it a mutant in {LIST}"


def woven_files(mutants: list[Mutant]) -> dict[str, str]:
    """Returns the files in which the woven copy differs from the workspace."""
    files = weave_crates([STATE, NODE], mutants, SWITCH)
    edit = partial(edit_file, files)

    # Connect the simulator to the switch.
    files[f"{STATE}/src/switch.rs"] = (ROOT / "evidence/mutants/mutants_node_switch.rs").read_text()
    files[f"{STATE}/src/lib.rs"] = (
        ROOT / STATE / "src/lib.rs"
    ).read_text() + "extern crate self as quorate_node_state;\npub mod switch;\n"
    select = f"{SWITCH}::select(mutant.map(Mutant::name), super::treasury::permissive_policy);"
    edit(f"{SIMULATOR}/mutant.rs", "ACTIVE.replace(mutant)", f"{select} ACTIVE.replace(mutant)")
    edit(f"{SIMULATOR}/mutant.rs", "IS_WOVEN: bool = false", "IS_WOVEN: bool = true")
    for file in simulator_files():
        if WOVEN_TEST in file.read_text():
            edit(str(file.relative_to(ROOT)), WOVEN_TEST, "#[test]")

    # Dependencies have the main build's features only with --workspace, where only a name selects one crate's tests.
    # So the node's source becomes a named test target, beside an empty library.
    edit(
        f"{NODE}/Cargo.toml", "[lib]\n", '[[test]]\nname = "mutants"\npath = "src/lib.rs"\n\n[lib]\npath = "empty.rs"\n'
    )
    files[f"{NODE}/empty.rs"] = ""
    return files


def simulator_files() -> list[Path]:
    return sorted((ROOT / SIMULATOR).rglob("*.rs"))


def test_filters() -> Iterator[str]:
    """Yields the tests that break a rule, and the modules with scripted scenarios."""
    for file in simulator_files():
        source = file.read_text()
        module = "::".join(file.relative_to(ROOT / NODE).with_suffix("").parts).removesuffix("::simulator")
        yield from (f"{module}::{test}" for test in re.findall(re.escape(WOVEN_TEST) + r"\s*fn (\w+)", source))
        if SCENARIO.search(source):
            yield f"{module}::"


def write_copy(copy: Path, crates: list[str], files: dict[str, str]) -> None:
    """Writes the woven workspace. The other crates are links, so cargo reuses their artifacts from the main build."""
    previous = {
        file: (file.read_bytes(), file.stat().st_mtime_ns)
        for crate in crates
        for file in (copy / crate).rglob("*")
        if file.is_file()
    }
    shutil.rmtree(copy, ignore_errors=True)
    for crate in crates:
        shutil.copytree(ROOT / crate, copy / crate, copy_function=shutil.copy)
    shutil.copy(ROOT / "Cargo.lock", copy)
    for name, text in files.items():
        (copy / name).write_text(text)
    # An unchanged file keeps its time, so that cargo does not compile it again.
    for file, (content, time) in previous.items():
        if file.is_file() and file.read_bytes() == content:
            os.utime(file, ns=(time, time))
    for original in ROOT.iterdir():
        link = copy / original.relative_to(ROOT)
        if not link.exists() and original.name not in (".git", "target"):
            link.symlink_to(original)


def run(files: dict[str, str]) -> None:
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    copy = target / "node-mutants"
    write_copy(copy, [NODE], files)
    command = [
        "cargo",
        "test",
        f"--manifest-path={copy}/Cargo.toml",
        f"--target-dir={target}",
        "--workspace",
        "--test=mutants",
    ]
    detected: set[str] = set()
    # In the repository, cargo reads the same configuration as for the main build.
    with subprocess.Popen([*command, "--", *test_filters()], cwd=ROOT, stderr=subprocess.PIPE, text=True) as cargo:
        for line in cargo.stderr or ():
            sys.stderr.write(line)
            detected.update(re.findall(r"simulator: (\w+) is found by", line))
    if cargo.returncode != 0:
        sys.exit(f"the woven copy failed to build or to pass its tests; its source is in {copy}")
    if untested := (declared_rules("*/rule.rs") | declared_rules("bug.rs")) - {"None"} - detected:
        sys.exit(f"no test breaks {', '.join(sorted(untested))}; record a detecting seed or add a scenario")
    print(f"the simulator detects all {len(detected)} broken rules")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["check", "run"])
    action = parser.parse_args().action
    mutants = read_mutants(LIST)
    if problems := [*list_problems(mutants), *switches_in_trusted_source()]:
        sys.exit("\n".join(problems))
    files = woven_files(mutants)
    print(f"all {len(mutants)} mutants apply, and trusted source has no test-only switch", flush=True)
    if action == "run":
        run(files)


if __name__ == "__main__":
    main()
