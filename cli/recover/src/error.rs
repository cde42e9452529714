//! The reasons that a key cannot be rebuilt or read.

use std::{fmt::Display, io, path::Path};

use quorate_node_cli::fail::{Exit, Fail};

/// A failure to rebuild or read a key. It never quotes a secret.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The class of the failure.
    pub kind: ErrorKind,
    /// The failure and its place.
    pub message: String,
    /// The suggested next step.
    pub hint: Option<String>,
}

/// The class of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// An input is malformed, unsupported or insufficient.
    Invalid,
    /// The options do not fit the wallet.
    Usage,
    /// The key does not have the expected public key or address.
    Mismatch,
    /// A file was made for another recovery key or exit key.
    WrongKey,
    /// The inputs contradict each other.
    Conflict,
    /// No holder of the key attests the policy.
    Forged,
    /// An export has too few valid shares.
    TooFewShares,
    /// An internal error.
    Internal,
    /// A file, backup or recovery key is unusable, or a signal has arrived. `quorate-node-cli`
    /// classifies these.
    Host(Exit),
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self { kind, message: message.to_string(), hint: None }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    pub(crate) fn internal(message: impl Display) -> Self {
        Self::new(ErrorKind::Internal, message)
    }

    pub(crate) fn read(path: &Path, error: &io::Error) -> Self {
        Fail::read(path, error).into()
    }

    pub(crate) fn write(path: &Path, error: &io::Error) -> Self {
        Fail::write(path, error).into()
    }

    pub(crate) fn hint(self, hint: impl Display) -> Self {
        Self { hint: Some(hint.to_string()), ..self }
    }
}

impl From<Fail> for Error {
    fn from(Fail { exit, message, hint }: Fail) -> Self {
        Self { kind: ErrorKind::Host(exit), message, hint }
    }
}
