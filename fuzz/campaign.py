#!/usr/bin/env python3
"""Runs the fuzz targets and reports their line coverage; see fuzz/README.md.

Exit codes: 0 success, 1 a target failed, 2 bad usage or setup.
"""

import argparse
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

import tomllib

FUZZ = Path(__file__).resolve().parent
ROOT = FUZZ.parent
BUILD = FUZZ / "target" / "campaign"
# Minimised inputs are named by their SHA-1, as libFuzzer names them. Every other corpus file is a seed.
GENERATED = re.compile(r"[0-9a-f]{40}")
MAX_GENERATED_BYTES = 32 << 10
# Test support that the `testing` feature compiles into the core.
TEST_SUPPORT = re.compile(r"/(rigged|testing)(\.rs$|/)")
CORE = "mpc-core/src/"

# For each source file, whether each executable line has run.
Coverage = dict[str, dict[int, bool]]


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
    """The outcome of one run of one target. The line counts are None if coverage was not measured."""

    target: str
    ok: bool
    runs: int
    cpu_seconds: float
    lines_covered: int | None = None
    lines: int | None = None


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
    env = {"RUSTC_WRAPPER": str(ROOT / ".ci/instrument.sh"), "QUORATE_FUZZ_COVERAGE": "1", "CARGO_INCREMENTAL": "0"}
    command = ["cargo", "build", f"--manifest-path={FUZZ / 'Cargo.toml'}", f"--target-dir={BUILD}"]
    subprocess.run([*command, *(f"--bin={target.name}" for target in targets)], env=os.environ | env, check=True)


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


def libfuzzer(target: Target, binary: Path, work: Path, arguments: Sequence[str | Path]) -> tuple[Result, str]:
    """Runs a target with its log and profile in `work`. Returns the result and the log."""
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
        "-timeout=300",
    ]
    env = os.environ | {"LLVM_PROFILE_FILE": str(work / "profile.profraw")}
    with (work / "log").open("w") as out:
        process = subprocess.Popen([binary, *flags, *arguments], stdout=out, stderr=out, env=env)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    log = (work / "log").read_text(errors="replace")
    if process.returncode != 0:
        print(f"{target.name} failed:", *log.splitlines()[-60:], sep="\n", file=sys.stderr)
    runs = re.search(r"number_of_executed_units: *(\d+)", log)
    seconds = round(usage.ru_utime + usage.ru_stime, 1)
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


def fuzz(target: Target, llvm: Path, seconds: int) -> Result:
    work = target.work
    (work / "inputs").mkdir(parents=True, exist_ok=True)
    for stale in ("result.json", "coverage.lcov", "profile.profraw"):
        (work / stale).unlink(missing_ok=True)
    # The profile can be read only with the binary that wrote it, and a build may replace that meanwhile.
    binary = Path(shutil.copy(BUILD / "debug" / target.name, work / "binary"))
    arguments: list[str | Path] = [f"-max_total_time={seconds}", work / "inputs", target.corpus, *target.inputs]
    if words := dictionary(target):
        (work / "dictionary").write_text(words)
        arguments.append(f"-dict={work / 'dictionary'}")
    result, _ = libfuzzer(target, binary, work, arguments)
    if result.ok:
        export_coverage(target, binary, llvm)
        coverage = read_coverage([target])
        result.lines_covered, result.lines = count_lines(coverage, map(source_name, target.sources))
    binary.unlink()
    (work / "result.json").write_text(json.dumps(asdict(result)))
    print(f"{target.name}: {result.runs:,} runs, {'ok' if result.ok else 'FAILED'}", file=sys.stderr)
    return result


def export_coverage(target: Target, binary: Path, llvm: Path) -> None:
    raw, profile = target.work / "profile.profraw", target.work / "profile.profdata"
    subprocess.run([llvm / "llvm-profdata", "merge", "-sparse", raw, "-o", profile], check=True)
    flags = ["-format=lcov", "-skip-functions", "-skip-branches", f"-instr-profile={profile}"]
    with (target.work / "coverage.lcov").open("w") as out:
        command: list[str | Path] = [llvm / "llvm-cov", "export", *flags, binary, ROOT / CORE, *target.sources]
        subprocess.run(command, stdout=out, check=True)


def read_coverage(targets: Iterable[Target]) -> Coverage:
    """The union of the coverage that the last campaigns of these targets recorded."""
    coverage: Coverage = {}
    for target in targets:
        lines: dict[int, bool] = {}
        for record in (target.work / "coverage.lcov").read_text().splitlines():
            if record.startswith("SF:"):
                lines = coverage.setdefault(source_name(Path(record[3:])), {})
            elif record.startswith("DA:"):
                number, count = map(int, record[3:].split(",")[:2])
                lines[number] = lines.get(number, False) or count > 0
    return coverage


def count_lines(coverage: Coverage, files: Iterable[str]) -> tuple[int, int]:
    """The covered and the executable lines of these files."""
    lines = [covered for file in files for covered in coverage.get(file, {}).values()]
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


def last_result(target: Target) -> Result:
    path = target.work / "result.json"
    if not path.is_file():
        raise SetupError(f"target {target.name} has no result; run `fuzz/campaign.py run {target.name}`")
    return Result(**json.loads(path.read_text()))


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
    heading = f"{'target':20} {'result':6} {'runs':>12} {'CPU seconds':>12}"
    print(f"{heading}  lines covered" if measured else heading)
    for result in results:
        row = f"{result.target:20} {'ok' if result.ok else 'FAILED':6} {result.runs:12,} {result.cpu_seconds:12.1f}"
        print(f"{row}  {share(result.lines_covered, result.lines)}" if measured else row)
    if lines:
        print(f"Lines of quorate-core covered by these targets together: {share(covered, lines)}")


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

    run = command("run", "Build and fuzz the targets, then report runs, CPU time and line coverage")
    run.add_argument("--seconds", type=positive, default=300, help="wall-clock time per target (default: 300)")
    run.add_argument("--llvm-bin", type=Path, help="folder with llvm-cov and llvm-profdata (default: rustup's)")
    show = command("report", "Print the result of the last campaign of each target")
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
    action: Callable[[Target], Result]
    if arguments.command == "minimise":
        if not arguments.no_build:
            build(targets)
        with ThreadPoolExecutor(arguments.jobs) as pool:
            return all(list(pool.map(minimise, targets)))
    if arguments.command == "run":
        llvm = find_llvm(arguments.llvm_bin)
        if not arguments.no_build:
            build(targets)
        action = partial(fuzz, llvm=llvm, seconds=arguments.seconds)
    elif arguments.command == "smoke":
        if not arguments.binaries:
            build(targets)
        action = partial(smoke, binaries=arguments.binaries or BUILD / "debug", seconds=arguments.seconds)
    else:
        action = last_result
    with ThreadPoolExecutor(getattr(arguments, "jobs", 1)) as pool:
        results = list(pool.map(action, targets))
    report(targets, results, arguments.json)
    return all(result.ok for result in results)


if __name__ == "__main__":
    try:
        sys.exit(0 if main() else 1)
    except (SetupError, OSError, subprocess.CalledProcessError) as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(2)
