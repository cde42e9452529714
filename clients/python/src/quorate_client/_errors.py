"""Error classes, grouped by the action that the caller should take."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._status import Status

MAX_MESSAGE = 2_000
# The warning for every request without a signature. Another version of the payment may be signed, and after a
# database failover so may an earlier request with the same idempotency key.
NOT_PROOF = (
    "this is no proof that the payment was never signed; "
    "check the chain and the nodes' audit logs before you pay it another way"
)


class QuorateError(Exception):
    """The error of a failed call. The subclass tells a backend how to react.

    Attributes:
        code: A stable, machine-readable code.
        field: The invalid field.
        request: The affected request; for a `conflict`, the one that holds the idempotency key.
        status: The last known status of that request, with its reasons and unmet conditions.
        after: The retry delay that the service requested, in seconds.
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
    """The request is waiting for approvals or a delay. Notify the approvers, and wait again."""


class FixError(QuorateError):
    """The request, identity or options are not acceptable; correct them first.

    `status` tells how a request ended. No error proves that the payment was never signed.
    """


class RetryError(QuorateError):
    """The outcome is not known. Make the same call later, never one under a new idempotency key."""


class StopError(QuorateError):
    """No honest cluster gives this response. Do not retry; keep the logs and investigate."""


def malformed(field: str, rule: str) -> FixError:
    return FixError("malformed", f"{field} {rule}", field=field)


def wrong_answer(what: str) -> StopError:
    return StopError("wrong_answer", f"the service's answer cannot be right: {what}")


def outcome_unknown(request: str, cause: FixError | RetryError, status: "Status | None" = None) -> RetryError:
    """Wraps a failed call about a request that may exist, so that it is not mistaken for a refused payment."""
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
    """Converts a decoder's exception into an error that names the source of the bytes."""
    try:
        yield
    except Exception as error:
        raise blame(words(error)) from error


@contextmanager
def asking(what: str) -> Iterator[None]:
    """Wraps a caller's callback. Its failure is treated as temporary unless it raises a `QuorateError`."""
    try:
        yield
    except QuorateError:
        raise
    except Exception as error:
        raise RetryError("unavailable", f"{what} is not to be had now: {words(error)}") from error


def ensure(holds: bool, otherwise: str) -> None:
    """A check inside `decoding`. Unlike `assert`, it also runs under `python -O`."""
    if not holds:
        raise ValueError(otherwise)
