"""Writes saved results between the `measured:` comments of the benchmarks page and the README."""

import re
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

import charts
import service
from charts import duration, number, size
from committee import CALL_LIMIT_SECONDS, PURPOSES
from deployment import DATABASE_MS, NODES_MS
from machine import ROOT
from sections import ECDSA_ROWS, FROST_ROWS, Results

PAGE, README = Path("docs/reference/benchmarks.md"), Path("README.md")
BLOCK = re.compile(r"(<!-- measured: ([\w-]+) -->\n)(.*?)(\n\n<!-- end -->)", re.DOTALL)
NOT_MEASURED = "Not measured."
HEADLINE_IN_FLIGHT = 64

ECDSA_LIBRARIES = ["quorate", "dkls23", "cggmp24"]
FROST_LIBRARIES = ["quorate", "frost-ed25519", "frost-secp256k1-tr", "givre"]
WALLET_SCHEMES = {"Ed25519": "Ed25519", "EcdsaKeccak256": "ECDSA"}

# The results of each section that was measured.
Sections = dict[str, Results]


def table(header: list[str], rows: Iterable[list[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in [header, *rows]]
    return "\n".join([lines[0], "|" + "---|" * len(header), *lines[1:]])


def times(theirs: float, ours: float) -> str:
    return f"{number(theirs / ours)}x"


def costs_of(results: Results, row: str) -> dict[str, Results]:
    return {it["library"]: it for it in results["costs"] if it["row"] == row}


def comparison(results: Results, title: str, rows: dict[str, str], libraries: list[str]) -> str:
    def cell(library: str, costs: dict[str, Results]) -> str:
        if library not in costs:
            return "-"
        cost = costs[library]
        text = duration(cost["ms"])
        if len(costs) > 1 and cost["ms"] == min(it["ms"] for it in costs.values()):
            text = f"**{text}**"
        if library != "quorate":
            text += f" ({times(cost['ms'], costs['quorate']['ms'])})"
        return text + (f", {size(cost['bytes'])}" if cost["bytes"] else "")

    header = [title, *(f"{it} {results['versions'].get(it, '')}".strip() for it in libraries)]
    return table(
        header, ([name, *(cell(it, costs_of(results, row)) for it in libraries)] for row, name in rows.items())
    )


def protocol_headline(sections: Sections) -> str:
    costs = costs_of(sections["ecdsa"], "ecdsa 2 of 3: whole")
    return (
        f"On {sections['machine']['Processor']}, a 2-of-3 ECDSA signature takes "
        f"{duration(costs['quorate']['ms'])} of CPU time per signer "
        f"(`dkls23`: {duration(costs['dkls23']['ms'])})."
    )


def service_headline(sections: Sections) -> str:
    points = sections["service"]["points"]
    level = max(it["in_flight"] for it in points if it["in_flight"] <= HEADLINE_IN_FLIGHT)
    rates = {it["scheme"]: it["per_second"] for it in points if it["in_flight"] == level}
    return f"A whole cluster there signs {rates['ecdsa']:,.0f} ECDSA or {rates['ed25519']:,.0f} Ed25519 payments a second."


def deployment_headline(sections: Sections) -> str:
    cases = sections["deployment"]["cases"]
    rate = number(cases["transfer busy"]["per second"])
    return f"With a watcher, PostgreSQL {DATABASE_MS} ms and nodes {NODES_MS} ms away, it pays {rate} relayed transfers a second."


def ecdsa(sections: Sections) -> str:
    chart = "![Time and bytes of each library, for a 2-of-3 key](peers.svg)"
    return f"{chart}\n\n{comparison(sections['ecdsa'], '2 of 3, unless stated', ECDSA_ROWS, ECDSA_LIBRARIES)}"


def frost(sections: Sections) -> str:
    return comparison(sections["frost"], "2 of 3", FROST_ROWS, FROST_LIBRARIES)


def committee(sections: Sections) -> str:
    results = sections["committee"]
    load = results["load"]
    figures = results["figures"]
    callers = f"{load['callers']} callers"
    party = "`Party` on Unix sockets, processor time of both signers"
    rows = [
        [f"ECDSA signatures a second, {callers}", number(figures["ecdsa per second"])],
        [f"Ed25519 signatures a second, {callers}", number(figures["ed25519 per second"])],
        ["One ECDSA signature", duration(figures["signature ms"])],
        [f"{load['inputs']} ECDSA inputs as a batch", duration(figures["batch ms"])],
        [f"{party}: ECDSA", duration(figures["party ecdsa ms"])],
        ["The same: Ed25519", duration(figures["party ed25519 ms"])],
    ]
    figure_table = table(["three members", f"median of {load['runs']} runs"], rows)

    faults = results["faults"]
    failed = sum(run["failed"] for runs in faults.values() for run in runs.values())
    fault_text = (
        f"Each fault below hits the busier peer, while {callers} sign with a timeout of {CALL_LIMIT_SECONDS} seconds. "
        f"In all, {failed} calls failed.\nThe figures are one run's signatures a second, before the fault and "
        f"{load['recovery_seconds']} seconds after it. Each rate covers {load['seconds']} seconds."
    )
    fault_rows = (
        [title, *(f"{runs[key]['before']:,.0f}, then {runs[key]['after']:,.0f}" for key in PURPOSES)]
        for title, runs in faults.items()
    )
    fault_table = table(["The peer", *(service.SCHEMES[key] for key in PURPOSES)], fault_rows)

    memory_rows = (
        [f"{signed:,} with {service.SCHEMES[key]}", f"{number(mebibytes)} MiB"]
        for key, samples in results["memory"].items()
        for signed, mebibytes in samples
    )
    memory_table = table(["signatures", "the proposer's resident memory"], memory_rows)
    return f"{figure_table}\n\n{fault_text}\n\n{fault_table}\n\n{memory_table}"


def committee_keys(sections: Sections) -> str:
    sizes = sections["committee-keys"]["sizes"]
    figures = sections["committee-keys"]["figures"]
    rows = []
    for purpose in PURPOSES:
        many, one = (number(figures[f"{purpose}, {keys}, per second"]) for keys in ("many keys", "one key"))
        title = f"{service.SCHEMES[purpose]} signatures a second over {sizes[purpose]:,} keys; over one"
        rows.append([title, f"{many}; {one}"])

    stored = f"{sizes['stored']:,}"
    failed = sum(count for name, count in figures.items() if name.endswith("failed"))
    refreshes = (duration(figures[f"refresh among {keys}, processor ms"]) for keys in ("all", "few"))
    rows += [
        ["Calls that failed or timed out", f"{failed:,}"],
        [f"Replacing a member of {stored} Ed25519 keys", duration(1000 * figures["replacement, s"])],
        [f"Processor time to refresh one key among {stored}; among {sizes['few']}", "; ".join(refreshes)],
        [f"Processor time to start with {stored} keys", duration(1000 * figures["start, processor s"])],
        ["Resident memory after that start", f"{number(figures['start, MiB'])} MiB"],
    ]
    return table(["many keys", "one run"], rows)


def wallet(sections: Sections) -> str:
    runs = [sections["wallet-sqlite"], *filter(None, [sections.get("wallet-postgres")])]
    load = runs[0]["load"]
    text = (
        f"Of {load['WALLETS']:,} stored wallets, {load['CHANNELS']} sign {load['ROUNDS']} times with each scheme, "
        f"with {runs[0]['schemes'][0]['in_flight']} requests in flight."
    )

    columns = {
        "signatures per processor second": "signatures_per_processor_second",
        "commits per signature": "commits_per_signature",
        "processor ms to connect and sign once": "processor_ms_to_connect_and_sign",
    }
    rows = (
        [run["database"], WALLET_SCHEMES[it["scheme"]], *(number(it[key]) for key in columns.values())]
        for run in runs
        for it in run["schemes"]
    )
    return f"{text}\n\n{table(['database', 'scheme', *columns], rows)}"


def npm(sections: Sections) -> str:
    results = sections["npm"]
    tools = ", ".join(f"{name} {version}" for name, version in results["versions"].items())
    text = f"Figures are medians of up to {results['runs']} runs, or {results['slowedRuns']} when slowed, with {tools}."

    platforms = {"Node, ms": "node", "Chromium, ms": "chromium", "slowed, ms": "slowed"}
    operations = (
        [
            it["name"],
            str(it["requests"]),
            f"{it['upBytes'] / 1000:.1f} / {it['downBytes'] / 1000:.1f}",
            *(f"{number(it[key]['deviceMs'])} ({number(it[key]['totalMs'])})" for key in platforms.values()),
        ]
        for it in results["operations"]
    )

    tasks = results["longestTaskMs"]
    module = (
        f"The page's longest task while it signs is {duration(tasks['chromium'])}, or {duration(tasks['slowed'])} "
        f"slowed. The module has {size(results['moduleGzipBytes'])} gzipped."
    )

    peers = (
        [
            it["name"],
            duration(it["quorateMs"]),
            f"{duration(it['dkls23Ms'])} ({times(it['dkls23Ms'], it['quorateMs'])})",
        ]
        for it in results["peers"]
    )
    operation_table = table(["operation", "requests", "kB up / down", *platforms], operations)
    peer_table = table(["protocols alone, per party in Node", "quorate", "dkls23"], peers)
    return f"{text}\n\n{operation_table}\n\n{module}\n\n{peer_table}"


def payments(sections: Sections) -> str:
    results = sections["service"]
    text = f"Figures are medians of {results['runs']} runs of {results['seconds']} seconds."
    chart = "![Throughput and latency against the number of payments in flight](concurrency.svg)"

    header = ["scheme", "in flight", "payments per second", "median latency", "99th percentile"]
    rows = (
        [
            service.SCHEMES[it["scheme"]],
            str(it["in_flight"]),
            f"{it['per_second']:,.0f}",
            duration(it["median_ms"]),
            duration(it["p99_ms"]),
        ]
        for it in results["points"]
    )
    return f"{text}\n\n{chart}\n\n{table(header, rows)}"


def deployment(sections: Sections) -> str:
    results = sections["deployment"]
    load = results["load"]
    text = (
        f"Figures are medians of {load['runs']} runs, in which the nodes' {results['delays']} were delayed. "
        f"Without load, the database's proxy added {duration(results['added_ms'])}."
    )

    titles = {}
    for scheme, label in service.SCHEMES.items():
        titles[f"{scheme} idle"] = f"{label} payment, idle"
        titles[f"{scheme} sequential"] = f"{label} payments, 1 in flight"
        titles[f"{scheme} busy"] = f"{label} payments, {load['in_flight']} in flight"
    titles["transfer idle"] = "relayed transfer, idle"
    titles["transfer busy"] = f"relayed transfers, {load['transfers']} in one payout"

    def row(name: str) -> list[str]:
        case = results["cases"][name]
        rate = "-" if name.endswith("idle") else number(case["per second"])
        return [titles[name], rate, duration(case["ms"]), number(case["waits"])]

    case_table = table(["load", "per second", "latency", "database waits for each"], map(row, titles))

    rates = ", and ".join(
        f"{number(rate)} transfers a second with `max_in_flight = {window}`"
        for window, rate in results["address_rates"].items()
    )
    address = (
        f"With a block and a poll every {load['block_seconds']} seconds, one address pays {rates}.\n"
        f"Each is one payout of {load['in_blocks']} transfers, timed until the relayer has seen the last one mined."
    )
    return f"{text}\n\n{case_table}\n\n{address}"


def keys(sections: Sections) -> str:
    results = sections["keys"]
    refreshed = results["refreshed_per_second"]
    rows = [
        ["generated", number(results["made_per_second"])],
        ["refreshed with new pair setups", number(refreshed["new_pairs"])],
        ["refreshed with existing pair setups", number(refreshed["kept_pairs"])],
    ]
    text = (
        f"A node writes {size(results['written_per_refresh'])} per refresh and keeps "
        f"{size(results['stored_per_refresh'])}. Its memory peaks at {results['node_memory'] >> 20} MiB, "
        f"and the coordinator's at {results['coordinator_memory'] >> 20} MiB."
    )
    header = [f"{results['keys']} {service.SCHEMES[results['scheme']]} keys", "keys per second"]
    return f"{table(header, rows)}\n\n{text}"


def bitcoin(sections: Sections) -> str:
    results = sections["bitcoin"]
    header = [f"{results['inputs']} inputs of type", f"processor time, median of {results['runs']}"]
    return table(header, ([kind, f"{seconds:.2f} s"] for kind, seconds in results["seconds"].items()))


def watcher(sections: Sections) -> str:
    results = sections["watcher"]
    header = ["deposit addresses", f"processor time for a block of {results['transactions']} transactions", "memory"]
    rows = (
        [f"{it['addresses']:,}", f"{it['ms_per_block']:.1f} ms", f"{it['megabytes']:.0f} MB"] for it in results["costs"]
    )
    return table(header, rows)


# The lines of the summary, by the section that each needs.
HEADLINES = {"ecdsa": protocol_headline, "service": service_headline, "deployment": deployment_headline}

# Each block's function, and the sections that it shows. It needs the first of them.
BLOCKS: dict[str, tuple[Callable[[Sections], str], list[str]]] = {
    "ecdsa": (ecdsa, ["ecdsa"]),
    "frost": (frost, ["frost"]),
    "committee": (committee, ["committee"]),
    "committee-keys": (committee_keys, ["committee-keys"]),
    "wallet": (wallet, ["wallet-sqlite", "wallet-postgres"]),
    "npm": (npm, ["npm"]),
    "service": (payments, ["service"]),
    "deployment": (deployment, ["deployment"]),
    "keys": (keys, ["keys"]),
    "bitcoin": (bitcoin, ["bitcoin"]),
    "watcher": (watcher, ["watcher"]),
}


def peers_chart(results: Results) -> str:
    rows = {name: costs_of(results, row) for row, name in ECDSA_ROWS.items() if "2 of 3" in row}
    operations = {
        name: {library: (it["ms"], it["bytes"]) for library, it in costs.items()}
        for name, costs in rows.items()
        if len(costs) > 1
    }
    return charts.draw_costs(operations, ECDSA_LIBRARIES)


def service_chart(results: Results) -> str:
    points = {
        (it["scheme"], "", it["in_flight"]): service.Measurement(it["per_second"], it["median_ms"], it["p99_ms"])
        for it in results["points"]
    }
    return service.draw_chart(points, [""], sorted({level for _, _, level in points}))


def read_blocks(path: Path) -> dict[str, str]:
    return {block[2]: block[3] for block in BLOCK.finditer((ROOT / path).read_text())}


def render_blocks(sections: Sections, commits: dict[str, str]) -> dict[str, str]:
    """Returns every block. Figures without saved results stay, with their commit, if they are from this machine."""
    method = table(["Machine and build", ""], map(list, sections["machine"].items()))
    published = read_blocks(PAGE)
    kept = published if published["method"] == method else {}

    headlines = dict(zip(HEADLINES, kept.get("summary", "").splitlines(), strict=False))
    headlines |= {name: render(sections) for name, render in HEADLINES.items() if name in sections}
    blocks = {"method": method, "summary": "\n".join(headlines.get(name, NOT_MEASURED) for name in HEADLINES)}

    for name, (render, shown) in BLOCKS.items():
        if shown[0] in sections:
            sources = dict.fromkeys(commits[section] for section in shown if section in commits)
            blocks[name] = f"{render(sections)}\n\nMeasured at commit {' and '.join(sources)}."
        else:
            blocks[name] = kept.get(name, NOT_MEASURED)
    return blocks


def write(saved: dict[str, Results], folder: Path) -> None:
    """Writes the page, its charts and the README below `folder`."""
    sections = {name: run["results"] for name, run in saved.items()}
    sections["machine"] = next(iter(saved.values()))["machine"]
    blocks = render_blocks(sections, {name: run["commit"] for name, run in saved.items()})

    def fill(block: re.Match[str]) -> str:
        return block[1] + blocks[block[2]] + block[4]

    files = {path: BLOCK.sub(fill, (ROOT / path).read_text()) for path in [PAGE, README]}
    for name, chart, draw in [("ecdsa", "peers.svg", peers_chart), ("service", "concurrency.svg", service_chart)]:
        if name in sections:
            files[PAGE.with_name(chart)] = draw(sections[name])

    (folder / PAGE).parent.mkdir(parents=True, exist_ok=True)
    for path, text in files.items():
        (folder / path).write_text(text)


def check() -> None:
    """Exits with an error unless the page has every block, and the README the page's summary."""
    page = read_blocks(PAGE)
    names = ["summary", "method", *BLOCKS]
    if page.keys() != set(names):
        sys.exit(f"{PAGE} lacks a `measured:` block or has an unknown one; it needs: {' '.join(names)}")
    if read_blocks(README) != {"summary": page["summary"]}:
        sys.exit(f"the figures of {README} differ from those of {PAGE}; run benches/report.py")
