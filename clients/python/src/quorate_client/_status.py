"""A request's status from the coordinator, checked against its ID and without unverified signatures."""

from . import schema
from ._errors import NOT_PROOF, AskError, FixError, QuorateError, RetryError, decoding, ensure, wrong_answer
from ._intent import Prepared

# Leaves room for the warnings in an error's message.
MAX_REASONS = 1_500


class Status(schema.Request):
    """A request as the coordinator sees it.

    `signatures` and `signed_tx` are always empty here: a `Released` has the verified values.

    Attributes:
        intent: Decoded locally from the bytes that hash to `id`.
    """

    intent: schema.Intent

    @property
    def has_ended(self) -> bool:
        return self.state in ("released", "denied", "expired", "cancelled", "failed")

    @property
    def wants_blockhash(self) -> bool:
        """Returns whether the request needs only a recent blockhash."""
        return self.state == "announced" and any(reason.code == "blockhash_missing" for reason in self.reasons)


def read_status(request: str, answer: schema.Request) -> Status:
    with decoding(wrong_answer):
        signed = Prepared(bytes.fromhex(answer.signed_intent))
        intent = signed.intent
        ensure(answer.id == signed.id == request, f"it is about another request than {request}")
        wallet_id = intent.wallet.partition("/")[0]
        agrees = answer.wallet == wallet_id and answer.idempotency_key == intent.idempotency_key
        ensure(agrees, "it contradicts its intent")
    return Status.model_validate({**dict(answer), "signatures": [], "signed_tx": None, "intent": intent})


def obstacle(status: Status) -> QuorateError:
    """Returns the error for a request that has not been released."""
    failure = status.failure
    why = [part for part in (failure.message, *failure.reasons, failure.hint) if part] if failure else []
    why += [part for reason in status.reasons for part in (reason.message, reason.remedy) if part]
    message = "; ".join([f"request {status.id} is {status.state}", *why])[:MAX_REASONS]
    if status.replaces and status.replaces not in message:
        message += f"; it replaces request {status.replaces[:64]}, which may be signed and can still be confirmed"
    if status.state == "announced":
        return AskError("not_yet", message, status=status)
    if not status.has_ended:
        return RetryError("deadline", message, status=status)
    return FixError("denied" if status.state == "denied" else "ended", f"{message}; {NOT_PROOF}", status=status)
