"""Errors, sorted by what the caller does next."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._status import Status

MAX_MESSAGE = 2_000
# Goes with every request that has no signature to show. Another version of the payment may be signed, and after a
# database failover so may an earlier request with the same idempotency key.
NOT_PROOF = (
    "this is no proof that the payment was never signed; "
    "check the chain and the nodes' audit logs before you pay it another way"
)


class QuorateError(Exception):
    """Why a call gave no result. The subclass is the decision that a backend has to take.

    Attributes:
        code: A stable word for programs.
        field: The field that is wrong.
        request: The request that it is about; of a `conflict`, the one that has the idempotency key.
        status: That request as it was last seen, with its reasons and what it needs.
        after: For how many seconds the service asks to be left alone.
    """

    def __init__(
        self,
        code: str,
        message: str,
        *,
        field: str | None = None,
        request: str | None = None,
        status: "Status | None" = None,
        after: float = 0,
    ) -> None:
        # Messages quote the service, and end up in logs and on terminals.
        self.message = "".join(c if c.isprintable() else "\ufffd" for c in message[:MAX_MESSAGE])
        super().__init__(code, self.message)
        self.code = code
        self.field = field
        self.request = status.id if status else request
        self.status = status
        self.after = after

    def __str__(self) -> str:
        return self.message


class AskError(QuorateError):
    """Nothing is wrong: people or time are missing. Tell the approvers, and wait again."""


class FixError(QuorateError):
    """These bytes, this identity or these options will not work; correct them first.

    `status` tells how a request ended. No error proves that the payment was never signed.
    """


class RetryError(QuorateError):
    """The outcome is not known. Make the same call later, never one under a new idempotency key."""


class StopError(QuorateError):
    """No honest cluster answers like this. Do not retry; keep the logs and find out why."""


def malformed(field: str, rule: str) -> FixError:
    return FixError("malformed", f"{field} {rule}", field=field)


def wrong_answer(what: str) -> StopError:
    return StopError("wrong_answer", f"the service's answer cannot be right: {what}")


def outcome_unknown(request: str, cause: FixError | RetryError, status: "Status | None" = None) -> RetryError:
    """A failed call about a request that the cluster may have. Its refusal must not pass for that of the payment."""
    code = cause.code if isinstance(cause, RetryError) else "outcome_unknown"
    message = f"request {request} may have been paid; a call about it failed: {cause}"
    return RetryError(code, message, request=request, status=status, field=cause.field, after=cause.after)


def key_taken(request: str) -> FixError:
    message = f"request {request} has this idempotency key and may have been paid, whatever its state"
    return FixError("conflict", message, request=request)


def words(error: Exception) -> str:
    return " ".join(str(error).split()) or type(error).__name__


@contextmanager
def decoding(blame: Callable[[str], QuorateError]) -> Iterator[None]:
    """Whatever a decoder raises becomes the error that says whose bytes were wrong."""
    try:
        yield
    except Exception as error:
        raise blame(words(error)) from error


@contextmanager
def asking(what: str) -> Iterator[None]:
    """Around a function of the caller's: its failure may pass, unless it says otherwise by a `QuorateError`."""
    try:
        yield
    except QuorateError:
        raise
    except Exception as error:
        raise RetryError("unavailable", f"{what} is not to be had now: {words(error)}") from error


def ensure(holds: bool, otherwise: str) -> None:
    """A check inside `decoding`. Unlike `assert`, it is there under `python -O` too."""
    if not holds:
        raise ValueError(otherwise)
