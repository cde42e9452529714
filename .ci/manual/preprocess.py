"""An mdBook preprocessor for pages whose links are written for a git host.

It moves chapters from outside docs/ into the book, generates the pages that only the book has,
and replaces a link to any other file outside docs/ with that file's path.
"""

import json
import os
import posixpath
import re
import sys
from pathlib import Path
from typing import Any

import alert_reference
import cli_reference
import config_reference
import evidence_reference
from repository import BOOK_ONLY, LINK_OR_CODE, MANUAL, ROOT, book_path, chapters, relative, resolve

# Directions for the generator and for docs/runbooks/practice.sh.
COMMENT_LINE = re.compile(r"^<!-- .* -->\n", re.MULTILINE)
HEADING = re.compile(r"(?<=\n\n)#+ .*\n\n")


def convert(page: str, text: str, in_book: set[str]) -> str:
    def rewrite(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        label, target = link["text"], resolve(page, link["path"])
        is_asset = target.startswith("docs/") and not target.endswith(".md")
        if target in in_book or target in BOOK_ONLY or is_asset:
            return f"[{label}]({relative(book_path(page), book_path(target))}{link['anchor'] or ''})"
        return f"`{target}`" if target.endswith(label.strip("`/")) else f"{label} (`{target}`)"

    return LINK_OR_CODE.sub(rewrite, COMMENT_LINE.sub("", text))


def place(chapter: dict[str, Any], book: str, page: str, text: str) -> None:
    # The search settings of book.toml name a chapter by its source path.
    chapter["path"] = chapter["source_path"] = posixpath.relpath(f"docs/{book_path(page)}", book)
    chapter["content"] = text


def add_subcommands(chapter: dict[str, Any], in_book: set[str]) -> None:
    """Puts the programs' help below a chapter."""
    pages = cli_reference.pages(Path(os.environ.get("QUORATE_PROGRAMS", ROOT / "target/debug")))
    for page, source in pages.items():
        text = convert(page, source, in_book | pages.keys())
        below = {
            "name": text.partition("\n")[0].removeprefix("# "),
            "number": [*chapter["number"], len(chapter["sub_items"]) + 1],
            "parent_names": [*chapter["parent_names"], chapter["name"]],
            "sub_items": [],
        }
        place(below, MANUAL, page, text)
        chapter["sub_items"].append({"Chapter": below})


def visit(items: list[Any], book: str, in_book: set[str], generated: dict[str, str]) -> None:
    for chapter in (item["Chapter"] for item in items if "Chapter" in item):
        page = resolve(f"{book}/SUMMARY.md", chapter["path"])
        page = BOOK_ONLY.get(page, page)
        text = convert(page, generated.get(page, chapter["content"]), in_book)
        # A README that is also a crate's documentation has no title.
        if not text.startswith("# "):
            text = f"# {chapter['name']}\n\n" + HEADING.sub(r"#\g<0>", text)
        place(chapter, book, page, text)
        visit(chapter["sub_items"], book, in_book, generated)
        if page == "docs/reference/cli.md":
            add_subcommands(chapter, in_book)


if __name__ == "__main__" and sys.argv[1:2] != ["supports"]:
    context, contents = json.load(sys.stdin)
    folder = Path(context["root"]).resolve().relative_to(ROOT).as_posix()
    book_only = config_reference.pages() | alert_reference.pages() | evidence_reference.book_only_pages()
    visit(contents["items"], folder, set(chapters()), book_only)
    json.dump(contents, sys.stdout)
