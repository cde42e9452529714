"""Verifies every signature from the coordinator before it is returned to the caller."""

from dataclasses import dataclass

from . import schema
from ._errors import StopError, decoding, ensure, wrong_answer
from ._status import Status, obstacle, read_status
from ._wallet import Wallet, plan


@dataclass(frozen=True)
class Released:
    """Locally verified signatures, and the signed transaction.

    Attributes:
        signed_tx: Ready to broadcast. For a message, the signature in the format that the chain's programs accept.
        signatures: One signature, or one per input on Bitcoin. Each has 64 bytes, plus a recovery id for ECDSA.
        wallet: The wallet under whose key they were verified; `None` if it has no pin.
    """

    signed_tx: bytes
    signatures: tuple[bytes, ...]
    wallet: Wallet | None
    status: Status


def verify(request: str, answer: schema.Request, wallet: Wallet) -> Released:
    status = read_status(request, answer)
    if status.state != "released":
        raise obstacle(status)
    intent = status.intent
    if (intent.wallet, intent.key_id, intent.chain) != (wallet.id, wallet.key_id, wallet.chain):
        raise wrong_answer(f"wallet {wallet.id} does not have the intent's key {intent.key_id} on {intent.chain}")
    forged = f"this is not what was submitted, signed by wallet {wallet.id}"
    with decoding(lambda why: StopError("bad_signature", f"{forged}: {why}", status=status)):
        signatures = tuple(map(bytes.fromhex, answer.signatures))
        claimed = bytes.fromhex(answer.signed_tx or "")
        signed_tx = plan(wallet, bytes.fromhex(intent.raw_tx))(signatures, claimed)
        ensure(signed_tx == claimed, "the signed transaction is another one")
    return Released(signed_tx, signatures, wallet, status)
