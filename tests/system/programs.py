"""The binaries under test."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

#: The subcommands of `quorate` that use a node's store, and their names in `quorate-node`.
NODE_SUBCOMMANDS = {
    ("node", "run"): ("run",),
    ("node", "recover"): ("recover",),
    ("backup", "create"): ("backup", "create"),
    ("backup", "restore"): ("backup", "restore"),
}


@dataclass(frozen=True)
class Programs:
    """A `quorate` binary, and optionally the `quorate-node` that replaces it on the nodes' hosts."""

    quorate: Path
    node: Path | None
    #: The binaries that an upgrade installs, if these are the latest release.
    successor: "Programs | None" = None

    def command(self, words: Sequence[str]) -> list[str]:
        """Returns the command line for the arguments of a `quorate` subcommand."""
        for old, new in NODE_SUBCOMMANDS.items():
            if self.node and tuple(words[: len(old)]) == old:
                return [str(self.node), *new, *words[len(old) :]]
        return [str(self.quorate), *words]
