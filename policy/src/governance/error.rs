//! Errors of policy changes, freezes and unfreezes.
//!
//! *Governors* are the people who may sign a policy version. An accepted version is *pending* until
//! it takes effect, and *active* afterwards.

use crate::base::id::{ClusterId, PolicyId};
use crate::base::problem::DocumentError;
use crate::base::record_id::PolicyHash;
use crate::base::time::format_utc;
use crate::rules::installed::Change;
use crate::rules::statement::{SignatureError, TimingError};

/// Error installing a document. The active policy is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GovernanceError {
    /// This exact document is already installed.
    #[error("policy version {version} with this hash is installed already")]
    AlreadyInstalled {
        /// Its version.
        version: u64,
    },
    /// The document is invalid.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// A later version was submitted before version 1.
    #[error("version {version} was submitted first; a policy must start with version 1")]
    NotFirst {
        /// The version offered.
        version: u64,
    },
    /// Another version is pending, and this one is not a tightening that could replace it.
    #[error(
        "version {version} is pending until {} at least; until then only a tightening of the active version is accepted",
        format_utc(*effective_ms)
    )]
    Pending {
        /// The pending version.
        version: u64,
        /// Its activation time, in Unix milliseconds.
        effective_ms: u64,
    },
    /// The document's `prev_hash` is not the hash of the active version.
    #[error("the document's prev_hash is {found}, but the active policy is {expected}")]
    PrevHash {
        /// The hash of the active version.
        expected: PolicyHash,
        /// The document's `prev_hash`.
        found: PolicyHash,
    },
    /// The quorum is incomplete.
    #[error("a {change} needs {}{}", missing.join(" and "), listed(ignored))]
    Quorum {
        /// The kind of change.
        change: Change,
        /// The missing signatures.
        missing: Vec<String>,
        /// The submitted signatures that do not count, each with the reason.
        ignored: Vec<String>,
    },
    /// No governor of the active policy signed.
    #[error("no governor of the active policy signed this document{}", listed(ignored))]
    Unsigned {
        /// The submitted signatures that do not count, each with the reason.
        ignored: Vec<String>,
    },
    /// The version is not the next one: it replays an older document (attack A94) or skips a
    /// number.
    #[error("version {found} was offered; the next version is {expected}")]
    Version {
        /// The next version.
        expected: u64,
        /// The version offered.
        found: u64,
    },
    /// The document is for another cluster.
    #[error("the document is for cluster {found}, but this is cluster {expected}")]
    WrongCluster {
        /// This cluster.
        expected: ClusterId,
        /// The cluster it names.
        found: ClusterId,
    },
    /// The document has a different policy id.
    #[error("the document belongs to policy {found}, but the active policy is {expected}")]
    WrongPolicy {
        /// The id of the active policy.
        expected: PolicyId,
        /// The document's policy id.
        found: PolicyId,
    },
}

/// Error of a freeze or unfreeze. The state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FreezeError {
    /// The signer is in none of the groups that may freeze, or is a machine and suspends another
    /// key.
    #[error(
        "{name} is in none of the groups that may freeze, or is a machine and may suspend only itself"
    )]
    NotEntitled {
        /// The name.
        name: String,
    },
    /// Nothing is frozen.
    #[error("signing is not frozen; there is nothing to unfreeze")]
    NotFrozen,
    /// The quorum is incomplete.
    #[error("an unfreeze needs {}{}", missing.join(" and "), listed(ignored))]
    Quorum {
        /// The missing signatures.
        missing: Vec<String>,
        /// The submitted signatures that do not count, each with the reason.
        ignored: Vec<String>,
    },
    /// The signature is invalid.
    #[error(transparent)]
    Signature(#[from] SignatureError),
    /// The unfreeze delay is already running.
    #[error("signing resumes at {}; no further unfreeze is needed", format_utc(*resumes_ms))]
    Thawing {
        /// The time at which signing resumes, in Unix milliseconds.
        resumes_ms: u64,
    },
    /// The statement has expired or is not yet valid.
    #[error(transparent)]
    Timing(#[from] TimingError),
    /// The policy has no such person or credential.
    #[error("the policy has no credential {credential} of {name}")]
    UnknownSigner {
        /// The name.
        name: String,
        /// The credential.
        credential: String,
    },
    /// The statement is for another cluster.
    #[error("the statement is for another cluster")]
    WrongCluster,
}

/// Formats the signatures that do not count as the suffix of an error message.
pub(crate) fn listed(ignored: &[String]) -> String {
    if ignored.is_empty() {
        String::new()
    } else {
        format!("; not counted: {}", ignored.join(", "))
    }
}
