//! The core's errors, grouped by what an application does about them.

use std::{fmt, io};

use quorate_core::party::channel::{ChannelError, CloseReason, Decline};
use quorate_core::party::remote::{RemoteError, ServerRefusal};
use quorate_core::party::{PartyError, wallet::WalletError};

pub(crate) type Result<T, E = DeviceError> = std::result::Result<T, E>;

/// The kind of a failure. The manual has the action for each, and later versions may add kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(target_arch = "wasm32", derive(serde::Serialize), serde(rename_all = "camelCase"))]
#[cfg_attr(not(target_arch = "wasm32"), derive(uniffi::Enum))]
pub enum ErrorCode {
    AlreadyReleased,
    AlreadyRestored,
    Blocked,
    CodeMismatch,
    Declined,
    Frozen,
    IdempotencyMismatch,
    InvalidArgument,
    InvalidReply,
    LimitExceeded,
    Locked,
    LoginRequired,
    NameTaken,
    NotFound,
    NotRecoverable,
    RecoveryPending,
    StaleRequest,
    StaleShare,
    Storage,
    TooEarly,
    TooFewGuardians,
    Unavailable,
    WrongDevice,
    WrongWallet,
    NoCopy,
}

/// A failed call. No error loses a share, or shows that nothing was signed.
#[derive(Debug)]
#[cfg_attr(target_arch = "wasm32", derive(serde::Serialize), serde(untagged))]
#[cfg_attr(not(target_arch = "wasm32"), derive(uniffi::Error))]
pub enum DeviceError {
    /// The only variant: UniFFI makes exceptions from enums.
    Failed { code: ErrorCode, reason: String },
}

impl DeviceError {
    pub(crate) fn new(code: ErrorCode, reason: impl fmt::Display) -> Self {
        Self::Failed { code, reason: reason.to_string() }
    }

    pub(crate) fn invalid(reason: impl fmt::Display) -> Self {
        Self::new(ErrorCode::InvalidArgument, reason)
    }
}

impl fmt::Display for DeviceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Failed { reason, .. } = self;
        f.write_str(reason)
    }
}

impl From<io::Error> for DeviceError {
    fn from(error: io::Error) -> Self {
        PartyError::Store(error).into()
    }
}

impl From<WalletError> for DeviceError {
    fn from(error: WalletError) -> Self {
        Self::new(wallet_code(error), error)
    }
}

impl From<PartyError> for DeviceError {
    fn from(error: PartyError) -> Self {
        if ServerRefusal::cause_of(&error) == Some(ServerRefusal::WrongDevice) {
            let reason = "the server or a proxy refused the request (HTTP 403); retry later, and \
                if that fails, ask the operator whether this device is revoked";
            return Self::new(ErrorCode::Unavailable, reason);
        }
        let code = match &error {
            PartyError::Wallet(error) => wallet_code(*error),
            PartyError::Channel(error) => channel_code(error),
            PartyError::Transport(error) => transport_code(error.downcast_ref()),
            PartyError::Store(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                ErrorCode::Locked
            }
            PartyError::Store(_) | PartyError::CorruptRecord { .. } => ErrorCode::Storage,
            PartyError::UnknownKey(_) => ErrorCode::NotFound,
            PartyError::InvalidName | PartyError::Protocol(quorate_core::Error::Misuse(_)) => {
                ErrorCode::InvalidArgument
            }
            _ => ErrorCode::InvalidReply,
        };
        Self::new(code, error)
    }
}

const fn wallet_code(error: WalletError) -> ErrorCode {
    match error {
        WalletError::AlreadyReleased => ErrorCode::AlreadyReleased,
        WalletError::AlreadyRestored => ErrorCode::AlreadyRestored,
        WalletError::ClockNotSet | WalletError::OutdatedPeer | WalletError::ServerFailed => {
            ErrorCode::Unavailable
        }
        WalletError::CodeMismatch => ErrorCode::CodeMismatch,
        WalletError::CopyRefused | WalletError::InvalidCopy | WalletError::NoCopy => {
            ErrorCode::NoCopy
        }
        WalletError::CopySecretRequired => ErrorCode::Locked,
        WalletError::InvalidBackup | WalletError::InvalidFrame => ErrorCode::InvalidReply,
        WalletError::LoginRequired => ErrorCode::LoginRequired,
        WalletError::NameTaken | WalletError::SharedIdentity => ErrorCode::NameTaken,
        WalletError::NotAGuardian | WalletError::OutdatedGuardians | WalletError::WrongWallet => {
            ErrorCode::WrongWallet
        }
        WalletError::NotFound => ErrorCode::NotFound,
        WalletError::NotPending | WalletError::StaleRequest => ErrorCode::StaleRequest,
        WalletError::RecoveryPending => ErrorCode::RecoveryPending,
        WalletError::StaleShare => ErrorCode::StaleShare,
        WalletError::TooEarly => ErrorCode::TooEarly,
        WalletError::TooFewGuardians | WalletError::TooFewNewGuardians => {
            ErrorCode::TooFewGuardians
        }
        WalletError::WrongDevice => ErrorCode::WrongDevice,
        _ => ErrorCode::InvalidArgument,
    }
}

const fn channel_code(error: &ChannelError) -> ErrorCode {
    match error {
        ChannelError::CheckFailed(_) => ErrorCode::Blocked,
        ChannelError::Declined(Decline::IdempotencyMismatch) => ErrorCode::IdempotencyMismatch,
        ChannelError::Declined(Decline::LimitExceeded(_)) => ErrorCode::LimitExceeded,
        ChannelError::Declined(_) => ErrorCode::Declined,
        ChannelError::InvalidFrame(_) => ErrorCode::InvalidReply,
        ChannelError::Refused(reason) | ChannelError::Stopped(reason) => match reason {
            CloseReason::Blocked | CloseReason::CheckFailed => ErrorCode::Blocked,
            CloseReason::Paused => ErrorCode::RecoveryPending,
            CloseReason::StaleSharing => ErrorCode::StaleShare,
            CloseReason::WrongWallet => ErrorCode::WrongDevice,
            _ => ErrorCode::Unavailable,
        },
        _ => ErrorCode::Unavailable,
    }
}

/// An HTTP status is not signed, so it gives no code that makes an application abandon its share or
/// its arguments.
const fn transport_code(error: Option<&RemoteError>) -> ErrorCode {
    match error {
        Some(RemoteError::InvalidReply | RemoteError::Refused(ServerRefusal::InvalidRequest)) => {
            ErrorCode::InvalidReply
        }
        Some(RemoteError::Refused(ServerRefusal::Frozen)) => ErrorCode::Frozen,
        Some(RemoteError::Refused(ServerRefusal::LoginRequired)) => ErrorCode::LoginRequired,
        _ => ErrorCode::Unavailable,
    }
}
