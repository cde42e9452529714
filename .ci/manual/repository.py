"""The repository's files, and their places in the book."""

import posixpath
import re
import subprocess
import sys
from collections.abc import Iterable
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FENCED_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
# Code is matched too, without groups, so that nothing inside it counts as a link.
LINK_OR_CODE = re.compile(
    FENCED_BLOCK.pattern + r"|`[^`]*`|\[(?P<text>(?:`[^`]*`|[^\[\]`])*)\]"
    r"\((?P<path>[^\s():#]*)(?P<anchor>#[^\s()]*)?\)",
    FENCED_BLOCK.flags,
)
CONFIG_PAGES = {
    "signer-node/node.full.toml": "docs/reference/config/node.md",
    "coordinator/coordinator.full.toml": "docs/reference/config/coordinator.md",
    "chain-services/relayer/relayer.full.toml": "docs/reference/config/relayer.md",
    "chain-services/watcher/watcher.full.toml": "docs/reference/config/watcher.md",
}
# The manual for users, and the book for auditors, which is built into the manual's folder of that name.
MANUAL, AUDITORS = "docs", "docs/internals"
ALERTS = "docs/reference/alerts.md"
FUZZ_TARGETS = "docs/internals/fuzz-targets.md"
MUTANTS = "docs/internals/mutant-list.md"
TEMPLATES = "docs/internals/system-templates.md"
# Pages that only the book has, by their sources. Markdown links to the source, and the book to the page.
# SUMMARY.md can list only a file, so the fuzz targets also go by their manifest.
BOOK_ONLY = CONFIG_PAGES | {
    "deploy/prometheus/alerts.yml": ALERTS,
    "fuzz/Cargo.toml": FUZZ_TARGETS,
    "fuzz/fuzz_targets": FUZZ_TARGETS,
    "evidence/mutants/mutants_node.toml": MUTANTS,
    "evidence/mutants/mutants_policy.toml": MUTANTS,
    "tests/system/templates.py": TEMPLATES,
}


def files(*patterns: str) -> list[str]:
    """Lists the regular files that git does not ignore."""
    command = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns]
    listed = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return [path for path in listed if (ROOT / path).is_file() and not (ROOT / path).is_symlink()]


def read(path: str) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


def resolve(page: str, link: str) -> str:
    """Returns the path that a relative link on a page leads to."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link)) if link else page


def relative(page: str, target: str) -> str:
    """Returns the link from a page to a path."""
    return posixpath.relpath(target, posixpath.dirname(page) or ".")


@cache
def chapters() -> dict[str, str]:
    """Maps each file that a SUMMARY.md lists to its book."""
    found: dict[str, str] = {}
    for book in (MANUAL, AUDITORS):
        summary = f"{book}/SUMMARY.md"
        links = LINK_OR_CODE.finditer(read(summary))
        found |= {resolve(summary, link["path"]): book for link in links if link["path"]}
    return found


def book_path(path: str) -> str:
    """Returns a file's path in the built books. Pages outside docs/ go below their book's `repository`."""
    path = BOOK_ONLY.get(path, path)
    if not path.startswith("docs/"):
        path = f"{chapters()[path]}/repository/{path}"
    return path.removeprefix("docs/").replace("README.md", "index.md")


def exit_on(problems: Iterable[str]) -> None:
    if report := "\n".join(sorted(set(problems))):
        sys.exit(report)
