"""Reads the text that snapshot.py writes."""

import re
from dataclasses import dataclass

DECLARATION = re.compile(r"(?:const |async )*(fn|const|static|type|struct|enum|trait|use|macro) (\w+)")


@dataclass
class Item:
    """An item of a module. The crate's root is the module with the empty path."""

    module: str
    name: str
    declaration: str
    members: list[str]

    @property
    def path(self) -> str:
        return f"{self.module}::{self.name}".removeprefix("::")

    @property
    def text(self) -> str:
        return "\n  ".join([self.declaration, *self.members])


def read_items(snapshot: str) -> list[Item]:
    items: list[Item] = []
    module = ""
    for line in filter(None, snapshot.splitlines()):
        if line.startswith("mod "):
            module = line.removeprefix("mod ")
        elif line.startswith("  "):
            items[-1].members.append(line.strip())
        elif declared := DECLARATION.match(line):
            items.append(Item(module, declared[2], line, []))
        else:
            raise ValueError(f"unknown kind of item in `{line}`; add it to DECLARATION")
    return items


def words(text: str) -> list[str]:
    return re.findall(r"[A-Za-z_]\w*", text)
