#!/usr/bin/env python3
"""Runs the fuzz targets and reports their line coverage; see fuzz/README.md.

Exit codes: 0 success, 1 a target failed, 2 bad usage or setup, 130 interrupted.
"""

import argparse
import fcntl
import hashlib
import json
import math
import os
import re
import resource
import signal
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

FUZZ = Path(__file__).resolve().parent
ROOT = FUZZ.parent
BUILD = FUZZ / "target" / "campaign"
# Minimised inputs are named by their SHA-1, as libFuzzer names them. Every other corpus file is a seed.
GENERATED = re.compile(r"[0-9a-f]{40}")
MAX_GENERATED_BYTES = 32 << 10
# Test support that the `testing` and `fuzzing` features compile into the product's crates.
TEST_SUPPORT = re.compile(r"/(fuzzing|rigged|testing)(\.rs$|/)")
CORE = "mpc-core/src/"
LAST_ROUND = "fuzz/src/last_round.rs"
# The CPU time by which a target may exceed its budget. It runs its whole corpus before it can stop.
GRACE_SECONDS = 1800
INTERRUPTED = threading.Event()

# For each source file, how often each executable line has run.
Coverage = dict[str, dict[int, int]]


class SetupError(Exception):
    """A problem with the arguments, the corpus or the tools."""


@dataclass(frozen=True)
class Target:
    """A fuzz target and its settings from targets.toml."""

    name: str
    sources: list[Path]
    max_len: int
    keep: int
    inputs: list[Path]

    @property
    def corpus(self) -> Path:
        return FUZZ / "corpus" / self.name

    @property
    def work(self) -> Path:
        """The folder with the inputs, log and result of its campaigns."""
        return BUILD / "runs" / self.name


@dataclass
class Result:
    """The totals of one binary of a target. A count is None if it was not measured."""

    target: str
    ok: bool = True
    runs: int = 0
    cpu_seconds: float = 0
    lines_covered: int | None = None
    lines: int | None = None
    last_round_runs: int | None = None
    binary_sha256: str | None = None


def files_in(folder: Path) -> list[Path]:
    return sorted(path for path in folder.glob("*") if path.is_file())


def expand(pattern: str) -> list[Path]:
    """The source files that match a glob pattern with at most one `{a,b}` group."""
    if group := re.fullmatch(r"(.*)\{(.*)\}(.*)", pattern):
        return [path for name in group[2].split(",") for path in expand(group[1] + name + group[3])]
    found = [path for path in ROOT.glob(pattern) if path.is_file() and not TEST_SUPPORT.search(source_name(path))]
    if not found:
        raise SetupError(f"no file matches {pattern}; correct fuzz/targets.toml")
    return found


def source_name(path: Path) -> str:
    return os.path.relpath(path, ROOT)


def load_targets(chosen: Sequence[str]) -> list[Target]:
    """The chosen targets in the given order, or all. Fails if any target has no settings or no seed."""
    settings = tomllib.loads((FUZZ / "targets.toml").read_text())
    targets: dict[str, Target] = {}
    for name in sorted(path.stem for path in FUZZ.glob("fuzz_targets/*.rs")):
        if name not in settings:
            raise SetupError(f"target {name} has no settings; add it to fuzz/targets.toml")
        sizes = {path.name: path.stat().st_size for path in files_in(FUZZ / "corpus" / name)}
        seeds = [size for file, size in sizes.items() if size and not GENERATED.fullmatch(file)]
        if not seeds:
            raise SetupError(f"target {name} has no seeds; add valid inputs to fuzz/corpus/{name} and commit them")
        own = settings[name]
        max_len = own.get("max_len", max(4096, 2 * max(seeds)))
        if max_len < max(sizes.values()):
            raise SetupError(f"a file in fuzz/corpus/{name} would be truncated; raise max_len in fuzz/targets.toml")
        sources = sorted({path for pattern in own["sources"] for path in expand(pattern)})
        inputs = [ROOT / folder for folder in own.get("inputs", [])]
        targets[name] = Target(name, sources, max_len, own.get("keep", 40), inputs)
    if unknown := [name for name in chosen if name not in targets]:
        raise SetupError(f"unknown target {unknown[0]}; choose from {', '.join(targets)}")
    return [targets[name] for name in dict.fromkeys(chosen or targets)]


def build(targets: Iterable[Target]) -> None:
    env = {"RUSTC_WRAPPER": str(ROOT / "fuzz/instrument.sh"), "QUORATE_FUZZ_COVERAGE": "1", "CARGO_INCREMENTAL": "0"}
    command = ["cargo", "build", "--locked", "--package=quorate-fuzz", f"--target-dir={BUILD}"]
    names = {target.name for target in targets}
    programs = [
        program for program in tomllib.loads((FUZZ / "Cargo.toml").read_text())["bin"] if program["name"] in names
    ]

    # A target always gets the same features, because its totals belong to one binary.
    for feature in "core", "service":
        if chosen := [f"--bin={program['name']}" for program in programs if feature in program["required-features"]]:
            subprocess.run([*command, f"--features={feature}", *chosen], cwd=ROOT, env=os.environ | env, check=True)


def find_llvm(given: Path | None) -> Path:
    """The folder with the llvm-cov and llvm-profdata that can read this compiler's profiles."""
    libraries = subprocess.check_output(["rustc", "--print", "target-libdir"], text=True).strip()
    folder = given or Path(libraries).parent / "bin"
    if not all((folder / tool).is_file() for tool in ("llvm-cov", "llvm-profdata")):
        raise SetupError(
            f"llvm-cov or llvm-profdata not found in {folder}; run `rustup component add llvm-tools`, "
            "or pass --llvm-bin with the tools of the LLVM version that `rustc -vV` prints"
        )
    return folder


def dictionary(target: Target) -> str:
    """The words in the target's sources. Without a sanitizer libFuzzer cannot see into string comparisons."""
    code = "".join(path.read_text().split("#[cfg(test)]\nmod tests {")[0] for path in target.sources)
    words = set(re.findall(r'"([\w./:@-]{2,40})"', code, re.ASCII))
    return "".join(f'"{word}"\n' for word in sorted(words))


def cpu_seconds(pid: int) -> float:
    """The user and system time of a child that has not been reaped."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def wait(process: subprocess.Popen[bytes], budget: float, stop_file: Path) -> float:
    """Waits for a target, stops it after `budget` CPU seconds or an interrupt, and returns its CPU seconds."""
    while not os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
        # After a signal libFuzzer exits without writing the coverage profile.
        if INTERRUPTED.is_set() or cpu_seconds(process.pid) >= budget:
            stop_file.write_text("stop")
        time.sleep(0.1)
    used = cpu_seconds(process.pid)
    process.wait()
    return used


def libfuzzer(
    target: Target, binary: Path, work: Path, arguments: Sequence[str | Path], budget: float | None = None
) -> tuple[Result, str]:
    """Runs a target with its log and profile in `work`. Returns the result and the log."""
    (work / "stop").unlink(missing_ok=True)
    artifacts = FUZZ / "artifacts" / target.name
    artifacts.mkdir(parents=True, exist_ok=True)
    flags = [
        f"-artifact_prefix={artifacts}/",
        f"-max_len={target.max_len}",
        # By default inputs start at four bytes and grow with the number of runs, which slow targets never reach.
        "-len_control=0",
        "-print_final_stats=1",
        "-report_slow_units=300",
        "-rss_limit_mb=4096",
        f"-stop_file={work / 'stop'}",
        "-timeout=300",
    ]
    env = os.environ | {"LLVM_PROFILE_FILE": str(work / "profile.profraw")}
    with (work / "log").open("w") as out:
        # Ctrl-C must not reach a target with a budget. The limit ends it if this program is killed.
        group = 0 if budget else None
        process = subprocess.Popen([binary, *flags, *arguments], stdout=out, stderr=out, env=env, process_group=group)
        if budget:
            limit = math.ceil(budget) + GRACE_SECONDS
            resource.prlimit(process.pid, resource.RLIMIT_CPU, (limit, limit))
        seconds = wait(process, budget or math.inf, work / "stop")
    log = (work / "log").read_text(errors="replace")
    if process.returncode != 0:
        print(f"{target.name} failed:", *log.splitlines()[-60:], sep="\n", file=sys.stderr)
    runs = re.search(r"number_of_executed_units: *(\d+)", log)
    return Result(target.name, process.returncode == 0, int(runs[1]) if runs else 0, seconds), log


def smoke(target: Target, binaries: Path, seconds: int) -> Result:
    with tempfile.TemporaryDirectory() as folder:
        work = Path(folder)
        (work / "inputs").mkdir()
        # libFuzzer runs the whole corpus before it looks at the time.
        arguments: list[str | Path] = [f"-max_total_time={seconds}", work / "inputs", target.corpus]
        result, log = libfuzzer(target, binaries / target.name, work, arguments)
    loaded = re.search(r"^#(\d+)\s+INITED", log, re.MULTILINE)
    expected = sum(1 for path in files_in(target.corpus) if path.stat().st_size)
    if result.ok and (not loaded or int(loaded[1]) < expected):
        print(f"{target.name} did not run all {expected} corpus files:", log, sep="\n", file=sys.stderr)
        result.ok = False
    return result


def fuzz(target: Target, llvm: Path, seconds: int) -> None:
    """Continues a target until its current binary has failed or has run for `seconds` CPU seconds in total."""
    if INTERRUPTED.is_set():
        return
    work = target.work
    (work / "inputs").mkdir(parents=True, exist_ok=True)
    with (work / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=work) as folder:
        fcntl.flock(lock, fcntl.LOCK_EX)
        # The profile can be read only with the binary that wrote it, and a build may replace that meanwhile.
        binary = Path(folder) / target.name
        binary.hardlink_to(BUILD / "debug" / target.name)
        total, digest = stored_result(target), hashlib.sha256(binary.read_bytes()).hexdigest()
        if total.binary_sha256 != digest:
            total = Result(target.name, binary_sha256=digest)
            for stale in ("result.json", "coverage.lcov", "profile.profdata"):
                (work / stale).unlink(missing_ok=True)
        if total.ok and total.cpu_seconds < seconds:
            add_run(target, binary, llvm, total, seconds - total.cpu_seconds)
            replace_file(work / "result.json", json.dumps(asdict(total)))
            print(f"{target.name}: {total.runs:,} runs, {'ok' if total.ok else 'FAILED'}", file=sys.stderr)


def add_run(target: Target, binary: Path, llvm: Path, total: Result, budget: float) -> None:
    work = target.work
    arguments: list[str | Path] = [work / "inputs", target.corpus, *target.inputs]
    if words := dictionary(target):
        (work / "dictionary").write_text(words)
        arguments.append(f"-dict={work / 'dictionary'}")
    result, _ = libfuzzer(target, binary, work, arguments, budget)
    total.ok = result.ok
    total.runs += result.runs
    total.cpu_seconds = round(total.cpu_seconds + result.cpu_seconds, 2)
    if not result.ok:
        return
    export_coverage(target, binary, llvm)
    coverage, files = read_coverage([target]), [source_name(path) for path in target.sources]
    total.lines_covered, total.lines = count_lines(coverage, files)
    total.last_round_runs = max(coverage.get(LAST_ROUND, {}).values(), default=0) or None
    if unreached := [file for file in files if file in coverage and not any(coverage[file].values())]:
        print(f"{target.name} ran no line of {', '.join(unreached)}; add a seed", file=sys.stderr)


def replace_file(path: Path, text: str) -> None:
    """Writes a file atomically, because `report` may read it at any time."""
    path.with_suffix(".new").write_text(text)
    path.with_suffix(".new").replace(path)


def export_coverage(target: Target, binary: Path, llvm: Path) -> None:
    """Adds the last run to the target's profile, and exports the sum."""
    raw, profile = target.work / "profile.profraw", target.work / "profile.profdata"
    tool = partial(subprocess.check_output, text=True, process_group=0)
    tool([llvm / "llvm-profdata", "merge", "-sparse", *filter(Path.exists, [raw, profile]), "-o", profile])
    raw.unlink()
    flags = ["-format=lcov", "-skip-functions", "-skip-branches", f"-instr-profile={profile}"]
    # A file that is both linked and included with `#[path]` has two names, and llvm-cov's filter keeps only one.
    records = tool([llvm / "llvm-cov", "export", *flags, binary]).split("SF:")[1:]
    wanted = (CORE, LAST_ROUND, *map(source_name, target.sources))
    kept = (record for record in records if source_name(Path(record.partition("\n")[0])).startswith(wanted))
    replace_file(target.work / "coverage.lcov", "".join(f"SF:{record}" for record in kept))


def read_coverage(targets: Iterable[Target]) -> Coverage:
    """The sum of the coverage that these targets have recorded."""
    coverage: Coverage = {}
    for target in targets:
        lines: dict[int, int] = {}
        for record in (target.work / "coverage.lcov").read_text().splitlines():
            if record.startswith("SF:"):
                lines = coverage.setdefault(source_name(Path(record[3:])), {})
            elif record.startswith("DA:"):
                number, count = map(int, record[3:].split(",")[:2])
                lines[number] = lines.get(number, 0) + count
    return coverage


def count_lines(coverage: Coverage, files: Iterable[str]) -> tuple[int, int]:
    """The covered and the executable lines of these files."""
    lines = [count > 0 for file in files for count in coverage.get(file, {}).values()]
    return sum(lines), len(lines)


def edges_by_input(target: Target) -> dict[Path, set[int]] | None:
    """The edges that each corpus file and each input of earlier campaigns reaches, or None if one fails."""
    with tempfile.TemporaryDirectory() as folder:
        work = Path(folder)
        (work / "merged").mkdir()
        # Only the control file of a set cover merge lists all edges of every input.
        flags = ["-set_cover_merge=1", "-use_counters=0", f"-merge_control_file={work / 'control'}"]
        folders = [work / "merged", target.corpus, *filter(Path.is_dir, [target.work / "inputs"])]
        result, _ = libfuzzer(target, BUILD / "debug" / target.name, work, [*flags, *folders])
        if not result.ok:
            return None
        count, _, *records = (work / "control").read_text().splitlines()
    paths = [Path(name) for name in records[: int(count)]]
    features = (record.split()[1:] for record in records[int(count) :] if record.startswith("FT "))
    edges = {paths[int(number)]: set(map(int, reached)) for number, *reached in features}
    if failed := [path for path in paths if path not in edges]:
        print(f"{target.name} failed on {failed[0]}; run the target on that file", file=sys.stderr)
        return None
    return edges


def choose(edges: dict[Path, set[int]], known: set[int], keep: int) -> list[Path]:
    """Greedily picks the inputs that add the most edges for their size, within the limits on number and bytes."""
    sizes = {path: path.stat().st_size for path in edges}
    chosen: list[Path] = []
    room = MAX_GENERATED_BYTES
    while len(chosen) < keep:
        edges = {path: new for path in edges if sizes[path] <= room and (new := edges[path] - known)}
        if not edges:
            break
        # The constant stands for the cost of one more file.
        best = max((len(new) / (sizes[path] + 512), path) for path, new in edges.items())[1]
        chosen.append(best)
        known, room = edges[best], room - sizes[best]
    return chosen


def minimise(target: Target) -> bool:
    """Replaces the generated files of the committed corpus; seeds stay."""
    edges = edges_by_input(target)
    if edges is None:
        return False
    generated = {path: reached for path, reached in edges.items() if GENERATED.fullmatch(path.name)}
    of_seeds = {edge for path, reached in edges.items() if path not in generated for edge in reached}
    contents = [path.read_bytes() for path in choose(generated, of_seeds, target.keep)]
    kept = {hashlib.sha1(content).hexdigest(): content for content in contents}
    for name, content in kept.items():
        (target.corpus / name).write_bytes(content)
    for path in files_in(target.corpus):
        if GENERATED.fullmatch(path.name) and path.name not in kept:
            path.unlink()
    print(f"{target.name}: kept {len(kept)} of {len(generated)} generated inputs", file=sys.stderr)
    return True


def stored_result(target: Target) -> Result:
    path = target.work / "result.json"
    return Result(**json.loads(path.read_text())) if path.is_file() else Result(target.name)


def share(covered: int | None, lines: int | None) -> str:
    return f"{covered:,} of {lines:,} ({covered / lines:.0%})" if covered is not None and lines else "-"


def report(targets: Sequence[Target], results: Sequence[Result], as_json: bool) -> None:
    measured = [target for target, result in zip(targets, results, strict=True) if result.lines is not None]
    coverage = read_coverage(measured)
    core = [file for file in coverage if file.startswith(CORE) and not TEST_SUPPORT.search(file)]
    covered, lines = count_lines(coverage, core)
    if as_json:
        total = {"lines_covered": covered, "lines": lines} if lines else None
        print(json.dumps({"targets": [asdict(result) for result in results], "core": total}, indent=2))
        return
    print("| Target | Runs | CPU seconds | Runs per second | Last round | Lines covered |\n|---|--:|--:|--:|--:|--:|")
    for result in results:
        rate = f"{result.runs / result.cpu_seconds:,.0f}" if result.cpu_seconds else "-"
        last_round = f"{result.last_round_runs / result.runs:.0%}" if result.last_round_runs else "-"
        outcome = share(result.lines_covered, result.lines) if result.ok else "FAILED"
        print(
            f"| `{result.target}` | {result.runs:,} | {result.cpu_seconds:,.0f} | {rate} | {last_round} | {outcome} |"
        )
    if lines:
        print(f"\nLines of `quorate-core` covered by these targets together: {share(covered, lines)}.")


def positive(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"expected a positive whole number, got {text!r}")
    return int(text)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)

    def command(name: str, summary: str) -> argparse.ArgumentParser:
        own = commands.add_parser(name, help=summary, description=summary)
        own.add_argument("targets", nargs="*", metavar="TARGET", help="the targets, in this order (default: all)")
        return own

    run = command("run", "Build the targets, fuzz each until it has its CPU time, and report")
    run.add_argument("--seconds", type=positive, default=300, help="total CPU time per target (default: 300)")
    run.add_argument("--llvm-bin", type=Path, help="folder with llvm-cov and llvm-profdata (default: rustup's)")
    show = command("report", "Print the totals of each target as a Markdown table")
    shrink = command("minimise", "Copy the most useful inputs of earlier campaigns into fuzz/corpus")
    check = command("smoke", "Run every corpus file and fuzz briefly, as CI does")
    check.add_argument("--seconds", type=positive, default=2, help="wall-clock time per target (default: 2)")
    check.add_argument("--binaries", type=Path, help="folder with the built targets (default: build them)")
    for own in (run, shrink, check):
        own.add_argument("--jobs", type=positive, default=len(os.sched_getaffinity(0)), help="targets at a time")
    for own in (run, shrink):
        own.add_argument("--no-build", action="store_true", help="use the binaries of the last build")
    for own in (run, show, check):
        own.add_argument("--json", action="store_true", help="print the report as JSON")
    return parser.parse_args()


def main() -> bool:
    arguments = parse_arguments()
    targets = load_targets(arguments.targets)
    if arguments.command == "minimise":
        if not arguments.no_build:
            build(targets)
        with ThreadPoolExecutor(arguments.jobs) as pool:
            return all(list(pool.map(minimise, targets)))
    if arguments.command == "run":
        llvm = find_llvm(arguments.llvm_bin)
        if not arguments.no_build:
            build(targets)
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: INTERRUPTED.set())
        with ThreadPoolExecutor(arguments.jobs) as pool:
            list(pool.map(partial(fuzz, llvm=llvm, seconds=arguments.seconds), targets))
    if arguments.command == "smoke":
        if not arguments.binaries:
            build(targets)
        action = partial(smoke, binaries=arguments.binaries or BUILD / "debug", seconds=arguments.seconds)
        with ThreadPoolExecutor(arguments.jobs) as pool:
            results = list(pool.map(action, targets))
    else:
        results = [stored_result(target) for target in targets]
    report(targets, results, arguments.json)
    return all(result.ok for result in results)


if __name__ == "__main__":
    try:
        sys.exit(1 if not main() else 130 if INTERRUPTED.is_set() else 0)
    except (SetupError, OSError, subprocess.CalledProcessError) as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(2)
