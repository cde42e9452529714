"""A device's half of a Quorate wallet. Every call blocks."""

from ._error import WalletError
from ._native import (
    ErrorCode,
    Guardian,
    GuardianKey,
    Guardians,
    HttpResponse,
    Item,
    KeyType,
    PendingRecovery,
    RecoveryRequest,
    Scheme,
    Signature,
    Snapshot,
    Storage,
    Transport,
    Wallet,
    WalletInfo,
)
from ._storage import FileStorage
from ._transport import HttpTransport

__all__ = [
    "ErrorCode",
    "FileStorage",
    "Guardian",
    "GuardianKey",
    "Guardians",
    "HttpResponse",
    "HttpTransport",
    "Item",
    "KeyType",
    "PendingRecovery",
    "RecoveryRequest",
    "Scheme",
    "Signature",
    "Snapshot",
    "Storage",
    "Transport",
    "Wallet",
    "WalletError",
    "WalletInfo",
]
