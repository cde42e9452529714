//! The error of this crate.

use std::{fmt::Display, io, path::Path};

use quorate_node_cli::{backup::Problem, fail::Fail};

/// The result of this crate's operations.
pub type Result<T, E = DemoError> = std::result::Result<T, E>;

/// An error of a demo, a benchmark or a local cluster.
#[derive(Debug, thiserror::Error)]
pub enum DemoError {
    /// A call to the cluster failed. The CLI chooses the exit code, as for its own calls.
    #[error(transparent)]
    Client(Box<quorate_client::Error>),
    /// Anything else.
    #[error(transparent)]
    Other(#[from] Fail),
}

impl DemoError {
    pub(crate) fn failed(message: impl Display) -> Self {
        Fail::failed(message).into()
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Fail::invalid(message).into()
    }

    pub(crate) fn write(path: &Path, error: &io::Error) -> Self {
        Fail::write(path, error).into()
    }
}

impl From<quorate_client::Error> for DemoError {
    fn from(error: quorate_client::Error) -> Self {
        Self::Client(Box::new(error))
    }
}

impl From<quorate_founding::Error> for DemoError {
    fn from(error: quorate_founding::Error) -> Self {
        Self::Other(error.into())
    }
}

impl From<Problem> for DemoError {
    fn from(problem: Problem) -> Self {
        Self::Other(problem.into())
    }
}
