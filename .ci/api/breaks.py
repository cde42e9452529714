"""Prints what today's API breaks in the baseline, and fails unless the changelog's unreleased section names each item.

Usage: breaks.py BASELINE TODAY CHANGELOG, of which the first two are folders of snapshots.
"""

import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path

from items import DECLARATION, Item, read_items, words

NON_EXHAUSTIVE = " #[non_exhaustive]"


@dataclass
class Definition:
    """A module, item, field, variant, method or trait impl."""

    signature: str = ""
    #: The form in which a program can build, match or implement all of it. Empty if it is not exhaustive.
    exhaustive_form: str = ""
    #: Whether such a program must mention this member.
    is_required: bool = False
    members: dict[str, "Definition"] = field(default_factory=dict)


@dataclass(frozen=True)
class Break:
    module: str
    #: The item and its member, or nothing if the whole module is gone.
    names: tuple[str, ...]
    change: str

    @property
    def path(self) -> str:
        return "::".join(filter(None, (self.module, *self.names)))

    @property
    def changelog_words(self) -> set[str]:
        """The words by which the changelog names the item: for `Client::wait`, both."""
        names = self.names or self.module.split("::")[-1:]
        return {word for name in names for word in words(name.removeprefix("impl "))[:1]}


def split_list(text: str) -> list[str]:
    """Splits at the commas outside brackets."""
    parts = [""]
    depth = 0
    for token in re.findall(r"->|, |.", text):
        depth += (token in "<([{") - (token in ">)]}")
        if token == ", " and depth == 0:
            parts.append("")
        else:
            parts[-1] += token
    return list(filter(None, parts))


def with_fields(declaration: str) -> Definition:
    """Reads a struct or a variant."""
    signature = declaration.removesuffix(NON_EXHAUSTIVE)
    if named := re.fullmatch(r"(.*?) \{ (.*) \}", signature):
        signature, form = named[1], "named fields"
        fields = {part.partition(": ")[0]: part for part in split_list(named[2])}
    elif unnamed := re.fullmatch(r"([\w ]+(?:<.*?>)?)\((.*)\)", signature):
        signature, form = unnamed[1], "unnamed fields"
        fields = {str(index): part for index, part in enumerate(split_list(unnamed[2]))}
    else:
        form, fields = "no fields", {}

    is_exhaustive = ".." not in fields.values() and not declaration.endswith(NON_EXHAUSTIVE)
    members = {name: Definition(text, is_required=True) for name, text in fields.items() if text != ".."}
    return Definition(signature, form if is_exhaustive else "", members=members)


def read_members(line: str, is_in_trait: bool) -> Iterator[tuple[str, Definition]]:
    if line.startswith("impl "):
        for trait in split_list(line.removeprefix("impl ")):
            yield f"impl {trait.partition(' {')[0]}", Definition(trait)
    elif declared := DECLARATION.match(line):
        has_default = not line.endswith(";") if declared[1] == "fn" else " = " in line
        yield declared[2], Definition(line, is_required=is_in_trait and not has_default)
    else:
        yield words(line)[0], replace(with_fields(line), is_required=True)


def read_definition(item: Item) -> Definition:
    declaration = item.declaration
    is_trait = declaration.startswith("trait ")
    if declaration.startswith("struct "):
        definition = with_fields(declaration)
    elif declaration.startswith("enum ") and not declaration.endswith(NON_EXHAUSTIVE):
        definition = Definition(declaration, "variants")
    elif is_trait and "Sealed" not in words(declaration):
        definition = Definition(declaration, "methods")
    else:
        definition = Definition(declaration.removesuffix(NON_EXHAUSTIVE))

    for line in item.members:
        for name, member in read_members(line, is_trait):
            # A method may have the name of a field, or of a method in another impl block.
            while name in definition.members:
                name += "()"
            definition.members[name] = member
    return definition


def read_modules(snapshot: str) -> dict[str, Definition]:
    """A re-export counts as the item itself, so it does not matter under which of its paths a snapshot lists it."""
    items = {item.path: item for item in read_items(snapshot)}
    modules: dict[str, Definition] = {}
    for item in items.values():
        target = items.get(item.declaration.removeprefix(f"use {item.name} = "), item)
        modules.setdefault(item.module, Definition()).members[item.name] = read_definition(target)
    return modules


def is_compatible(old: str, new: str, removed: set[str]) -> bool:
    """Compares two signatures. Those that only follow the renaming of a type add nothing to that type's break."""
    if not old.startswith("const "):
        new = new.removeprefix("const ")
    # A required method may gain a default.
    if not new.endswith(";"):
        old = old.removesuffix(";")

    old_tokens, new_tokens = (re.findall(r"\w+|\S", signature) for signature in (old, new))
    if len(old_tokens) != len(new_tokens):
        return False
    return all(before == after or before in removed for before, after in zip(old_tokens, new_tokens, strict=True))


def compare(
    old: Definition, new: Definition | None, names: tuple[str, ...], removed: set[str]
) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yields the names and the change of each break in a definition."""
    if new is None:
        if not old.signature.startswith("!"):
            yield names, "removed"
        return

    if not is_compatible(old.signature, new.signature, removed):
        yield names, f"changed from `{old.signature}` to `{new.signature}`"
    if old.exhaustive_form and not new.exhaustive_form:
        yield names, "no longer exhaustive"
    elif old.exhaustive_form not in ("", new.exhaustive_form):
        yield names, f"changed from {old.exhaustive_form} to {new.exhaustive_form}"

    for name, member in old.members.items():
        yield from compare(member, new.members.get(name), (*names, name), removed)

    is_exhaustive = old.exhaustive_form != "" and old.exhaustive_form == new.exhaustive_form
    for name in sorted(new.members.keys() - old.members.keys()):
        if name.startswith("impl !"):
            yield (*names, name), "added"
        elif is_exhaustive and new.members[name].is_required:
            yield (*names, name), "added to an exhaustive item"


def find_breaks(baseline: dict[str, str], today: dict[str, str]) -> list[Break]:
    """Compares the snapshots of each crate."""
    old, new = (
        {
            f"{crate}::{path}".removesuffix("::"): module
            for crate, snapshot in snapshots.items()
            for path, module in read_modules(snapshot).items()
        }
        for snapshots in (baseline, today)
    )
    removed_types = {
        name
        for path, module in old.items()
        for name in module.members.keys() - new.get(path, Definition()).members.keys()
        if name[0].isupper()
    }
    return [
        Break(path, names, change)
        for path, module in old.items()
        for names, change in compare(module, new.get(path), (), removed_types)
    ]


def unreleased_entries(changelog: str) -> list[set[str]]:
    """Returns the words in code spans of each paragraph, list item and table row of the unreleased version."""
    section = re.search(r"^## [^\n]*unreleased[^\n]*\n(.*?)(?=^## |\Z)", changelog, re.MULTILINE | re.DOTALL)
    entries = re.split(r"\n\n|\n(?= *(?:[*|-]|\d+\.) )", section[1]) if section else []
    return [set(words(" ".join(re.findall(r"`([^`]+)`", entry)))) for entry in entries]


def is_named(found: Break, entries: list[set[str]]) -> bool:
    return any(found.changelog_words <= entry for entry in entries)


def read_snapshots(folder: Path) -> dict[str, str]:
    return {file.stem: file.read_text() for file in sorted(folder.iterdir())}


def main(baseline: Path, today: Path, changelog: Path) -> None:
    breaks = find_breaks(read_snapshots(baseline), read_snapshots(today))
    entries = unreleased_entries(changelog.read_text())
    unnamed = [found for found in breaks if not is_named(found, entries)]

    for found in breaks:
        print(f"{'UNNAMED' if found in unnamed else 'named  '} {found.path}: {found.change}")
    if unnamed:
        sys.exit(
            f"the changelog does not name {len(unnamed)} of {len(breaks)} breaks; undo each, or give it an upgrade "
            f"step in the unreleased section of {changelog}, with the item and its member in backticks"
        )
    print(f"{len(breaks)} breaks since the latest release; the changelog names them all")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
