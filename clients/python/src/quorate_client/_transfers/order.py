"""Validates a transfer as the caller wrote it, and checks the coordinator's conversion against it."""

from dataclasses import KW_ONLY, dataclass
from datetime import timedelta

from .. import schema
from .._codec import matches
from .._errors import StopError, decoding, ensure, malformed, wrong_answer
from .._intent import check_idempotency_key
from .._selector import parse_selector
from .._wallet import Wallet
from .payload import TransferIntent

TEXT = r"[ -~]{1,192}"
COIN_DECIMALS = {"bitcoin": 8, "ethereum": 18, "solana": 9, "tron": 6}
# Base units, or a number and a symbol. Commas separate thousands only.
FEE_CAP = r"\d+|(\d+|[1-9]\d{0,2}(,\d{3})+)(\.\d+)? [\w.+-]+"
# The policy names the coin, so any other symbol is read as the coin. These would then be far too large.
SUBUNIT = r"(?i).* ([gkm]?wei|lamports?|sat(oshi)?s?|sun)"
# The addresses whose letter case has no meaning.
SINGLE_CASE = {"bitcoin": r"(BC|TB|BCRT)1[0-9A-Z]+", "ethereum": r"0x([0-9a-f]+|[0-9A-F]+)"}


@dataclass(frozen=True)
class TransferOrder:
    """A payment for the relayer to make.

    Attributes:
        wallet: The wallet's id in the policy. `ID/7` sends from its deposit address 7; `ID/to/7` funds that address.
        amount: A number and its unit, such as `25 USDC`.
        recipient: The recipient's address. It can be omitted for `ID/to/7`.
        idempotency_key: The caller's unique identifier for the payment.
        memo: A memo that goes on the chain, where the chain supports one.
        fee_cap: The highest fee, such as `0.002 ETH`; the wallet's limit by default.
        note: One line for the approvers.
        lifetime: How long transactions may be signed for it. By default a day plus the policy's delay.
    """

    wallet: str
    amount: str
    recipient: str | None = None
    _: KW_ONLY
    idempotency_key: str
    memo: str = ""
    fee_cap: str | None = None
    note: str = ""
    lifetime: timedelta | None = None


def check_order(order: TransferOrder) -> None:
    derives_recipient = parse_selector(order.wallet).to_child is not None and order.recipient is None
    check_idempotency_key(order.idempotency_key)
    if not matches(order.amount, TEXT):
        raise malformed("amount", 'must be an ASCII string such as "25 USDC"')
    if not (derives_recipient or matches(order.recipient, r"[!-~]{1,192}")):
        raise malformed("recipient", "must be an address, without spaces")
    if not matches(order.memo, r"[ -~]{0,80}"):
        raise malformed("memo", "must be at most 80 printable ASCII characters")
    cap = order.fee_cap
    if cap is not None and not (matches(cap, TEXT) and matches(cap, FEE_CAP) and not matches(cap, SUBUNIT)):
        raise malformed("fee_cap", 'must be an amount of the chain\'s coin, such as "0.002 ETH"')


def recipient_of(order: TransferOrder, wallet: Wallet) -> str:
    """Returns the caller's recipient, or else derives the deposit address that the selector names."""
    if order.recipient is not None:
        return order.recipient
    to_child = parse_selector(order.wallet).to_child
    if not wallet.deposit_key or to_child is None:
        raise malformed("recipient", "is required")
    return wallet.deposit_key.address(to_child)


def is_same_address(chain: str, written: str, canonical: str) -> bool:
    """Compares addresses. Letter case is ignored only for hexadecimal and bech32 written in a single case."""
    pattern = SINGLE_CASE.get(chain.partition(":")[0])
    is_caseless = pattern is not None and matches(written, pattern)
    return written == canonical or (is_caseless and written.lower() == canonical.lower())


def read_conversion(order: TransferOrder, wallet: Wallet, answer: schema.PreparedTransfer) -> TransferIntent:
    """Builds the payment to sign.

    The coordinator is trusted for none of it: recipient and fee cap are checked here, and the nodes check asset and
    amount against the stated amount.
    """
    if (answer.chain, answer.key_id) != (wallet.chain, wallet.key_id):
        raise StopError("wrong_key", f"wallet {wallet.id} now has another key or chain; check the policy")
    written, recipient, fee_cap = recipient_of(order, wallet), answer.recipient, None
    with decoding(wrong_answer):
        ensure(matches(answer.asset, TEXT), "the asset is invalid")
        ensure(is_same_address(wallet.chain, written, recipient), f"the recipient is {recipient} instead of {written}")
        if order.fee_cap is not None:
            fee_cap = _read_amount(answer.fee_cap or "")
            expected = _coin_amount(wallet.chain, order.fee_cap)
            ensure(fee_cap == expected, f"a fee cap of {fee_cap} base units is not {order.fee_cap}")
        return TransferIntent(answer.asset, _read_amount(answer.amount), order.amount, recipient, order.memo, fee_cap)


def _read_amount(text: str) -> int:
    ensure(matches(text, r"\d{1,78}") and int(text) < 2**256, "an amount is invalid")
    return int(text)


def _coin_amount(chain: str, text: str) -> int:
    """Converts a written amount of the chain's coin to base units."""
    number, _, symbol = text.partition(" ")
    whole, _, fraction = number.partition(".")
    decimals = COIN_DECIMALS[chain.partition(":")[0]] if symbol else 0
    digits = fraction.rstrip("0")
    ensure(len(digits) <= decimals, f"it accepts the invalid fee cap {text}")
    return int(whole.replace(",", "") + digits.ljust(decimals, "0"))
