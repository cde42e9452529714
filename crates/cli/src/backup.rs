//! Backup files: one share of one key, for the holders of recovery keys, checkable by everybody.
//!
//! | module | holds |
//! |---|---|
//! | [`file`](mod@file) | the file: its one text form, what it must prove |
//! | [`recovery`] | the recovery key, in a file of its own |
//! | [`shelf`] | the folder with the backups of many nights |
//! | [`words`] | a recovery key in printed parts |

pub mod file;
pub mod recovery;
pub mod shelf;
pub mod words;

use std::fmt;

use quorate_core::{backup::BackupError, keys::PublicKeyPackage};
use quorate_node_cli::backup::{self as shared, hint};

use crate::fail::Fail;

/// Why a backup was not made, not believed or not restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// Not the text that `backup create` writes.
    Malformed(String),
    /// The node's signature over the file does not hold.
    Changed(u16),
    /// Made in another cluster.
    ForeignCluster(String),
    /// The cluster file knows no such node.
    ForeignNode(u16),
    /// What the file says in words is not what its public key package says.
    Contradiction(&'static str),
    /// Another key than the one it was held against.
    WrongKey(String),
    /// The share is of a sharing that was replaced.
    Stale {
        /// Epoch of the backup.
        epoch: u32,
        /// Attempt of the backup.
        attempt: u32,
        /// Epoch that is known.
        known_epoch: u32,
        /// Attempt that is known.
        known_attempt: u32,
    },
    /// The same epoch and attempt, and another sharing.
    OtherSharing(u32),
    /// It does not prove to hold the share.
    Unproven {
        /// The recovery key.
        recovery: String,
        /// What failed.
        why: BackupError,
    },
    /// Not encrypted to this recovery key.
    NotFor(String),
    /// The recovery key does not open what is encrypted to it.
    Unopened(BackupError),
    /// A file that is not a recovery key.
    NoRecoveryKey(String),
    /// The passphrase of the recovery key is another one.
    WrongPassphrase,
    /// The recovery key is under a passphrase, and none was given.
    PassphraseMissing,
    /// A printed part that does not read.
    Part(words::PartProblem),
}

impl Problem {
    /// What to do next.
    #[must_use]
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Malformed(_)
            | Self::Changed(_)
            | Self::Contradiction(_)
            | Self::Unproven { .. } => hint::DAMAGED,
            Self::ForeignCluster(_) | Self::ForeignNode(_) => hint::OTHER_CLUSTER,
            Self::WrongKey(_) => hint::WRONG_KEY,
            Self::Stale { .. } => hint::STALE,
            Self::OtherSharing(_) => hint::OTHER_SHARING,
            Self::NotFor(_) | Self::Unopened(_) => hint::WRONG_RECOVERY_KEY,
            Self::NoRecoveryKey(_) => hint::NO_RECOVERY_KEY,
            Self::WrongPassphrase => hint::WRONG_PASSPHRASE,
            Self::PassphraseMissing => hint::PASSPHRASE_MISSING,
            Self::Part(_) => hint::PART,
        }
    }

    pub(crate) fn from_shared(problem: shared::Problem) -> Self {
        match problem {
            shared::Problem::Malformed(value) => Self::Malformed(value),
            shared::Problem::Changed(value) => Self::Changed(value),
            shared::Problem::ForeignCluster(value) => Self::ForeignCluster(value),
            shared::Problem::ForeignNode(value) => Self::ForeignNode(value),
            shared::Problem::Contradiction(value) => Self::Contradiction(value),
            shared::Problem::WrongKey(value) => Self::WrongKey(value),
            shared::Problem::Stale { epoch, attempt, known_epoch, known_attempt } => {
                Self::Stale { epoch, attempt, known_epoch, known_attempt }
            }
            shared::Problem::OtherSharing(value) => Self::OtherSharing(value),
            shared::Problem::Unproven { recovery, why } => Self::Unproven { recovery, why },
            shared::Problem::NotFor(value) => Self::NotFor(value),
            shared::Problem::Unopened(value) => Self::Unopened(value),
            shared::Problem::NoRecoveryKey(value) => Self::NoRecoveryKey(value),
            shared::Problem::WrongPassphrase => Self::WrongPassphrase,
            shared::Problem::PassphraseMissing => Self::PassphraseMissing,
            shared::Problem::Part(value) => Self::Part(words::PartProblem::from_shared(value)),
        }
    }

    pub(crate) fn into_shared(self) -> shared::Problem {
        match self {
            Self::Malformed(value) => shared::Problem::Malformed(value),
            Self::Changed(value) => shared::Problem::Changed(value),
            Self::ForeignCluster(value) => shared::Problem::ForeignCluster(value),
            Self::ForeignNode(value) => shared::Problem::ForeignNode(value),
            Self::Contradiction(value) => shared::Problem::Contradiction(value),
            Self::WrongKey(value) => shared::Problem::WrongKey(value),
            Self::Stale { epoch, attempt, known_epoch, known_attempt } => {
                shared::Problem::Stale { epoch, attempt, known_epoch, known_attempt }
            }
            Self::OtherSharing(value) => shared::Problem::OtherSharing(value),
            Self::Unproven { recovery, why } => shared::Problem::Unproven { recovery, why },
            Self::NotFor(value) => shared::Problem::NotFor(value),
            Self::Unopened(value) => shared::Problem::Unopened(value),
            Self::NoRecoveryKey(value) => shared::Problem::NoRecoveryKey(value),
            Self::WrongPassphrase => shared::Problem::WrongPassphrase,
            Self::PassphraseMissing => shared::Problem::PassphraseMissing,
            Self::Part(value) => shared::Problem::Part(value.into_shared()),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.clone().into_shared().fmt(f)
    }
}

impl std::error::Error for Problem {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Part(problem) => Some(problem),
            _ => None,
        }
    }
}

impl From<words::PartProblem> for Problem {
    fn from(problem: words::PartProblem) -> Self {
        Self::Part(problem)
    }
}

impl From<Problem> for Fail {
    fn from(problem: Problem) -> Self {
        Self::from_shared(problem.into_shared().into())
    }
}

/// Refuses a package that is not the known one, or is of a sharing that the known one has replaced.
///
/// # Errors
/// [`Problem::WrongKey`], [`Problem::Stale`] (also for a known package that is older: one of the two is out of date),
/// [`Problem::OtherSharing`].
pub fn compare(found: &PublicKeyPackage, known: &PublicKeyPackage) -> Result<(), Problem> {
    shared::compare(found, known).map_err(Problem::from_shared)
}
