"""What a failed check says: docs/internals/specification.md, chapter 6, "Failed checks"."""


class Fault(Exception):
    """Names the check, the node id of the culprit if one is known, and whether the setup with it is poisoned."""

    def __init__(self, check: str, culprit: bytes | None = None, *, poisons: bool = False) -> None:
        super().__init__(check)
        self.check = check
        self.culprit = culprit
        self.poisons = poisons
