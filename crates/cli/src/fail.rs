//! How a verb fails: what happened, what to do next, and the exit code that says so.

use std::{fmt, io, path::Path};

use quorate_client::{Ask, Error, Fix, Retry};
use quorate_keystore::DeviceError;
use quorate_node_cli::fail as shared;
use quorate_signer_node::{engine::retained::ShareError, seal::change::ChangeError};

/// What the exit code of `quorate` means. `docs/reference/exit-codes.md` is the same table for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Done as asked.
    Done,
    /// An error of this program or this machine.
    Failed,
    /// The command line itself.
    Usage,
    /// A file, an id or a document is wrong; sending it again cannot help.
    Invalid,
    /// The policy, or a freeze, says no.
    Denied,
    /// Approvals or time are missing; nothing is wrong.
    Waiting,
    /// The service was not reached or is busy: the same command may work later.
    Unavailable,
    /// This certificate, role or credential may not ask that.
    NotAuthorised,
    /// Something newer or other is there already.
    Conflict,
    /// The request ended without a signature.
    Ended,
    /// Something that must never be retried: a signature that does not verify, a broken protocol.
    Security,
    /// A check that was asked for did not hold.
    CheckFailed,
    /// SIGINT.
    Interrupted,
}

impl Exit {
    /// Every exit code, ascending.
    pub const ALL: [Self; 13] = [
        Self::Done,
        Self::Failed,
        Self::Usage,
        Self::Invalid,
        Self::Denied,
        Self::Waiting,
        Self::Unavailable,
        Self::NotAuthorised,
        Self::Conflict,
        Self::Ended,
        Self::Security,
        Self::CheckFailed,
        Self::Interrupted,
    ];

    /// The number that the process exits with.
    #[must_use]
    pub const fn code(self) -> u8 {
        self.shared().code()
    }

    /// The word for it in JSON.
    #[must_use]
    pub const fn word(self) -> &'static str {
        self.shared().word()
    }

    pub(crate) const fn shared(self) -> shared::Exit {
        match self {
            Self::Done => shared::Exit::Done,
            Self::Failed => shared::Exit::Failed,
            Self::Usage => shared::Exit::Usage,
            Self::Invalid => shared::Exit::Invalid,
            Self::Denied => shared::Exit::Denied,
            Self::Waiting => shared::Exit::Waiting,
            Self::Unavailable => shared::Exit::Unavailable,
            Self::NotAuthorised => shared::Exit::NotAuthorised,
            Self::Conflict => shared::Exit::Conflict,
            Self::Ended => shared::Exit::Ended,
            Self::Security => shared::Exit::Security,
            Self::CheckFailed => shared::Exit::CheckFailed,
            Self::Interrupted => shared::Exit::Interrupted,
        }
    }

    const fn from_shared(exit: shared::Exit) -> Self {
        match exit {
            shared::Exit::Done => Self::Done,
            shared::Exit::Failed => Self::Failed,
            shared::Exit::Usage => Self::Usage,
            shared::Exit::Invalid => Self::Invalid,
            shared::Exit::Denied => Self::Denied,
            shared::Exit::Waiting => Self::Waiting,
            shared::Exit::Unavailable => Self::Unavailable,
            shared::Exit::NotAuthorised => Self::NotAuthorised,
            shared::Exit::Conflict => Self::Conflict,
            shared::Exit::Ended => Self::Ended,
            shared::Exit::Security => Self::Security,
            shared::Exit::CheckFailed => Self::CheckFailed,
            shared::Exit::Interrupted => Self::Interrupted,
        }
    }
}

/// A verb's failure: one line of what, one line of what next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fail {
    /// Which exit code.
    pub exit: Exit,
    /// What happened, and where.
    pub message: String,
    /// What to do next.
    pub hint: Option<String>,
}

impl Fail {
    /// A failure with no hint yet.
    pub fn new(exit: Exit, message: impl fmt::Display) -> Self {
        Self { exit, message: message.to_string(), hint: None }
    }

    /// A wrong file, id or document.
    pub fn invalid(message: impl fmt::Display) -> Self {
        Self::new(Exit::Invalid, message)
    }

    /// An error of this machine.
    pub fn failed(message: impl fmt::Display) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// Adds what to do next.
    #[must_use]
    pub fn hint(mut self, hint: impl fmt::Display) -> Self {
        self.hint = Some(hint.to_string());
        self
    }

    /// A file that could not be read.
    #[must_use]
    pub fn read(path: &Path, error: &io::Error) -> Self {
        Self::from_shared(shared::Fail::read(path, error))
    }

    /// A file that could not be written, or is there already.
    #[must_use]
    pub fn write(path: &Path, error: &io::Error) -> Self {
        Self::from_shared(shared::Fail::write(path, error))
    }

    pub(crate) fn from_shared(fail: shared::Fail) -> Self {
        Self { exit: Exit::from_shared(fail.exit), message: fail.message, hint: fail.hint }
    }

    pub(crate) fn into_shared(self) -> shared::Fail {
        shared::Fail { exit: self.exit.shared(), message: self.message, hint: self.hint }
    }
}

impl fmt::Display for Fail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Fail {}

impl From<ChangeError> for Fail {
    fn from(error: ChangeError) -> Self {
        Self::from_shared(error.into())
    }
}

impl From<DeviceError> for Fail {
    fn from(error: DeviceError) -> Self {
        Self::from_shared(error.into())
    }
}

impl From<ShareError> for Fail {
    fn from(error: ShareError) -> Self {
        Self::from_shared(error.into())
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
            Error::Retry(Retry::Deadline { .. } | Retry::Unavailable { .. } | _) => {
                Exit::Unavailable
            }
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
    fn the_written_table_names_every_code_and_word() {
        let table = include_str!("../help/exit-codes.md");
        let rows = table.lines().filter(|l| l.starts_with("| ")).count();
        assert_eq!(rows, Exit::ALL.len() + 1, "header and one row per code");
        for exit in Exit::ALL {
            let row = format!("| {} | `{}` |", exit.code(), exit.word());
            assert!(table.contains(&row), "{row} is missing");
        }
    }

    #[test]
    fn every_exit_survives_conversion_to_the_shared_type() {
        for exit in Exit::ALL {
            assert_eq!(Exit::from_shared(exit.shared()), exit);
        }
    }

    #[test]
    fn codes_are_distinct_and_ascending() {
        assert!(Exit::ALL.windows(2).all(|w| w[0].code() < w[1].code()));
    }
}
