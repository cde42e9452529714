//! Backup files: one share of one key, encrypted to recovery keys and verifiable by anyone.
//!
//! | module | contents |
//! |---|---|
//! | [`file`](mod@file) | the file format and its verification |
//! | [`recovery`] | the recovery key file |
//! | [`shelf`] | the backup directory |
//! | [`words`] | printed parts of a recovery key |

pub mod file;
pub mod recovery;
pub mod shelf;
pub mod words;

use std::fmt;

use quorate_core::{backup::BackupError, keys::PublicKeyPackage};
use quorate_node_cli::backup::{self as shared, hint};

use crate::fail::Fail;

/// An error in creating, verifying or restoring a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The text is not in the form that `backup create` writes.
    Malformed(String),
    /// The node's signature over the file is invalid.
    Changed(u16),
    /// The backup is from another cluster.
    ForeignCluster(String),
    /// The cluster file has no node with this index and these keys.
    ForeignNode(u16),
    /// A readable field contradicts the file's public key package.
    Contradiction(&'static str),
    /// The backup is of a different key than expected.
    WrongKey(String),
    /// The share belongs to a sharing that was replaced.
    Stale {
        /// Epoch of the backup.
        epoch: u32,
        /// Attempt of the backup.
        attempt: u32,
        /// Expected epoch.
        known_epoch: u32,
        /// Expected attempt.
        known_attempt: u32,
    },
    /// The epoch and attempt match, but the sharing differs.
    OtherSharing(u32),
    /// The proof that the ciphertext contains the share is invalid.
    Unproven {
        /// The recovery key.
        recovery: String,
        /// The cause.
        why: BackupError,
    },
    /// Not encrypted to this recovery key.
    NotFor(String),
    /// Decryption with the recovery key failed.
    Unopened(BackupError),
    /// The file is not a recovery key.
    NoRecoveryKey(String),
    /// The passphrase of the recovery key is wrong.
    WrongPassphrase,
    /// The recovery key is encrypted, and no passphrase was given.
    PassphraseMissing,
    /// A printed part is invalid.
    Part(words::PartProblem),
}

impl Problem {
    /// Returns the suggested next step.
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

/// Checks that `found` is the expected package `known`.
///
/// # Errors
/// [`Problem::WrongKey`], [`Problem::Stale`] (also for a known package that is older: one of the
/// two is out of date), [`Problem::OtherSharing`].
pub fn compare(found: &PublicKeyPackage, known: &PublicKeyPackage) -> Result<(), Problem> {
    shared::compare(found, known).map_err(Problem::from_shared)
}
