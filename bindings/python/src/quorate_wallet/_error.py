"""A typed name for the generated exception, whose attributes a type checker cannot see."""

from typing import TYPE_CHECKING

from ._native import DeviceError, ErrorCode

if TYPE_CHECKING:

    class WalletError(DeviceError):
        """A failed call. No error loses a share, or shows that nothing was signed."""

        code: ErrorCode
        reason: str

        def __init__(self, code: ErrorCode, reason: str) -> None: ...

else:
    WalletError = DeviceError.Failed
