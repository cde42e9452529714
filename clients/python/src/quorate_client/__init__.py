"""Client for Quorate: submit a transaction, wait for the policy's verdict and verify the signature."""

from ._client import Client, Filter, Waiting
from ._errors import AskError, FixError, QuorateError, RetryError, StopError
from ._intent import Order, Prepared
from ._key import InitiatorKey, LocalKey
from ._status import Status
from ._verify import Released
from ._wallet import DepositKey, Pin, Wallet

__all__ = [
    "AskError",
    "Client",
    "DepositKey",
    "Filter",
    "FixError",
    "InitiatorKey",
    "LocalKey",
    "Order",
    "Pin",
    "Prepared",
    "QuorateError",
    "Released",
    "RetryError",
    "Status",
    "StopError",
    "Waiting",
    "Wallet",
]
