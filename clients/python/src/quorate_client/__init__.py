"""Client for Quorate: send transfers, sign transactions and verify the results."""

from ._books.page import ChainProgress, Row
from ._books.reader import RowBatch
from ._client import Client, Filter, Waiting
from ._errors import AskError, FixError, QuorateError, RetryError, StopError
from ._intent import Order, Prepared
from ._key import InitiatorKey, LocalKey
from ._pins import Pins
from ._status import Status
from ._sync import SyncClient, SyncTransfers
from ._transfers.client import TransferFilter, Transfers, TransferWaiting
from ._transfers.order import TransferOrder
from ._transfers.payload import TransferIntent
from ._transfers.status import TransferStatus
from ._verify import Released
from ._wallet import DepositKey, Wallet
from ._webhook import WebhookEvent, verify_webhook

__all__ = [
    "AskError",
    "ChainProgress",
    "Client",
    "DepositKey",
    "Filter",
    "FixError",
    "InitiatorKey",
    "LocalKey",
    "Order",
    "Pins",
    "Prepared",
    "QuorateError",
    "Released",
    "RetryError",
    "Row",
    "RowBatch",
    "Status",
    "StopError",
    "SyncClient",
    "SyncTransfers",
    "TransferFilter",
    "TransferIntent",
    "TransferOrder",
    "TransferStatus",
    "TransferWaiting",
    "Transfers",
    "Waiting",
    "Wallet",
    "WebhookEvent",
    "verify_webhook",
]
