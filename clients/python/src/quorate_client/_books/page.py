"""The pages and rows of the books, as docs/reference/books.md specifies them."""

from typing import Annotated, Literal

from pydantic import BaseModel, BeforeValidator, Field

from .._codec import matches
from .._errors import FixError, decoding


def _from_decimal(value: object) -> object:
    return int(str(value)) if matches(value, r"-?\d{1,78}") else value


class Row(BaseModel):
    """A final change of one address's balance of one asset. It is never edited; a correction is a further row.

    Attributes:
        id: Unique in a book. A deposit has the `movement_id` of its webhooks.
        kind: The cause, such as `deposit`, `sweep` or `fee`. A newer watcher may write further kinds.
        time_ms: The block's time.
        wallet: `ID`, or `ID/7` for deposit address 7.
        asset: The asset, as in the policy.
        amount: The change, in base units; negative for a loss.
        request_id: The request for which the nodes signed the transaction.
        counterparty: The sender of a gain, or the recipient of a loss.
        marks: Warnings, such as `block_list`, `lookalike` or `unscreened`; `internal` on a payment from a watched
            address to a deposit address.
        reverses: The id of the row that this one cancels.
        block_hash: The block's hash, for coins from contracts.
    """

    id: str
    kind: str
    chain: str
    block: int
    time_ms: int
    wallet: str
    address: str
    asset: str
    amount: Annotated[int, BeforeValidator(_from_decimal)]
    transaction_hash: str | None = None
    request_id: str | None = None
    counterparty: str | None = None
    marks: list[str] = Field(default_factory=list)
    reverses: str | None = None
    block_hash: str | None = None

    @property
    def creditable(self) -> bool:
        """Whether it is a deposit to credit, once per `id`, to the owner of `address`. Check `marks` first."""
        return self.kind == "deposit" and self.amount > 0 and self.reverses is None


class ChainProgress(BaseModel):
    """The extent of the books on one chain.

    Attributes:
        opened_block: The last block before the books.
        block: The last block whose transactions are booked.
        reconciled_block: Every balance was compared with the chain at this block or a later one.
    """

    chain: str
    opened_block: int
    opened_ms: int
    block: int
    block_hash: str
    block_ms: int
    reconciled_block: int | None = None
    reconciled_ms: int | None = None


class Page(BaseModel):
    version: Literal[1, 2]
    cluster_id: str
    book: Annotated[str, Field(pattern="^[0-9a-f]{32}$")]
    number: int
    previous: str | None = None
    issued_ms: int
    chains: list[ChainProgress]
    rows: list[Row]

    @property
    def credits_own_payment(self) -> bool:
        """Whether it has a deposit from a watched address."""
        return any(row.creditable and "internal" in row.marks for row in self.rows)


def decode_page(text: str) -> Page:
    """Decodes a page that is known to be the watcher's."""
    message = "a signed page of the books has an unknown format; upgrade this client"
    with decoding(lambda _: FixError("unknown_format", message)):
        return Page.model_validate_json(text, strict=True)
