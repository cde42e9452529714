"""The repository's files, and their places in the book."""

import posixpath
import re
import subprocess
import sys
from collections.abc import Iterable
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
FUZZ_TARGETS = "docs/internals/fuzz-targets.md"
MUTANTS = "docs/internals/mutant-list.md"
TEMPLATES = "docs/internals/system-templates.md"
# Pages that only the book has, by their sources. Markdown links to the source, and the book to the page.
# SUMMARY.md can list only a file, so the fuzz targets also go by their manifest.
BOOK_ONLY = CONFIG_PAGES | {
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


def chapters() -> set[str]:
    """Returns the files that SUMMARY.md lists."""
    summary = "docs/SUMMARY.md"
    links = LINK_OR_CODE.finditer(read(summary))
    return {resolve(summary, link["path"]) for link in links if link["path"]}


def book_path(path: str) -> str:
    """Returns a file's path in the book. Pages outside docs/ go below `repository`."""
    path = BOOK_ONLY.get(path, path)
    inside = path.removeprefix("docs/") if path.startswith("docs/") else f"repository/{path}"
    return inside.replace("README.md", "index.md")


def exit_on(problems: Iterable[str]) -> None:
    if report := "\n".join(sorted(set(problems))):
        sys.exit(report)
