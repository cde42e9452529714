"""Markdown for the generated pages."""

import re
from collections.abc import Sequence

from repository import read, relative


def document(page: str, title: str, blocks: Sequence[str]) -> str:
    """Joins the blocks that are not empty, and links the pages that they name."""

    def link(path: re.Match[str]) -> str:
        heading = read(path[0]).partition("\n")[0].removeprefix("# ")
        return f"[{heading}]({relative(page, path[0])})"

    body = re.sub(r"(?<= )docs/[\w/-]+\.md", link, "\n\n".join(filter(None, blocks)))
    return f"# {title}\n\n{body}\n"


def prose(text: str) -> str:
    """Puts plain text on one line, and escapes markup outside its code spans."""
    pieces = " ".join(text.split()).split("`")
    pieces[::2] = [re.sub(r"[\\<*]", r"\\\g<0>", piece) for piece in pieces[::2]]
    return "`".join(pieces)


def table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"

    return "\n".join([line(header), "|---" * len(header) + "|", *map(line, rows)]) if rows else ""


def fenced(language: str, lines: Sequence[str]) -> str:
    return "\n".join([f"```{language}", *lines, "```"]) if lines else ""
