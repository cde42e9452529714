"""Checks the links and anchors of the rendered book, and the links of all Markdown."""

import re
import sys
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from repository import BOOK_ONLY, FENCED_BLOCK, LINK_OR_CODE, ROOT, chapters, exit_on, files, read, resolve


class RenderedPage(HTMLParser):
    """The anchors of an HTML file, and its URLs with their tags."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.urls: list[tuple[str, str]] = []
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src") and tag != "base":
                self.urls.append((tag, value))


def check_book(book: Path) -> Iterator[str]:
    pages = {str(path.relative_to(book)): RenderedPage(path) for path in book.rglob("*.html")}
    if len(pages) < len(chapters()) or not any(book.glob("searchindex*")):
        yield f"{book} lacks pages or the search index; run `mdbook build docs`"
    for name, page in pages.items():
        for tag, text in page.urls:
            url = urlsplit(text)
            target = resolve(name, unquote(url.path))
            if url.scheme or url.netloc:
                if tag != "a":
                    yield f"{name}: {text} needs a network; put the file into docs/"
            elif target.startswith(("..", "/")) or not (book / target).is_file():
                yield f"{name}: {text} is not a file of the book; correct the link"
            elif url.fragment and (target not in pages or unquote(url.fragment) not in pages[target].anchors):
                yield f"{name}: {text} names no heading; correct the anchor"


def exists(path: str, anchor: str | None) -> bool:
    """Returns whether a git host finds the file, and in it the heading."""
    if not (ROOT / path).exists():
        return False
    # An anchor in the source of a page that only the book has is checked in the book.
    if not anchor or path in BOOK_ONLY:
        return True
    headings = re.findall(r"^#+ (.*)", FENCED_BLOCK.sub("", read(path)), re.MULTILINE)
    return any(re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") == anchor[1:] for heading in headings)


def check_sources() -> Iterator[str]:
    for page in set(files("docs/*.md", ":!*/SUMMARY.md")) - chapters().keys():
        yield f"{page} is in neither book; add it to a SUMMARY.md"
    for page in files("*.md"):
        for link in LINK_OR_CODE.finditer(read(page)):
            if link["text"] and not exists(resolve(page, link["path"]), link["anchor"]):
                yield f"{page}: {link[0]} leads nowhere; correct the link"
    # Messages, alert rules and units name pages too. The frozen programs cannot follow a page that moves.
    for path in files("*.rs", "*.toml", "*.yml", "*.service", "*.sh", "*.proto", ":!tests/compat/programs"):
        for page, anchor in re.findall(r"\b(docs/[\w/-]+\.md)(#[\w-]+)?", read(path)):
            if not exists(page, anchor):
                yield f"{path}: {page}{anchor} does not exist; restore it if a release names it"


if __name__ == "__main__":
    exit_on([*check_book(Path(sys.argv[1])), *check_sources()])
