"""Tests all mutants from cargo-mutants with a single build; see docs/internals/mutants.md.

They are compiled into a copy of the workspace behind a switch. Each test runs once unmutated, to record which mutants it reaches; each mutant then
runs against the tests that reach it, the likeliest first, until one fails. All times are processor time.
"""

import argparse
import hashlib
import json
import math
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from pathlib import Path

from mutants_weave import UNSWITCHED, UNVIABLE, Mutant, culprit, weave

ROOT = Path(__file__).resolve().parents[2]
CRATES = {"mpc-core": "mpc-core", "policy": "policy"}
CAUGHT, ENDLESS, SURVIVED = "caught", "endless", "survived"
# They read the source, which the switches have changed.
SKIPPED = "gates::"
MEMORY = 4 << 30
REPEATABLE = {
    "QUORATE_FULL_TESTS": "1",
    "PROPTEST_RNG_SEED": "1",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
    "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
    "RUST_BACKTRACE": "0",
}


@dataclass
class Findings:
    """Saved state for `--resume`. Mutants are identified by key, tests by binary and name."""

    only: str = ""
    stay_const: list[str] = field(default_factory=list)
    verdicts: dict[str, str] = field(default_factory=dict)
    killers: dict[str, str] = field(default_factory=dict)
    passed: dict[str, list[str]] = field(default_factory=dict)
    seconds: dict[str, float] = field(default_factory=dict)
    events: dict[str, dict[str, str]] = field(default_factory=dict)


def write_changed(folder: Path, files: dict[str, bytes]) -> None:
    for name, content in files.items():
        path = folder / name
        if not path.exists() or path.read_bytes() != content:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)


def offset(lines: list[str], line: int, column: int) -> int:
    return len(("".join(lines[: line - 1]) + lines[line - 1][: column - 1]).encode())


def list_mutants(crate: str, files: dict[str, bytes], only: str) -> list[Mutant]:
    with tempfile.TemporaryDirectory() as folder:
        # cargo-mutants skips methods called `new`, but ours validate their arguments.
        write_changed(Path(folder), {name: re.sub(rb"fn new\b", b"fn NEW", content) for name, content in files.items()})
        said = subprocess.check_output(["cargo", "mutants", "--list", "--json"], cwd=Path(folder, crate))
    listed = json.loads(said.replace(b"::NEW", b"::new"))
    mutants: list[Mutant] = []
    for entry in listed:
        if not re.search(only, entry["name"]):
            continue
        file, span, replacement = entry["file"], entry["span"], entry["replacement"]
        lines = files[file].decode().splitlines(keepends=True)
        start, end = offset(lines, **span["start"]), offset(lines, **span["end"])
        around = entry["function"] or {"function_name": "", "span": span}
        first, last, function = around["span"]["start"]["line"], around["span"]["end"]["line"], around["function_name"]
        identity = (file, function, lines[first - 1 : last], span["start"]["line"] - first, span["start"]["column"], replacement)
        key = hashlib.sha256(repr(identity).encode()).hexdigest()[:12]
        mutants.append(Mutant(len(mutants), key, entry["name"], file, function, entry["genre"], start, end, replacement))
    return mutants


class Trial:
    """The mutants of one crate and its tests."""

    def __init__(self, crate: str, copy: Path, found: Findings, tests: str) -> None:
        self.crate, self.copy, self.found, self.tests = crate, copy, found, tests
        names = subprocess.check_output(["git", "ls-files", "-co", "--exclude-standard"], cwd=ROOT, text=True).splitlines()
        self.files = {name: (ROOT / name).read_bytes() for name in names if (ROOT / name).is_file()}
        self.mutants = list_mutants(crate, self.files, found.only)
        self.programs: dict[str, str] = {}
        self.traced: set[str] = set()

    def write_copy(self) -> None:
        files = dict(self.files)
        for name in {mutant.file for mutant in self.mutants}:
            viable = [m for m in self.mutants if m.file == name and self.found.verdicts.get(m.key) != UNVIABLE]
            files[name], left_out = weave(files[name], viable, self.found.stay_const)
            self.found.verdicts.update(left_out)
        files[f"{self.crate}/src/switch.rs"] = files["evidence/mutants/mutants_switch.rs"]
        files[f"{self.crate}/src/lib.rs"] += b"mod switch;\n"
        files["Cargo.toml"] = re.sub(rb'= "(deny|warn)"', b'= "allow"', files["Cargo.toml"])
        write_changed(self.copy, files)

    def build(self) -> None:
        """Compiles, and drops the mutants that fail to compile, until the build succeeds."""
        while True:
            self.write_copy()
            command = ["cargo", "test", "--tests", "--no-run", "--message-format=json"]
            if self.crate == "mpc-core":
                command += ["--package=quorate-core", "--package=quorate-core-tests"]
            built = subprocess.run(command, cwd=self.copy / self.crate, stdout=subprocess.PIPE, check=False)
            said = [json.loads(line) for line in built.stdout.splitlines()]
            if built.returncode == 0:
                break
            errors = [line["message"] for line in said if line.get("message", {}).get("level") == "error"]
            before = len(self.found.verdicts), len(self.found.stay_const)
            for error in errors:
                called = re.match(r"cannot call non-const .*?`(?:.*::)?(\w+)(?:::<.*>)?`", error["message"])
                if called and called[1] not in self.found.stay_const:
                    self.found.stay_const.append(called[1])
                for span in error["spans"]:
                    while span["expansion"] and not span["file_name"].startswith(self.crate):
                        span = span["expansion"]["span"] | {"is_primary": span["is_primary"]}
                    if (
                        span["is_primary"]
                        and (number := culprit((self.copy / span["file_name"]).read_bytes(), span["byte_start"])) is not None
                    ):
                        self.found.verdicts[self.mutants[number].key] = UNVIABLE
            if before == (len(self.found.verdicts), len(self.found.stay_const)):
                sys.exit("".join(error["rendered"] for error in errors))
        for line in said:
            if line.get("executable") and line["profile"]["test"]:
                names = re.findall(r"(?m)^(.*): test$", subprocess.check_output([line["executable"], "--list"], text=True))
                names = [name for name in names if re.search(self.tests, name) and not name.startswith(SKIPPED)]
                self.programs |= {f"{line['target']['name']} {name}": line["executable"] for name in names}

    def run(self, test: str, limit: float, **variables: str) -> tuple[int, float]:
        """The exit code of a test, and its time."""
        command = ["prlimit", f"--cpu={math.ceil(limit)}:", f"--as={MEMORY}", "--core=0", self.programs[test]]
        command += ["--include-ignored", "--exact", test.split()[1]]
        quiet = subprocess.DEVNULL
        with subprocess.Popen(
            command, cwd=self.copy / self.crate, env=os.environ | REPEATABLE | variables, stdout=quiet, stderr=quiet
        ) as child:
            _, status, usage = os.wait4(child.pid, 0)
        return os.waitstatus_to_exitcode(status), usage.ru_utime + usage.ru_stime

    def trace(self, test: str) -> None:
        with tempfile.NamedTemporaryFile("r") as log:
            code, seconds = self.run(test, 600, MUTANT_TRACE=log.name)
            if code != 0:
                sys.exit(f"{test} fails without a mutant")
            events: dict[str, str] = {}
            for number, event in map(str.split, log):
                key = self.mutants[int(number)].key
                events[key] = events.get(key, "") + event
        self.found.seconds[test], self.found.events[test] = seconds, events
        self.traced.add(test)

    def candidates(self, mutant: Mutant) -> list[str]:
        """The tests that reach a mutant and have not run against it, ordered by cost over estimated chance of catching it."""
        found = self.found
        tests = [test for test in self.programs if mutant.key in found.events[test]]
        chance = {test: 1 / len(tests) for test in tests}
        for near in self.mutants:
            if (near.file, near.function) == (mutant.file, mutant.function) and found.killers.get(near.key) in chance:
                chance[found.killers[near.key]] += 0.2
        for outcome in "01":
            witnesses = [test for test in tests if outcome in found.events[test][mutant.key]]
            for test in witnesses:
                chance[test] += len(tests) / len(witnesses) ** 2
        return sorted(set(tests) - set(found.passed.get(mutant.key, [])), key=lambda test: found.seconds[test] / chance[test])

    def judge(self, mutant: Mutant, budget: float) -> None:
        found = self.found
        for test in self.candidates(mutant):
            if found.seconds[test] > budget:
                continue
            code, seconds = self.run(test, 2 + 4 * found.seconds[test], MUTANT=str(mutant.number))
            if code != 0:
                # A failure counts only if this very build passes without the mutant.
                if test not in self.traced:
                    self.trace(test)
                found.verdicts[mutant.key] = ENDLESS if code == -signal.SIGXCPU else CAUGHT
                found.killers[mutant.key] = test
                return
            found.passed.setdefault(mutant.key, []).append(test)
            budget -= seconds

    def report(self, mutants: list[Mutant]) -> None:
        modules: dict[str, Counter[str]] = defaultdict(Counter)
        for mutant in mutants:
            verdict = self.found.verdicts.get(mutant.key, SURVIVED)
            modules[Path(mutant.file).relative_to(self.crate).with_suffix("").parts[1]][verdict] += 1
            if verdict == SURVIVED:
                print(
                    f"{verdict}: {mutant.name} ({len(self.found.passed.get(mutant.key, []))} tests passed, {len(self.candidates(mutant))} untried)"
                )
            elif verdict in (ENDLESS, UNSWITCHED):
                print(f"{verdict}: {mutant.name}")
        columns = (UNVIABLE, UNSWITCHED, CAUGHT, ENDLESS, SURVIVED)
        print("module", "mutants", *columns, sep=" | ")
        for module, counts in sorted(modules.items()):
            print(module, counts.total(), *(counts[column] for column in columns), sep=" | ")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("crate", choices=CRATES)
    parser.add_argument("--only", default="", metavar="REGEX", help="mutants whose file or name matches")
    parser.add_argument("--tests", default="", metavar="REGEX", help="tests whose name matches")
    parser.add_argument("--budget", type=float, default=math.inf, metavar="SECONDS", help="test time per mutant")
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    parser.add_argument("--resume", action="store_true", help="keep earlier findings; only tests may have been added since")
    parser.add_argument("--scratch", type=Path, default=ROOT / "target/mutants")
    options = parser.parse_args()
    options.scratch.mkdir(parents=True, exist_ok=True)
    kept = options.scratch / f"{options.crate}.json"
    found = Findings(**json.loads(kept.read_text())) if options.resume else Findings()
    if found.only != options.only:
        # Traces cover only the mutants that were compiled in.
        found.only, found.events = options.only, {}
    trial = Trial(CRATES[options.crate], options.scratch / options.crate, found, options.tests)
    try:
        trial.build()
        with ThreadPoolExecutor(options.jobs) as pool:
            list(pool.map(trial.trace, [test for test in trial.programs if test not in found.events]))
            # Whole functions last: a test that caught a change inside one is likely to catch the removal of its body too.
            undecided = sorted((m for m in trial.mutants if m.key not in found.verdicts), key=lambda m: m.genre == "FnValue")
            list(pool.map(lambda mutant: trial.judge(mutant, options.budget), undecided))
    finally:
        kept.write_text(json.dumps(asdict(found)))
    trial.report(trial.mutants)


if __name__ == "__main__":
    main()
