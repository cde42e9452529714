//! The reasons that evidence cannot be built or verified.

use std::{fmt::Display, io, path::Path};

use quorate_node_cli::fail::{Exit, Fail};

/// A failure to build or verify evidence.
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
#[derive(Debug)]
pub enum ErrorKind {
    /// An input is malformed or insufficient.
    Invalid,
    /// A signature, proof or hash does not verify.
    Forged,
    /// The request ended without a signature.
    NotSigned,
    /// Too few nodes have answered; a retry may succeed.
    Unavailable,
    /// The incident has no free bundle number.
    Conflict,
    /// An internal error.
    Internal,
    /// A call to the coordinator failed.
    Client(Box<quorate_client::Error>),
    /// A file cannot be read or written, or a signal has arrived. `quorate-node-cli` classifies
    /// these.
    Host(Exit),
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self { kind, message: message.to_string(), hint: None }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    pub(crate) fn invalid_file(path: &Path, cause: impl Display) -> Self {
        Self::invalid(format_args!("{}: {cause}", path.display()))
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

impl From<quorate_client::Error> for Error {
    fn from(error: quorate_client::Error) -> Self {
        let message = error.to_string();
        Self::new(ErrorKind::Client(Box::new(error)), message)
    }
}
