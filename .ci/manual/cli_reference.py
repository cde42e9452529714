"""Generates the CLI reference from the help that clap renders for each subcommand."""

import re
import subprocess
import sys
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

from markup import document, fenced, prose, table

# A subcommand or an argument, and its description.
Entry = tuple[str, str]


class Help:
    """The help of one command, by section."""

    def __init__(self, programs: Path, words: list[str]) -> None:
        self.programs, self.words = programs, words
        program = programs / words[0]
        if not program.is_file():
            sys.exit(f"{program} not found; run `cargo build`, or name its directory")
        # The help shows the values of environment variables, so it gets none.
        text = subprocess.check_output([program, *words[1:], "--help"], env={}, encoding="utf-8")
        text, _, self.examples = text.partition("\nExamples:\n")
        self.about, _, text = text.partition("\nUsage: ")
        self.usage, *rest = re.split(r"\n\n(\S.*):\n", text)
        self.arguments: dict[str, list[Entry]] = {}
        self.subcommands: dict[str, list[Entry]] = {}
        for heading, section in zip(rest[::2], rest[1::2], strict=True):
            # An argument starts with `-`, `<` or `[`.
            lists_subcommands = section.lstrip()[0].isalpha()
            sections = self.subcommands if lists_subcommands else self.arguments
            sections[heading] = entries(section)

    def names_below(self) -> list[str]:
        return [name for section in self.subcommands.values() for name, _ in section if name != "help"]

    def below(self, name: str) -> "Help":
        return Help(self.programs, [*self.words, name])


def entries(section: str) -> list[Entry]:
    """Reads a list whose descriptions stand beside or below their terms."""
    found = []
    for entry in re.split(r"^ {2,6}(?=\S)", section, flags=re.MULTILINE)[1:]:
        term, description = re.split(r"\s{2,}", entry, maxsplit=1)
        found.append((term, prose(re.sub(r"\[env: (\w+)=\]", r"[env: `\1`]", description))))
    return found


def argument_table(arguments: list[Entry]) -> str:
    return table(["Argument", "Meaning"], [(f"`{term}`", text) for term, text in arguments if term != "-h, --help"])


def describe(command: Help, global_options: list[Entry]) -> Iterator[str]:
    yield f"{'#' * min(len(command.words), 3)} {' '.join(command.words)}"
    yield from map(prose, command.about.split("\n\n"))
    arguments = [it for section in command.arguments.values() for it in section if it not in global_options]
    own_arguments = argument_table(arguments)
    # The examples of a mere group repeat those of its subcommands.
    is_group = bool(command.subcommands) and not own_arguments
    if not is_group:
        yield fenced("text", [f"Usage: {command.usage}"])
        yield own_arguments
    for is_example, lines in groupby(command.examples.splitlines(), lambda line: line.startswith("  ")):
        if not is_example:
            yield prose(" ".join(lines))
        elif not is_group:
            yield fenced("sh", [line[2:] for line in lines])
    for name in command.names_below():
        yield from describe(command.below(name), global_options)


def pages(programs: Path) -> dict[str, str]:
    found = {}

    def add(name: str, title: str, blocks: list[str]) -> None:
        page = f"docs/reference/cli/{name}.md"
        found[page] = document(page, title, blocks)

    cli = Help(programs, ["quorate"])
    options = cli.arguments["Global options"]
    index = ["## Global options", argument_table(options)]
    for role, subcommands in cli.subcommands.items():
        file = role.lower().replace(" ", "-")
        blocks = ["Every subcommand also takes the [global options](README.md#global-options)."]
        for name, _ in subcommands:
            blocks += describe(cli.below(name), options)
        add(file, f"Subcommands: {role.lower()}", blocks)
        rows = [(f"[`{name}`]({file}.md#quorate-{name})", about) for name, about in subcommands]
        index += [f"## {role}", table(["Subcommand", "Purpose"], rows)]
    add("README", "Subcommands", index)

    node = Help(programs, ["quorate-node"])
    options = node.arguments["Global options"] + node.arguments["Options"]
    blocks = [prose(node.about), "## Global options", argument_table(options)]
    for name in node.names_below():
        blocks += describe(node.below(name), options)
    add("quorate-node", "quorate-node", blocks)
    return dict(sorted(found.items(), key=lambda page: not page[0].endswith("README.md")))
