"""Generates the alert reference from the Prometheus rules."""

import re
import sys
import textwrap
from collections.abc import Iterator

from markup import document, fenced, prose
from repository import ALERTS, files, read, relative

INTRODUCTION = """\
Every alert of the Prometheus rules in `deploy/prometheus`. Critical alerts should page someone;
warnings can wait for working hours. [Monitoring](../guides/monitoring.md) explains how to load
the rules. Words in capitals stand for an alert's labels and value."""
RULE = re.compile(
    r"(?P<name>\w+)\n +expr: (?:[|>]-?\n)?(?P<expression>.+?)\n"
    r"(?: +for: (?P<duration>\w+)\n)?"
    r" +labels: \{severity: (?P<severity>\w+)\}\n +annotations:\n"
    r' +summary: "(?P<summary>.+?)"\n +runbook: (?P<runbook>[^#\s]+)(?P<anchor>\S*)',
    re.DOTALL,
)
TEMPLATE = re.compile(r"\{\{ \$(?:labels\.)?(\w+).*?\}\}")


def describe(path: str) -> Iterator[str]:
    yield f"## {path.rpartition('/')[2]}"
    for text in read(path).split("- alert: ")[1:]:
        rule = RULE.match(text)
        if not rule:
            sys.exit(f"{path}: cannot read {text.split()[0]}; lay it out like the other rules")
        name, runbook = rule["name"], rule["runbook"]
        if not re.search(rf"\b{name}\b", read(runbook)):
            sys.exit(f"{runbook} does not mention {name}; describe the response there")
        summary = prose(TEMPLATE.sub(lambda label: label[1].upper(), rule["summary"]))
        duration = f", after {rule['duration']}" if rule["duration"] else ""
        link = relative(ALERTS, runbook) + rule["anchor"]
        yield f"### {name}"
        yield f"**{rule['severity'].capitalize()}**{duration}: {summary}. [Runbook]({link})"
        yield fenced("text", textwrap.dedent(rule["expression"]).splitlines())


def pages() -> dict[str, str]:
    blocks = [INTRODUCTION]
    for path in sorted(files("deploy/prometheus/*alerts.yml")):
        blocks += describe(path)
    return {ALERTS: document(ALERTS, "Alert rules", blocks)}
