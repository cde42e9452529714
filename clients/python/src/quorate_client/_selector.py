"""Wallet selectors, which name a wallet's deposit addresses."""

import re
from typing import NamedTuple

from ._codec import identifier
from ._errors import malformed

LAST_INDEX = 2**31 - 1
_SELECTOR = re.compile(r"([^/]*)(?:/(0|[1-9][0-9]{0,9}))?(?:/to/(0|[1-9][0-9]{0,9}))?")


class WalletSelector(NamedTuple):
    """The `wallet` of a request: `ID`, `ID/7`, `ID/to/9` or `ID/7/to/9`.

    Attributes:
        child: The deposit address that sends; `None` for the main address.
        to_child: The deposit address that receives.
    """

    id: str
    child: int | None
    to_child: int | None


def parse_selector(text: str) -> WalletSelector:
    if isinstance(text, str) and (found := _SELECTOR.fullmatch(text)):
        child, to_child = (None if part is None else int(part) for part in found.group(2, 3))
        if max(child or 0, to_child or 0) <= LAST_INDEX:
            return WalletSelector(identifier("wallet", found[1]), child, to_child)
    raise malformed("wallet", "must be ID, ID/7, ID/to/9 or ID/7/to/9, with indices below 2^31")
