//! The failure of a subcommand: a message, a hint and an exit code.

use std::{fmt, io, path::Path};

/// The exit codes of the CLI, documented in `docs/reference/exit-codes.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Success.
    Done,
    /// An internal or system error.
    Failed,
    /// The command line is invalid.
    Usage,
    /// A file, id or document is invalid; retrying cannot help.
    Invalid,
    /// Denied by the policy or a freeze.
    Denied,
    /// The request is waiting for approvals or a delay; this is not an error.
    Waiting,
    /// The service is unreachable or busy; the same command may succeed later.
    Unavailable,
    /// The certificate, role or credential is not authorised.
    NotAuthorised,
    /// The request conflicts with existing or newer state.
    Conflict,
    /// The request ended without a signature.
    Ended,
    /// A security failure that must never be retried, such as an invalid signature or a protocol
    /// violation.
    Security,
    /// A requested check failed.
    CheckFailed,
    /// Interrupted by a signal.
    Interrupted,
}

impl Exit {
    /// All exit codes, in ascending order.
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

    /// The numeric exit code.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Invalid => 3,
            Self::Denied => 4,
            Self::Waiting => 5,
            Self::Unavailable => 6,
            Self::NotAuthorised => 7,
            Self::Conflict => 8,
            Self::Ended => 9,
            Self::Security => 10,
            Self::CheckFailed => 11,
            Self::Interrupted => 130,
        }
    }

    /// The name used in JSON output.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Usage => "usage",
            Self::Invalid => "invalid",
            Self::Denied => "denied",
            Self::Waiting => "waiting",
            Self::Unavailable => "unavailable",
            Self::NotAuthorised => "not-authorised",
            Self::Conflict => "conflict",
            Self::Ended => "ended",
            Self::Security => "security",
            Self::CheckFailed => "check-failed",
            Self::Interrupted => "interrupted",
        }
    }
}

/// The failure of a subcommand: what failed, and what to do next.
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

    /// Creates a failure for an unreadable file.
    #[must_use]
    pub fn read(path: &Path, error: &io::Error) -> Self {
        Self::invalid(format_args!("cannot read {}: {error}", path.display()))
    }

    /// Creates a failure for a file that could not be written or already exists.
    #[must_use]
    pub fn write(path: &Path, error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::AlreadyExists {
            return Self::invalid(format_args!("{} already exists", path.display()))
                .hint("nothing is ever overwritten: choose another name, or move it away");
        }
        Self::failed(format_args!("cannot write {}: {error}", path.display()))
    }
}

impl fmt::Display for Fail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Fail {}
