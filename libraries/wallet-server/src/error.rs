//! The error type of this crate.

use std::io;

use quorate_core::party::PartyError;
use quorate_core::party::shared::StaleHandle;

/// A failure of the configuration, the storage or an operator's call.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// A setting is invalid.
    #[error("invalid configuration: {0}")]
    Config(&'static str),
    /// A stored value is malformed or fails authentication.
    #[error("a stored value is corrupt; retrying will not help, so restore the database")]
    Corrupt,
    /// The database or the vault failed. A write may have taken effect.
    #[error("database call failed ({0}); check the database and the vault, then retry")]
    Database(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The vault lacks a key that stored shares need.
    #[error(
        "the vault lacks a key that the database needs; retrying will not help, so use the latest \
        vault, and a database from after the last `destroy_keys`"
    )]
    EpochKeyDestroyed,
    /// The database has lost a change to the wallet.
    #[error(
        "the wallet is frozen after a restore; retrying will not help, so replay the database's \
        log, or call `thaw_all` or `accept_rollback`"
    )]
    Frozen,
    /// A call to the operating system failed, or a concurrent change made a handle stale.
    #[error("{}", describe_io(.0))]
    Io(#[source] io::Error),
    /// The wallet refused the operation.
    #[error(transparent)]
    Party(PartyError),
    /// The database was set up with another vault or server secret, or is the vault itself.
    #[error(
        "the database belongs to another secret or vault; use its own secret and separate vault, \
        or call `replace_vault` if that vault is lost"
    )]
    StorageMismatch,
    /// Concurrent changes to the wallet or to the current master key prevented the call.
    #[error("a concurrent change interrupted the call; retry")]
    Conflict,
    /// The master key with this number is needed, but was not passed or has other bytes.
    #[error("master key {0} is missing or wrong; retrying will not help, so restart with that key")]
    MasterKeyMissing(u32),
    /// The operator has revoked the device.
    #[error("the device is revoked; recover the wallet on a new device, or reinstate this one")]
    Revoked,
    /// The identity to revoke is not the wallet's device.
    #[error("the wallet has another device, so nothing was revoked; check with the owner")]
    WrongDevice,
    /// The backup folder failed. A write may have taken effect in the database.
    #[error("the backup folder failed ({0}); check that it is mounted and writable, then retry")]
    BackupFolder(#[source] io::Error),
    /// A file of the backup folder is damaged, or does not fit the database or the keys. The text
    /// names the file and the remedy.
    #[error("{0}")]
    BackupMismatch(String),
}

impl ServerError {
    pub(crate) fn is_stale_handle(&self) -> bool {
        matches!(self, Self::Io(error) if StaleHandle::is_cause_of(error))
    }
}

fn describe_io(error: &io::Error) -> String {
    match StaleHandle::is_cause_of(error) {
        true => "a concurrent change to the wallet interrupted the call; retry".to_owned(),
        false => format!("system call failed: {error}"),
    }
}

/// Recovers an error of this crate that has passed through the core's store interface.
impl From<io::Error> for ServerError {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(Self::Io)
    }
}

impl From<PartyError> for ServerError {
    fn from(error: PartyError) -> Self {
        match error {
            PartyError::Store(error) => error.into(),
            other => Self::Party(other),
        }
    }
}

impl From<ServerError> for io::Error {
    fn from(error: ServerError) -> Self {
        Self::other(error)
    }
}

pub(crate) type Result<T, E = ServerError> = std::result::Result<T, E>;
