//! Backup files: one share of one key, encrypted to recovery keys and verifiable by anyone.
//!
//! | module | contents |
//! |---|---|
//! | `automatic` | the backups that a running node writes |
//! | [`file`](mod@file) | the file format and its verification |
//! | [`pages`] | combining the printed pages of a recovery key |
//! | [`records`] | the file of governance records beside the backups |
//! | [`recovery`] | the recovery key file |
//! | [`shelf`] | the backup directory |
//! | [`words`] | printed parts of a recovery key |
//!
//! A *sharing* is one generation of a key's shares. Its *epoch* and *attempt* order it among the
//! others, and its *public key package* is its public data, against which a share is verified.

pub(crate) mod automatic;
pub mod file;
pub mod pages;
pub mod records;
pub mod recovery;
pub mod shelf;
pub mod typed_words;
pub mod words;

use quorate_core::{backup::BackupError, keys::PublicKeyPackage};

use crate::fail::{Exit, Fail};

/// An error in creating, verifying or restoring a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The text is not in the form that `backup create` writes.
    #[error("not a backup file: {0}")]
    Malformed(String),
    /// The node's signature over the file is invalid.
    #[error("the file was changed after node {0} signed it")]
    Changed(u16),
    /// The backup is from another cluster.
    #[error("the backup belongs to cluster {0}")]
    ForeignCluster(String),
    /// The cluster file has no node with this index and these keys.
    #[error(
        "the keys of node {0} in the cluster file differ from those of the node that made this backup"
    )]
    ForeignNode(u16),
    /// A readable field contradicts the file's public key package.
    #[error("the field {0} does not match the public key package in the file")]
    Contradiction(&'static str),
    /// The backup is of a different key than expected.
    #[error("the backup is for key {0}, not for the expected key")]
    WrongKey(String),
    /// The share belongs to a sharing that was replaced.
    #[error(
        "the backup is from epoch {epoch} attempt {attempt}; the key is at epoch {known_epoch} attempt {known_attempt}"
    )]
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
    #[error("the backup is from a different sharing of epoch {0} than expected")]
    OtherSharing(u32),
    /// The proof that the ciphertext contains the share is invalid.
    #[error(
        "the ciphertext for recovery key {recovery} has no valid proof that it contains the share: {why}"
    )]
    Unproven {
        /// The recovery key.
        recovery: String,
        /// The cause.
        why: BackupError,
    },
    /// Not encrypted to this recovery key.
    #[error("the backup was not made for recovery key {0}")]
    NotFor(String),
    /// Decryption with the recovery key failed.
    #[error("failed to decrypt the backup with the recovery key: {0}")]
    Unopened(BackupError),
    /// The file is not a recovery key.
    #[error("not a recovery key file: {0}")]
    NoRecoveryKey(String),
    /// The passphrase of the recovery key is wrong.
    #[error("wrong passphrase for the recovery key")]
    WrongPassphrase,
    /// The recovery key is encrypted, and no passphrase was given.
    #[error("the recovery key requires a passphrase")]
    PassphraseMissing,
    /// A printed part is invalid.
    #[error("{0}")]
    Part(#[from] words::PartProblem),
}

impl Problem {
    /// Returns the suggested next step.
    #[must_use]
    pub const fn hint(&self) -> &'static str {
        match self {
            Self::Malformed(_)
            | Self::Changed(_)
            | Self::Contradiction(_)
            | Self::Unproven { .. } => {
                "do not rely on this file: fetch an unmodified copy, or create a new backup on the node"
            }
            Self::ForeignCluster(_) | Self::ForeignNode(_) => {
                "pass that cluster's cluster.toml with --cluster, or use a backup of this cluster"
            }
            Self::WrongKey(_) => "the files may be mixed up: find the backup of the expected key",
            Self::Stale { .. } => {
                "use a backup of the current epoch; without one, recover the node with `quorate node replace`"
            }
            Self::OtherSharing(_) => {
                "stop and compare the files of all nodes: two sharings of one epoch must not exist"
            }
            Self::NotFor(_) | Self::Unopened(_) => {
                "use one of the recovery keys that the file lists"
            }
            Self::NoRecoveryKey(_) => "pass the file that `quorate backup keygen` or `join` wrote",
            Self::WrongPassphrase => "check which passphrase this recovery key was created with",
            Self::PassphraseMissing => "pass the passphrase file with --passphrase-file",
            Self::Part(_) => "compare the words with the paper, then try again",
        }
    }
}

impl From<Problem> for Fail {
    fn from(problem: Problem) -> Self {
        let exit = match &problem {
            Problem::Changed(_)
            | Problem::Contradiction(_)
            | Problem::Unproven { .. }
            | Problem::OtherSharing(_) => Exit::Security,
            Problem::Stale { .. } => Exit::Conflict,
            Problem::NotFor(_)
            | Problem::Unopened(_)
            | Problem::WrongPassphrase
            | Problem::PassphraseMissing => Exit::NotAuthorised,
            _ => Exit::Invalid,
        };
        Self::new(exit, &problem).hint(problem.hint())
    }
}

/// Checks that `found` is the expected package `known`.
///
/// # Errors
/// [`Problem::WrongKey`], [`Problem::Stale`] (also for a known package that is older: one of the
/// two is out of date), [`Problem::OtherSharing`].
pub fn compare(found: &PublicKeyPackage, known: &PublicKeyPackage) -> Result<(), Problem> {
    if found.key_id() != known.key_id() || found.public_key() != known.public_key() {
        return Err(Problem::WrongKey(found.key_id().to_string()));
    }

    let position = |package: &PublicKeyPackage| (package.epoch(), package.attempt());
    if position(found) != position(known) {
        return Err(Problem::Stale {
            epoch: found.epoch().0,
            attempt: found.attempt().0,
            known_epoch: known.epoch().0,
            known_attempt: known.attempt().0,
        });
    }

    if found == known { Ok(()) } else { Err(Problem::OtherSharing(found.epoch().0)) }
}
