#!/usr/bin/env python3
"""Measures throughput and latency of `quorate cluster bench --local` against concurrency.

The builds take turns, so that noise affects them equally. Prints a Markdown table of
medians, with ratios to the last build, and optionally draws a chart.
"""

import argparse
import statistics
import sys
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import charts
import trial
from charts import COLOURS, PANEL_HEIGHT, PANEL_WIDTH, Curve, curve_panel

SCHEMES = {"ed25519": "Ed25519", "ecdsa": "ECDSA"}


@dataclass(frozen=True)
class Measurement:
    per_second: float
    median_ms: float
    p99_ms: float


# By scheme, build and concurrency.
Results = dict[tuple[str, str, int], Measurement]


def measure(program: str, scheme: str, concurrency: int, seconds: int) -> Measurement:
    load = f"--concurrency {concurrency} --seconds {seconds} --requests 1000000"
    report = trial.run(program, f"cluster bench --local --scheme {scheme} {load}")
    latency = report["latency_ms"]
    return Measurement(report["per_second"], latency["p50"], latency["p99"])


def measure_in_turns(builds: dict[str, str], levels: Sequence[int], runs: int, seconds: int) -> Results:
    samples: dict[tuple[str, str, int], list[Measurement]] = defaultdict(list)
    for run in range(1, runs + 1):
        for scheme in SCHEMES:
            for level in levels:
                for name, program in builds.items():
                    sample = measure(program, scheme, level, seconds)
                    print(f"run {run}: {scheme} {level} {name}: {sample.per_second:.0f} a second", file=sys.stderr)
                    samples[scheme, name, level].append(sample)
    return {
        case: Measurement(
            statistics.median(it.per_second for it in taken),
            statistics.median(it.median_ms for it in taken),
            statistics.median(it.p99_ms for it in taken),
        )
        for case, taken in samples.items()
    }


def print_table(results: Results, baseline: str) -> None:
    print("| scheme | in flight | build | per second | ratio | median | 99th percentile |")
    print("|---|---|---|---|---|---|---|")
    for (scheme, name, level), it in results.items():
        ratio = it.per_second / results[scheme, baseline, level].per_second
        print(
            f"| {SCHEMES[scheme]} | {level} | {name} | {it.per_second:.0f} | {ratio:.2f} "
            f"| {it.median_ms:.1f} ms | {it.p99_ms:.1f} ms |"
        )


def draw_chart(results: Results, builds: Sequence[str], levels: Sequence[int]) -> str:
    parts = []
    for row, (scheme, label) in enumerate(SCHEMES.items()):
        rates: list[Curve] = []
        delays: list[Curve] = []
        for colour, name in zip(COLOURS, builds, strict=False):
            points = [results[scheme, name, level] for level in levels]
            rates.append((colour, False, [it.per_second for it in points]))
            delays.append((colour, False, [it.median_ms for it in points]))
            delays.append((colour, True, [it.p99_ms for it in points]))
        latency = f"{label}: median latency and p99 (dashed), in ms"
        panels = [
            curve_panel(f"{label}: payments per second", levels, rates, is_log=False),
            curve_panel(latency, levels, delays, is_log=True),
        ]
        for column, drawn in enumerate(panels):
            origin = f"{column * PANEL_WIDTH} {row * PANEL_HEIGHT}"
            parts += [f'<g transform="translate({origin})">', *drawn, "</g>"]

    height = len(SCHEMES) * PANEL_HEIGHT
    if len(builds) == 1:
        return charts.document(height, parts)
    return charts.document(height + 30, parts + charts.legend(builds, height + 15))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("builds", nargs="+", metavar="NAME=PROGRAM")
    parser.add_argument("--concurrency", type=int, nargs="+", default=[1, 8, 64, 256])
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=5, help="the length of one run")
    parser.add_argument("--chart", type=Path, metavar="FILE", help="write an SVG chart")
    options = parser.parse_args()
    if len(options.builds) > len(COLOURS) or not all("=" in it for it in options.builds):
        parser.error(f"name 1 to {len(COLOURS)} builds, such as new=target/release/quorate")
    builds = dict(build.split("=", 1) for build in options.builds)
    levels = sorted(options.concurrency)
    results = measure_in_turns(builds, levels, options.runs, options.seconds)
    print_table(results, baseline=list(builds)[-1])
    if options.chart:
        options.chart.write_text(draw_chart(results, list(builds), levels))


if __name__ == "__main__":
    main()
