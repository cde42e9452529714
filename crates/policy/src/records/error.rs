//! The reasons for refusing a governance record.

use crate::governance::{FreezeError, GovernanceError, OrderError};
use crate::time::format_utc;

/// Why a record is not followed. What was in force stays in force.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The policy or its consents.
    #[error(transparent)]
    Policy(#[from] GovernanceError),
    /// The freeze, the order to resume, or who suspends a credential.
    #[error(transparent)]
    Freeze(#[from] FreezeError),
    /// The order about a key.
    #[error(transparent)]
    Order(#[from] OrderError),
    /// Orders are judged by a policy.
    #[error("there is no policy yet that says who may order this")]
    NoPolicy,
    /// The wall clock alone says that a policy is in force.
    #[error("a policy waits until {} that is in force by the wall clock alone", format_utc(*effective_ms))]
    WaitsHere {
        /// From when on it is in force, Unix milliseconds.
        effective_ms: u64,
    },
    /// The policy has no such credential.
    #[error("the policy has no credential {credential} of {holder} to suspend")]
    UnknownCredential {
        /// Whose it would be.
        holder: String,
        /// Its name.
        credential: String,
    },
    /// Its word does not count already.
    #[error("the credential {credential} of {holder} is suspended already")]
    Suspended {
        /// Whose it is.
        holder: String,
        /// Its name.
        credential: String,
    },
    /// An unfreeze names this freeze.
    #[error("a quorum has already lifted this freeze; it stops nothing")]
    Lifted,
    /// More freezes than may be in force at a time.
    #[error("too many active freezes; signing is already frozen")]
    Full,
}
