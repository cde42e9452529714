"""Checks that a transaction replaces an earlier one and that at most one of them can be confirmed."""

from ._errors import FixError, decoding, malformed
from ._wallet import Wallet, conflict_keys
from .schema import Intent

# The fields of an intent that name the paying account.
ACCOUNT = ("cluster_id", "key_id", "wallet", "chain")


def check_replacement(request: str, earlier: Intent, fresh: Intent, wallet: Wallet) -> None:
    """Raises a `conflict` unless the chain confirms at most one of `fresh` and `earlier`, the intent of `request`."""
    if any(getattr(earlier, field) != getattr(fresh, field) for field in ACCOUNT):
        why = "that request is for another wallet, key or chain"
    else:
        with decoding(lambda why: malformed("raw_tx", f"cannot be compared with request {request}: {why}")):
            new, old = (conflict_keys(wallet, bytes.fromhex(intent.raw_tx)) for intent in (fresh, earlier))
        if not set(new).isdisjoint(old):
            return
        why = f"it uses {next(iter(new), 'nothing')}, and that one {next(iter(old), 'nothing')}"
    message = f"this does not replace request {request}: {why}, so both could be confirmed"
    raise FixError("conflict", message, request=request)
