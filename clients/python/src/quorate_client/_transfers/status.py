"""A transfer's status from the coordinator, checked against its ID."""

from .. import schema
from .._errors import decoding, ensure, wrong_answer
from .._intent import Prepared
from .._pins import COMMAND
from .payload import TransferIntent

# The states on the way to payment, in order.
PROGRESS = ("waiting", "approved", "signed", "sent", "included", "final")
STATES = (*PROGRESS, "void", "failed", "unknown")


class TransferStatus(schema.TransferStatus):
    """A transfer. The payment is verified against `id`; the state is a claim of the party in `vouched_by`.

    Attributes:
        state: `void` and `failed` are proven unpaid.
        closing_verified: Whether the pinned nodes' commitments prove that nothing pays under the idempotency key.
        intent: Decoded locally from the bytes that hash to `id`.
        payment: Decoded locally from `intent`.
    """

    state: schema.TransferState
    closing_verified: bool = False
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
        is_signed = any(attempt.state == "released" for attempt in answer.attempts)
        ensure(not (is_signed and answer.state == "void"), "a void transfer has a signed transaction")
    local = {"wallet": intent.wallet, "amount_text": payment.stated_amount or answer.amount_text}
    return TransferStatus.model_validate(
        {
            **dict(answer),
            **local,
            "state": _state_of(answer),
            "closing_verified": False,
            "intent": intent,
            "payment": payment,
        }
    )


def unverified(status: TransferStatus) -> TransferStatus:
    """Makes an unproven `void` or `failed` unknown, and replaces the sentences that advise a new payment."""
    changes = {
        "state": "unknown",
        "vouched_by": "coordinator",
        "unknown_reason": "closing_unverified",
        "reasons": [reason.model_copy(update={"remedy": None}) for reason in status.reasons],
        "detail": "The coordinator reports that it has ended, but the pinned nodes' commitments do not prove that.",
        "next_step": (
            "Do not refund it or send it under a new idempotency key. If a node was added or replaced, run "
            f"`{COMMAND}` and load the file; otherwise have the operators check the chain and the nodes' audit logs."
        ),
    }
    return status.model_copy(update=changes)


def _state_of(answer: schema.TransferStatus) -> str:
    """A state of a newer coordinator is `unknown`, and so is a failure that nobody has confirmed."""
    is_confirmed = answer.vouched_by in ("observers", "approvers")
    is_known = is_confirmed if answer.state == "failed" else answer.state in STATES
    return answer.state if is_known else "unknown"


def has_reached(status: TransferStatus, goal: str) -> bool:
    """Returns whether a transfer has come as far as `goal`, or cannot get there without someone acting."""
    return status.state not in PROGRESS[: PROGRESS.index(goal)]
