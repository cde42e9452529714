#!/usr/bin/env python3
"""Builds and runs the benchmarks, and writes the benchmarks page, its charts and the README's figures.

Requires Linux and an idle machine. Each section's results are saved when it ends, and a failed section does not
stop the others.
"""

import argparse
import json
import subprocess
import sys
import time
import traceback
from pathlib import Path
from typing import Any

import machine
import page
from sections import PROGRAMS, SECTIONS, build, missing_tools

IDLE_WAIT_SECONDS = 30


def note(message: str) -> None:
    print(f"[{time.strftime('%H:%M:%S')}] {message}", file=sys.stderr)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("sections", nargs="*", metavar="SECTION", help=f"repeat only these, and keep the others: {' '.join(SECTIONS)}")
    add("--resume", action="store_true", help="measure only the sections that have no saved results")
    add("--render", action="store_true", help="only write the page from the saved results")
    add("--check", action="store_true", help="only check that the README's figures are the page's")
    add("--smoke", action="store_true", help="run tiny loads, and write the page beside the results")
    add("--trial", action="store_true", help="allow a busy machine, and write the page beside the results")
    add("--results", type=Path, metavar="FOLDER", help="default: target/benchmarks/KIND, for smoke, trial or full")
    add("--program", action="append", default=[], metavar="NAME=PATH", help=f"skip a build: {' '.join(PROGRAMS)}")
    options = parser.parse_args()

    for name in set(options.sections) - set(SECTIONS):
        parser.error(f"there is no section {name}; choose from: {' '.join(SECTIONS)}")
    programs = {}
    for name, _, path in (it.partition("=") for it in options.program):
        if name not in PROGRAMS or not path or not Path(path).exists():
            parser.error(f"--program {name}={path} names no program; give an existing path for: {' '.join(PROGRAMS)}")
        programs[name] = str(Path(path).resolve())

    options.programs = programs
    options.kind = "smoke" if options.smoke else "trial" if options.trial else "full"
    options.results = options.results or machine.ROOT / "target/benchmarks" / options.kind
    return options


def choose_sections(options: argparse.Namespace) -> list[str]:
    names = options.sections or list(SECTIONS)
    if options.resume:
        names = [name for name in names if not (options.results / f"{name}.json").exists()]
    missing = missing_tools()
    for name in missing.keys() & names:
        if options.sections:
            sys.exit(f"the section {name} cannot run; install {missing[name]}")
        note(f"skipping {name}; install {missing[name]} to measure it")
    return [name for name in names if name not in missing]


def measure_section(name: str, program: str, options: argparse.Namespace) -> None:
    if options.kind == "full" and not machine.becomes_idle(IDLE_WAIT_SECONDS):
        sys.exit(f"the machine is not idle before {name}; stop its other work, then run again with --resume")

    started = time.monotonic()
    run = {"kind": options.kind, "machine": machine.describe(), "commit": machine.commit()}
    saved = {**run, "results": SECTIONS[name].measure(program, options.smoke)}
    (options.results / f"{name}.json").write_text(json.dumps(saved, indent=1))
    note(f"{name} took {time.monotonic() - started:.0f} s")


def measure(options: argparse.Namespace) -> list[str]:
    """Measures the chosen sections, and returns those that failed."""
    names, programs = choose_sections(options), dict(options.programs)
    for program in dict.fromkeys(SECTIONS[name].program for name in names):
        if program not in programs:
            note(f"building {program}")
            programs[program] = build(program)

    options.results.mkdir(parents=True, exist_ok=True)
    if not options.resume and not options.sections:
        for name in SECTIONS:
            (options.results / f"{name}.json").unlink(missing_ok=True)

    failed = []
    for number, name in enumerate(names, 1):
        note(f"measuring {name} ({number} of {len(names)})")
        try:
            measure_section(name, programs[SECTIONS[name].program], options)
        except Exception:  # noqa: BLE001 # The remaining sections still run.
            traceback.print_exc()
            failed.append(name)
    return failed


def load(options: argparse.Namespace) -> dict[str, Any]:
    """Returns the saved sections, which must all be of this kind of run and from one machine."""
    files = {name: options.results / f"{name}.json" for name in SECTIONS}
    saved = {name: json.loads(file.read_text()) for name, file in files.items() if file.exists()}
    if not saved:
        sys.exit(f"{options.results} has no results; measure first")
    first = next(iter(saved.values()))
    for name, it in saved.items():
        if it["kind"] != options.kind or it["machine"] != first["machine"]:
            sys.exit(f"the results of {name} are from another machine or kind of run; measure all sections again")
    return saved


def main() -> None:
    options = parse_options()
    if options.check:
        return page.check()

    try:
        failed = [] if options.render else measure(options)
    except subprocess.CalledProcessError as error:
        sys.exit(f"a build failed: {error} Fix it, or pass a built program with --program")

    folder = machine.ROOT if options.kind == "full" else options.results
    page.write(load(options), folder)
    note(f"wrote {folder / page.PAGE}")
    if failed:
        sys.exit(f"these sections failed; run again with their names: {' '.join(failed)}")


if __name__ == "__main__":
    main()
