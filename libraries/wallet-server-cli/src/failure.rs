//! The failure of a subcommand, and its exit code.

use std::io;
use std::process::ExitCode;

use quorate_core::party::PartyError;
use quorate_keystore::DeviceError;
use quorate_wallet_server::ServerError;

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// The codes are those of the `quorate` CLI.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// A local error.
    #[error("{0}")]
    Failed(String),
    /// The configuration, a key or an argument is wrong.
    #[error("{0}")]
    Invalid(String),
    /// A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// A requested check found a problem.
    #[error("{0}")]
    Check(String),
}

impl Failure {
    pub(crate) fn system(action: &str) -> impl Fn(io::Error) -> Self {
        move |error| Self::Failed(format!("cannot {action}: {error}"))
    }

    pub(crate) const fn code(&self) -> &'static str {
        match self {
            Self::Failed(_) => "failed",
            Self::Invalid(_) => "invalid",
            Self::Unavailable(_) => "unavailable",
            Self::Check(_) => "check-failed",
        }
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Failed(_) => 1,
            Self::Invalid(_) => 3,
            Self::Unavailable(_) => 6,
            Self::Check(_) => 11,
        })
    }
}

impl From<DeviceError> for Failure {
    fn from(error: DeviceError) -> Self {
        use quorate_keystore::Cause::{File, NoKey, WrongKey, WrongPin};
        match error.cause {
            File | NoKey | WrongKey | WrongPin => Self::Invalid(error.message),
            _ => Self::Unavailable(error.message),
        }
    }
}

/// Names subcommands where the library's message names a function.
impl From<ServerError> for Failure {
    fn from(error: ServerError) -> Self {
        match error {
            ServerError::Frozen => Self::Invalid(
                "the wallet is frozen after a restore; replay the database's log, or run `thaw`"
                    .to_owned(),
            ),
            ServerError::StorageMismatch => Self::Invalid(
                "the database belongs to another secret or vault; use its own secret.key and its \
                separate vault, or run `replace-vault` if that vault is lost"
                    .to_owned(),
            ),
            ServerError::BackupMismatch(_)
            | ServerError::Config(_)
            | ServerError::EpochKeyDestroyed
            | ServerError::MasterKeyMissing(_)
            | ServerError::WrongDevice
            | ServerError::Party(
                PartyError::InvalidName | PartyError::UnknownKey(_) | PartyError::Wallet(_),
            ) => Self::Invalid(error.to_string()),
            ServerError::BackupFolder(_)
            | ServerError::Conflict
            | ServerError::Database(_)
            | ServerError::Io(_) => Self::Unavailable(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}
