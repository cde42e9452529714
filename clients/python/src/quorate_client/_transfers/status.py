"""A transfer's status from the coordinator, checked against its ID."""

from .. import schema
from .._errors import decoding, ensure, wrong_answer
from .._intent import Prepared
from .payload import TransferIntent

# The states on the way to payment, in order.
PROGRESS = ("waiting", "approved", "signed", "sent", "included", "final")
STATES = (*PROGRESS, "void", "failed", "unknown")


class TransferStatus(schema.TransferStatus):
    """A transfer. The payment is verified against `id`; the state is a claim of the party in `vouched_by`.

    Attributes:
        state: Only `void` means that the transfer can never be paid.
        intent: Decoded locally from the bytes that hash to `id`.
        payment: Decoded locally from `intent`.
    """

    state: schema.TransferState
    intent: schema.Intent
    payment: TransferIntent


def read_transfer(transfer: str, answer: schema.TransferStatus) -> TransferStatus:
    with decoding(wrong_answer):
        signed = Prepared(bytes.fromhex(answer.signed_intent))
        intent = signed.intent
        ensure(answer.id == signed.id == transfer, f"it is about another transfer than {transfer}")
        payment = TransferIntent.decode(bytes.fromhex(intent.raw_tx))
        agrees = (
            all(getattr(answer, field) == getattr(intent, field) for field in ("chain", "initiator", "idempotency_key"))
            and (answer.asset, answer.amount) == (payment.asset, str(payment.amount))
            and (answer.recipient, answer.memo or "") == (payment.recipient, payment.memo)
        )
        ensure(agrees, "it contradicts its intent")
    # A newer coordinator may have more states.
    state = answer.state if answer.state in STATES else "unknown"
    local = {"wallet": intent.wallet, "state": state, "intent": intent, "payment": payment}
    return TransferStatus.model_validate({**dict(answer), **local})


def has_reached(status: TransferStatus, goal: str) -> bool:
    """Returns whether a transfer has come as far as `goal`, or cannot get there without someone acting."""
    return status.state not in PROGRESS[: PROGRESS.index(goal)]
