"""Copies the snapshots in one folder to another, without the parts of the inner crates that are not for users."""

import re
import sys
from itertools import groupby
from pathlib import Path

from items import Item, read_items, words

# The modules that the user docs, the READMEs and the examples use.
USERS_MODULES = {
    "policy": r"approval|chain|initiator|solana(::build)?|statement(::reshare)?|transaction",
    "proto": r"books|v1::(?!node_)\w+_client",
    "tls": r"acceptor|nested|pki",
}


def used_types(item: Item) -> set[str]:
    """Returns the capitalised words of an item, except the names of its variants."""
    members = [re.sub(r"^\w+", "", member) for member in item.members]
    return {word for line in (item.declaration, *members) for word in words(line) if word[0].isupper()}


def users_items(items: list[Item], modules: str, client: list[Item]) -> list[Item]:
    """Selects the users' modules, the types in the client's signatures, and the gRPC messages inside those."""
    own_types = {item.name for item in client if not item.declaration.startswith("use ")}
    client_types = {name for item in client for name in used_types(item)} - own_types
    items = [item for item in items if not item.module.endswith("_server")]
    selected = [item for item in items if re.fullmatch(modules, item.module) or item.name in client_types]

    # The other messages of `v1` pass only between the cluster's own services.
    messages = {item.name: item for item in items if item.module == "v1" and item not in selected}
    unread = [item for item in selected if item.module.startswith("v1")]
    while unread:
        for name in used_types(unread.pop()):
            if message := messages.pop(name, None):
                selected.append(message)
                unread.append(message)

    return [item for item in items if item in selected]


def snapshot_of(items: list[Item]) -> str:
    lines = []
    for module, members in groupby(items, lambda item: item.module):
        if module:
            lines.append(f"\nmod {module}")
        lines += [item.text for item in members]
    return "\n".join(lines).lstrip() + "\n"


def main(snapshots: Path, baseline: Path) -> None:
    client = read_items((snapshots / "client.txt").read_text())
    for file in snapshots.iterdir():
        items = read_items(file.read_text())
        if modules := USERS_MODULES.get(file.stem):
            items = users_items(items, modules, client)
        (baseline / file.name).write_text(snapshot_of(items))


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
