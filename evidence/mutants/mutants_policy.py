"""Checks that a test detects every planted fault of the policy crate; see docs/internals/policy-model.md.

`check` needs no build: every mutant of mutants_policy.toml must apply.
`run` also weaves all mutants into one copy of the crate, builds it, and runs the tests with each mutant in turn.
It needs the model's driver in QUORATE_MODEL. Honours CARGO_HOME and CARGO_TARGET_DIR.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

from mutants_node import ROOT, Mutant, StaleMutantError, edit_file, read_mutants, weave_crates, write_copy

LIST, CRATE = "evidence/mutants/mutants_policy.toml", "policy"
# The mutants whose feature the model does not have are left to the tightening property.
UNMODELLED = "Unmodelled"
SCHEMA_4 = "Schema4"
VAULT = "Vault"
TIME_LOCK = "TimeLock"
# No case is generated for governance, so its mutants are left to the example tests in one module.
GOVERNANCE = "Governance"
EXAMPLES = "safe_schema"
# Seeds that are tried first, because a search from zero takes long to reach them. A stale one costs only time.
LATE_SEEDS = {
    "DenyRulesMissSameKey": "11..12",
    "DenyRulesSkipOuterCalls": "41..42",
    "IgnoresNestedCalls": "14..15",
    "IgnoresWrappedCoins": "46..47",
    "TakesFirstRequirement": "54..55",
    "UnmodelledFieldsMayWiden": "26..27",
    "UnmodelledGateMayBeRemoved": "8..9",
}
SWITCH = """
mod switch {
    pub fn on(rule: &str) -> bool {
        static BROKEN_RULE: std::sync::OnceLock<String> = std::sync::OnceLock::new();
        BROKEN_RULE.get_or_init(|| std::env::var("QUORATE_MUTANT").unwrap_or_default()) == rule
    }
}
"""
# Any other failure, such as a crash or a rare outcome, is not a detection.
DETECTION = re.compile(r"(\w+ differ|a tightening allows more) on (\w+); repeat with QUORATE_MODEL_SEEDS=(\S+)")
FAILED_TEST = re.compile(r"^test (\S+) \.\.\. FAILED$", re.MULTILINE)


@dataclass(frozen=True)
class Detection:
    """A case that shows a mutant. An example test has no family or seeds."""

    failure: str
    family: str | None = None
    seeds: str | None = None

    def __str__(self) -> str:
        return f"{self.failure} on {self.family}, seeds {self.seeds}" if self.seeds else self.failure


def woven_files(mutants: list[Mutant]) -> dict[str, str]:
    files = weave_crates([CRATE], mutants, "crate::switch")
    files[f"{CRATE}/src/lib.rs"] = (ROOT / CRATE / "src/lib.rs").read_text() + SWITCH
    # With --workspace, only a name selects one crate's tests.
    edit_file(files, f"{CRATE}/Cargo.toml", 'name = "it"', 'name = "mutants"')
    # The compiler generates no code for the other tests once they are unused functions.
    for file in (ROOT / CRATE / "tests").rglob("*.rs"):
        if file.parent.name not in ("model", EXAMPLES):
            files[str(file.relative_to(ROOT))] = file.read_text().replace("#[test]", "")
    return files


def build(files: dict[str, str], *, workspace: bool) -> str:
    """Returns the path of the woven test binary."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    copy = target / "policy-mutants"
    write_copy(copy, [CRATE], files)
    command = ["cargo", "test", f"--manifest-path={copy}/Cargo.toml", f"--target-dir={target}", "--test=mutants"]
    command += ["--workspace"] if workspace else ["--package=quorate-policy"]
    command += ["--no-run", "--message-format=json-render-diagnostics"]
    cargo = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if cargo.returncode != 0:
        sys.exit(f"the woven copy failed to build; its source is in {copy}")
    artifacts = (json.loads(line) for line in cargo.stdout.splitlines())
    return next(str(it["executable"]) for it in artifacts if it.get("target", {}).get("name") == "mutants")


def test_for(mutant: Mutant) -> str:
    if mutant.rule.startswith(UNMODELLED):
        return "tightening::"
    if mutant.rule.startswith(SCHEMA_4):
        compared = "verdicts" if "/evaluate/" in mutant.file else "classifications"
        return f"comparison::schema_4_{compared}_agree"
    if mutant.rule.startswith(VAULT):
        compared = "classifications" if "/classify" in mutant.file else "verdicts"
        return f"comparison::vault_{compared}_agree"
    if mutant.rule.startswith(TIME_LOCK):
        compared = "classifications" if "/classify" in mutant.file or mutant.function == "is_within" else "verdicts"
        return f"comparison::time_lock_{compared}_agree"
    return "comparison::classifications_agree" if "/classify" in mutant.file else "comparison::verdicts_agree"


def detect_by_example(binary: str, mutant: Mutant) -> Detection | None:
    def run(rule: str) -> str:
        command = [binary, f"decisions::{EXAMPLES}::"]
        variables = os.environ | {"QUORATE_MUTANT": rule}
        return subprocess.run(command, env=variables, capture_output=True, text=True, check=False).stdout

    found = FAILED_TEST.search(run(mutant.rule))
    if not found:
        return None
    if FAILED_TEST.search(output := run("")):
        sys.exit(f"{output}\na test also fails without a mutant; fix that first")
    return Detection(f"{found[1]} fails")


def detect(binary: str, mutant: Mutant) -> Detection | None:
    if mutant.rule.startswith(GOVERNANCE):
        return detect_by_example(binary, mutant)

    def run(**variables: str) -> str:
        command = [binary, "--ignored", f"decisions::model::{test_for(mutant)}"]
        return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False).stdout

    seeds = LATE_SEEDS.get(mutant.rule)
    found = DETECTION.search(run(QUORATE_MUTANT=mutant.rule, QUORATE_MODEL_SEEDS=seeds)) if seeds else None
    found = found or DETECTION.search(run(QUORATE_MUTANT=mutant.rule))
    if not found:
        return None
    if DETECTION.search(output := run(QUORATE_MUTANT="", QUORATE_MODEL_SEEDS=found[3])):
        sys.exit(f"{output}\nthis case also fails without a mutant; fix that first")
    return Detection(*found.groups())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("action", choices=["check", "run"])
    parser.add_argument("--json", action="store_true", help="print one JSON object for each mutant that is run")
    parser.add_argument("--workspace", action="store_true", help="reuse the dependencies of `cargo test --workspace`")
    arguments = parser.parse_args()
    mutants = read_mutants(LIST)
    try:
        files = woven_files(mutants)
    except (StaleMutantError, FileNotFoundError) as error:
        sys.exit(f"{error}; update {LIST}")
    print(f"all {len(mutants)} mutants apply", file=sys.stderr)
    if arguments.action == "check":
        return
    if not Path(os.environ.get("QUORATE_MODEL", "")).is_file():
        sys.exit("the model's driver was not found; build evidence/model and set QUORATE_MODEL")
    binary = build(files, workspace=arguments.workspace)
    missed = []
    for mutant in mutants:
        rule, found = mutant.rule, detect(binary, mutant)
        text = str(found) if found else "not detected"
        record = {"mutant": rule, "detection": asdict(found) if found else None}
        print(json.dumps(record) if arguments.json else f"{rule}: {text}", flush=True)
        if not found:
            missed.append(rule)
    if missed:
        sys.exit(f"no case detects {', '.join(missed)}; extend the generator or the examples")


if __name__ == "__main__":
    main()
