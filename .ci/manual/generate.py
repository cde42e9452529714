"""Checks or writes the list of attack tests, and the code that pages include."""

import argparse
import re
import sys
import textwrap
from collections.abc import Iterator

import evidence_reference
from repository import ROOT, exit_on, files, read

# The comment names a file, and in it the lines from `ANCHOR: NAME` to `ANCHOR_END: NAME` or the end of the file.
INCLUDE = re.compile(r"^(<!-- include: (\S+)#(\w+) -->\n```\w+\n).*?^```", re.MULTILINE | re.DOTALL)


def include(block: re.Match[str]) -> str:
    opening, path, anchor = block.groups()
    pattern = rf"(?://|#) ANCHOR: {anchor}\n(.*?)(?: *(?://|#) ANCHOR_END: {anchor}\n|\Z)"
    code = re.search(pattern, read(path), re.DOTALL)
    if not code:
        sys.exit(f"{path} lacks the anchor {anchor}; restore it, or change the page")
    return f"{opening}{textwrap.dedent(code[1])}```"


def update(write: bool) -> Iterator[str]:
    expected = {evidence_reference.ATTACKS: evidence_reference.attack_page()}
    current = {page: read(page) for page in files("*.md")}
    for page in current.keys() - expected.keys():
        expected[page] = INCLUDE.sub(include, current[page])
    for page, text in expected.items():
        if current.get(page) == text:
            continue
        if write:
            (ROOT / page).write_text(text, encoding="utf-8")
        else:
            yield f"{page} is out of date; run .ci/manual.sh --write"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true")
    exit_on(update(parser.parse_args().write))
