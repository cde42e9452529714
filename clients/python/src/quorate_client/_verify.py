"""Between the coordinator's answer and the caller: no signature passes that was not verified here."""

from dataclasses import dataclass

from . import schema
from ._errors import StopError, decoding, ensure, wrong_answer
from ._status import Status, obstacle, read_status
from ._wallet import Wallet, plan


@dataclass(frozen=True)
class Released:
    """Signatures that verified on this side, and the transaction that they complete.

    Attributes:
        signed_tx: Ready for its chain. Of a message, the signature as the chain's contracts and programs take it.
        signatures: One; on Bitcoin one for each input. 64 bytes, and behind those of ECDSA the recovery id.
        wallet: Under whose key they verified.
    """

    signed_tx: bytes
    signatures: tuple[bytes, ...]
    wallet: Wallet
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
