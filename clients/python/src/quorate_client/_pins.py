"""The pins file: the nodes, wallets and watcher keys that a threshold of nodes confirmed."""

import os
from typing import Annotated, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, model_validator

from . import schema
from ._errors import FixError, decoding, ensure

COMMAND = "quorate wallet pins --out pins.json"
MAX_FILE = 16 << 20
MAX_NODES = 32

_Hex32 = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]


class WalletPin(BaseModel):
    """The values on which a wallet's addresses depend. `public_key` and `chain_code` are those at `path`."""

    model_config = ConfigDict(frozen=True)

    chain: str
    key_id: _Hex32
    scheme: str
    path: list[int]
    address: str
    public_key: str
    chain_code: _Hex32
    children: schema.WalletChildren | None = None
    suffixed_children: schema.WalletChildren | None = None

    def covers(self, index: int) -> bool:
        """Returns whether the pinned range has this deposit address."""
        children = children_of(self)
        return children is not None and children.first <= index <= children.last


def children_of(wallet: schema.Wallet | WalletPin) -> schema.WalletChildren | None:
    """Returns the range of a wallet's deposit addresses, from whichever field has it."""
    return wallet.suffixed_children or wallet.children


class Pins(BaseModel):
    """The file that `quorate wallet pins` writes.

    Attributes:
        threshold: How many of `nodes` must prove that a transfer is `void` or `failed`.
        nodes: The identity keys of the nodes that are not retired.
        watcher_keys: The keys to pass to `read_books`.
    """

    model_config = ConfigDict(frozen=True)

    format: Literal[1]
    cluster_id: str
    threshold: int = Field(ge=2)
    nodes: list[_Hex32] = Field(max_length=MAX_NODES)
    wallets: dict[str, WalletPin]
    watcher_keys: list[_Hex32]

    @model_validator(mode="after")
    def _check_nodes(self) -> Self:
        ensure(self.threshold <= len(set(self.nodes)) == len(self.nodes), "it needs a threshold of distinct nodes")
        return self

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Self:
        """Reads a pins file."""
        with (
            decoding(lambda why: not_pinned(f"cannot load the pins from {path}: {why[:500]}")),
            open(path, "rb") as file,
        ):
            text = file.read(MAX_FILE + 1)
            ensure(len(text) <= MAX_FILE, "the file is larger than 16 MiB")
            return cls.model_validate_json(text)


def not_pinned(what: str) -> FixError:
    message = f'{what}; run `{COMMAND}`, and create the client with pins=Pins.load("pins.json")'
    return FixError("not_pinned", message, field="pins")
