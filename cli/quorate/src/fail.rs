//! The failure of a subcommand: a message, a hint and an exit code.

use std::{fmt, io, path::Path};

use quorate_client::{Ask, Error, Fix};
use quorate_demo::DemoError;
use quorate_keystore::DeviceError;
pub use quorate_node_cli::fail::Exit;
use quorate_node_cli::{backup::Problem, fail as node};
use quorate_signer_node::{engine::retained::ShareError, seal::change::ChangeError};

/// The failure of a subcommand: what failed, and what to do next.
///
/// `quorate-node` has its own type, which cannot convert the errors of the client: that program
/// must not link it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fail {
    /// The exit code.
    pub exit: Exit,
    /// A description of what failed, and where.
    pub message: String,
    /// The suggested next step.
    pub hint: Option<String>,
}

impl Fail {
    /// Creates a failure without a hint.
    pub fn new(exit: Exit, message: impl fmt::Display) -> Self {
        Self { exit, message: message.to_string(), hint: None }
    }

    /// Creates a failure for an invalid file, id or document.
    pub fn invalid(message: impl fmt::Display) -> Self {
        Self::new(Exit::Invalid, message)
    }

    /// Creates a failure for an internal or system error.
    pub fn failed(message: impl fmt::Display) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Sets the suggested next step.
    #[must_use]
    pub fn hint(mut self, hint: impl fmt::Display) -> Self {
        self.hint = Some(hint.to_string());
        self
    }

    /// Replaces the suggested next step if the cause is temporary.
    #[must_use]
    pub(crate) fn hint_if_unavailable(self, hint: impl fmt::Display) -> Self {
        if self.exit == Exit::Unavailable { self.hint(hint) } else { self }
    }

    /// Creates a failure for an unreadable file.
    #[must_use]
    pub fn read(path: &Path, error: &io::Error) -> Self {
        node::Fail::read(path, error).into()
    }

    /// Creates a failure for a file that could not be written or already exists.
    #[must_use]
    pub fn write(path: &Path, error: &io::Error) -> Self {
        node::Fail::write(path, error).into()
    }
}

impl fmt::Display for Fail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Fail {}

impl From<node::Fail> for Fail {
    fn from(node::Fail { exit, message, hint }: node::Fail) -> Self {
        Self { exit, message, hint }
    }
}

impl From<Fail> for node::Fail {
    fn from(Fail { exit, message, hint }: Fail) -> Self {
        Self { exit, message, hint }
    }
}

impl From<quorate_founding::Error> for Fail {
    fn from(error: quorate_founding::Error) -> Self {
        node::Fail::from(error).into()
    }
}

impl From<DemoError> for Fail {
    fn from(error: DemoError) -> Self {
        match error {
            DemoError::Client(error) => (*error).into(),
            DemoError::Other(fail) => fail.into(),
        }
    }
}

impl From<Problem> for Fail {
    fn from(problem: Problem) -> Self {
        node::Fail::from(problem).into()
    }
}

impl From<ChangeError> for Fail {
    fn from(error: ChangeError) -> Self {
        node::Fail::from(error).into()
    }
}

impl From<DeviceError> for Fail {
    fn from(error: DeviceError) -> Self {
        node::Fail::from(error).into()
    }
}

impl From<ShareError> for Fail {
    fn from(error: ShareError) -> Self {
        node::Fail::from(error).into()
    }
}

impl From<Error> for Fail {
    fn from(error: Error) -> Self {
        let exit = match &error {
            Error::Ask(Ask::Frozen { .. }) | Error::Fix(Fix::Denied { .. }) => Exit::Denied,
            Error::Ask(_) => Exit::Waiting,
            Error::Fix(Fix::Conflict { .. }) => Exit::Conflict,
            Error::Fix(Fix::Ended { .. }) => Exit::Ended,
            Error::Fix(Fix::NotAuthorised { .. }) => Exit::NotAuthorised,
            Error::Fix(_) => Exit::Invalid,
            Error::Retry(_) => Exit::Unavailable,
            Error::Stop(_) => Exit::Security,
            _ => Exit::Failed,
        };

        let remedies: Vec<&str> = match &error {
            Error::Fix(Fix::Denied { reasons }) => {
                let remedies = reasons.iter().map(|reason| reason.remedy.as_str());
                remedies.filter(|remedy| !remedy.is_empty()).collect()
            }
            _ => Vec::new(),
        };

        let fail = Self::new(exit, &error);
        if remedies.is_empty() {
            fail.hint(error.next_step())
        } else {
            fail.hint(remedies.join("; "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documented_table_lists_every_exit_code() {
        let table = include_str!("../help/exit-codes.md");
        let rows = table.lines().filter(|line| line.starts_with("| ")).count();
        assert_eq!(rows, Exit::ALL.len() + 1, "header and one row per code");
        for exit in Exit::ALL {
            let row = format!("| {} | `{}` |", exit.code(), exit.word());
            assert!(table.contains(&row), "{row} is missing");
        }
    }

    #[test]
    fn codes_are_distinct_and_ascending() {
        assert!(Exit::ALL.windows(2).all(|w| w[0].code() < w[1].code()));
    }
}
