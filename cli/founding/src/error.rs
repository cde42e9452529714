//! The error of this crate.

use std::{fmt::Display, io, path::Path};

use quorate_keystore::DeviceError;
use quorate_node_cli::fail::{Exit, Fail};

/// The result of this crate's operations.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A refusal or a failure, with what the operator can do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    exit: Exit,
    message: String,
    hint: Option<String>,
}

impl Error {
    fn new(exit: Exit, message: impl Display) -> Self {
        Self { exit, message: message.to_string(), hint: None }
    }

    /// The arguments contradict each other.
    pub(crate) fn usage(message: impl Display) -> Self {
        Self::new(Exit::Usage, message)
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(Exit::Invalid, message)
    }

    pub(crate) fn invalid_file(path: &Path, why: impl Display) -> Self {
        Self::invalid(format_args!("{}: {why}", path.display()))
    }

    /// The CA's records or the installed files rule the operation out.
    pub(crate) fn conflict(message: impl Display) -> Self {
        Self::new(Exit::Conflict, message)
    }

    /// A file may have been forged or replaced.
    pub(crate) fn security(message: impl Display) -> Self {
        Self::new(Exit::Security, message)
    }

    pub(crate) fn failed(message: impl Display) -> Self {
        Self::new(Exit::Failed, message)
    }

    pub(crate) fn read(path: &Path, error: &io::Error) -> Self {
        Fail::read(path, error).into()
    }

    pub(crate) fn write(path: &Path, error: &io::Error) -> Self {
        Fail::write(path, error).into()
    }

    pub(crate) fn already_exists(path: &Path) -> Self {
        Self::write(path, &io::ErrorKind::AlreadyExists.into())
    }

    /// Sets the suggested next step.
    #[must_use]
    pub fn hint(self, hint: impl Display) -> Self {
        Self { hint: Some(hint.to_string()), ..self }
    }

    /// Names the one of several files or directories that the error is about.
    pub(crate) fn about(self, subject: impl Display) -> Self {
        Self { message: format!("{subject}: {}", self.message), ..self }
    }
}

impl From<Fail> for Error {
    fn from(Fail { exit, message, hint }: Fail) -> Self {
        Self { exit, message, hint }
    }
}

impl From<DeviceError> for Error {
    fn from(error: DeviceError) -> Self {
        Fail::from(error).into()
    }
}

impl From<Error> for Fail {
    fn from(Error { exit, message, hint }: Error) -> Self {
        Self { exit, message, hint }
    }
}
