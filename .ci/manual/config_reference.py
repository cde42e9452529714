"""Generates the configuration reference from the annotated example files.

Each service's tests compare its example file with its parser's keys and defaults.
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

from markup import document, prose, table
from repository import CONFIG_PAGES, read

# A table's header or a key, which may be commented out, and the comment after it.
SETTING = re.compile(
    r'(?P<disabled># ?)?(?:(?P<table>\[[\w.-]+\])|(?P<key>\w+|"[^"]+") = (?P<value>.+?))'
    r"(?: +# (?P<comment>.*))?"
)
DIVIDER = re.compile(r"# --- (\w+) -+")
HEADER = ["Key", "Value", "Meaning"]


def describe(path: str) -> Iterator[str]:
    introduction, _, body = read(path).partition("\n\n")
    yield prose(introduction.replace("# ", ""))
    comments: list[str] = []
    rows: list[list[str]] = []
    for line in filter(None, body.splitlines()):
        if divider := DIVIDER.fullmatch(line):
            yield from [table(HEADER, rows), f"## {divider[1].capitalize()}"]
            rows = []
        elif setting := SETTING.fullmatch(line):
            meaning = prose(" ".join([*comments, setting["comment"] or ""]))
            comments = []
            if setting["table"]:
                yield from [table(HEADER, rows), f"## `{setting['table']}`", meaning]
                rows = []
            else:
                mark = " †" if setting["disabled"] else ""
                rows.append([f"`{setting['key']}`", f"`{setting['value']}`{mark}", meaning])
        elif line.startswith("#"):
            comments.append(line[1:])
        else:
            sys.exit(f"{path}: cannot read `{line}`; write each setting on one line")
    yield from [table(HEADER, rows), prose(" ".join(comments))]


def pages() -> dict[str, str]:
    found = {}
    for path, page in CONFIG_PAGES.items():
        introduction, *tables = describe(path)
        note = (
            f"The values are those of `{path}`. "
            "† marks a line that is commented out there, whose value may be only an example."
        )
        found[page] = document(page, f"{Path(page).stem}.toml", [introduction, note, *tables])
    return found
