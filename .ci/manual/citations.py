"""Checks that the source paths, tests and cargo targets that Markdown cites exist."""

import posixpath
import re
import tomllib
from collections.abc import Iterator

from repository import FENCED_BLOCK, exit_on, files, read

PATH = re.compile(r"(?<![\w./$*}-])(?:[\w.-]+/)*[\w.@-]+/?(?![\w./*{@-])")
SOURCE_SUFFIXES = (".rs", ".py", ".sh", ".mjs", ".proto", ".lean")
# A name of four or more words is taken for a test's.
LONG_NAME = re.compile(r"`(?:\w+::)*([a-z][a-z0-9]*(?:_[a-z0-9]+){3,})`")
CARGO = re.compile(r"cargo (test|nextest run|run|bench|build|doc) ([^`#|\n]*)")
TARGET_FOLDERS = {"test": "tests", "bench": "benches", "example": "examples"}
# Names that look like source paths: suffixes, build products, the guide's made-up chain, third-party names, and
# the files of a cluster's directory.
NOT_SOURCES = re.compile(
    r"\.\w+|.*/(dist|target|artifacts)/.*|.*acme.*|.*\.cpp|web3\.py|up\.sh"
    r"|coordinator/(audit|coordinator\.toml|.*\.key)"
)
OPTION_WITH_VALUE = re.compile(
    r"(?<!\S)(?:-p|-E|--(?:test|bin|example|features|profile|manifest-path|run-ignored)) \S+"
)


class Sources:
    """The paths, words and packages of the repository."""

    def __init__(self) -> None:
        self.paths = files()
        self.top_folders = tuple({path.split("/")[0] + "/" for path in self.paths if "/" in path})
        self.listing = "".join(f"/{path}/\n" for path in self.paths)
        code = files(*(f"*{suffix}" for suffix in SOURCE_SUFFIXES), "*.ts", "*.yml", ".ci/parts/*")
        self.words = {path: set(re.findall(r"\w+", read(path))) for path in code}
        self.all_words = set[str]().union(*self.words.values())
        manifests = {path: tomllib.loads(read(path)) for path in files("*/Cargo.toml")}
        self.packages = {
            manifest["package"]["name"]: (posixpath.dirname(path), manifest)
            for path, manifest in manifests.items()
            if "package" in manifest
        }

    def lacks_path(self, path: str) -> bool:
        """A page may give a path from any folder, as a table does below its header."""
        is_source = path.endswith(SOURCE_SUFFIXES) or path.startswith(self.top_folders)
        return is_source and f"/{path.rstrip('/')}/" not in self.listing

    def unknown_arguments(self, subcommand: str, arguments: str) -> Iterator[str]:
        folder = ""
        for package in re.findall(r"(?<!\S)-p ([a-z-]+)", arguments):
            if package not in self.packages:
                yield package
                continue
            folder, manifest = self.packages[package]
            if package == "quorate-core-tests":
                folder = "mpc-core"
            for kind, name in re.findall(r"--(test|bench|example) (\w+)", arguments):
                stem = f"{folder}/{TARGET_FOLDERS[kind]}/{name}"
                is_discovered = manifest["package"].get(f"auto{TARGET_FOLDERS[kind]}", True) and (
                    f"{stem}.rs" in self.paths or f"{stem}/main.rs" in self.paths
                )
                if not is_discovered and all(it["name"] != name for it in manifest.get(kind, [])):
                    yield name
        if subcommand in ("test", "nextest run"):
            words = "\n".join("\n".join(found) for path, found in self.words.items() if path.startswith(folder))
            for test_filter in re.findall(r"(?<!\S)[a-z][\w:]*", OPTION_WITH_VALUE.sub("", arguments)):
                yield from (name for name in test_filter.split("::") if name not in words)


def check(page: str, text: str, sources: Sources) -> Iterator[str]:
    code = FENCED_BLOCK.findall(text) + re.findall(r"`([^`]+)`", FENCED_BLOCK.sub("", text))
    for path in PATH.findall("\n".join(code)):
        if not NOT_SOURCES.fullmatch(path) and sources.lacks_path(path.removeprefix("./")):
            yield f"{page}: the path {path} does not exist; correct it"
    for name in LONG_NAME.findall(text):
        # Metric names are built from pieces; end-to-end tests compare them with scrapes.
        if not name.startswith("quorate_") and name not in sources.all_words:
            yield f"{page}: no source has the name {name}; correct it"
    for command in CARGO.finditer(text.replace("\\\n", "").replace("cargo test-crate ", "cargo test -p ")):
        for name in sources.unknown_arguments(command[1], command[2]):
            yield f"{page}: `{command[0]}` names {name}, which does not exist; correct it"


def check_all() -> Iterator[str]:
    sources = Sources()
    for page in files("*.md"):
        yield from check(page, read(page), sources)


if __name__ == "__main__":
    exit_on(check_all())
