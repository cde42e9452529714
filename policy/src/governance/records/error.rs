//! The reasons for refusing a governance record.
//!
//! A *governance record* is a signed decision, such as a policy version, a freeze or a suspension.
//! *Witnessed time* is a node's second clock, which never runs faster than real time.

use crate::base::time::format_utc;
use crate::governance::error::{FreezeError, GovernanceError};
use crate::governance::key_operation::KeyOperationError;

/// Error for a refused governance record. The current state is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The policy or its consents are invalid.
    #[error(transparent)]
    Policy(#[from] GovernanceError),
    /// The freeze, the unfreeze, or the signer of a suspension is invalid.
    #[error(transparent)]
    Freeze(#[from] FreezeError),
    /// The key operation is invalid.
    #[error(transparent)]
    KeyOperation(#[from] KeyOperationError),
    /// There is no policy under which to evaluate the record.
    #[error("there is no policy yet that could authorise this")]
    NoPolicy,
    /// A pending version is due by the wall clock but not yet by witnessed time.
    #[error("a policy version is pending until {}; the wall clock has reached that time, but witnessed time has not", format_utc(*effective_ms))]
    WaitsHere {
        /// Its activation time, in Unix milliseconds.
        effective_ms: u64,
    },
    /// The policy has no such credential.
    #[error("the policy has no credential {credential} of {holder} to suspend")]
    UnknownCredential {
        /// The named holder.
        holder: String,
        /// The credential's name.
        credential: String,
    },
    /// The credential is already suspended.
    #[error("the credential {credential} of {holder} is suspended already")]
    Suspended {
        /// The credential's holder.
        holder: String,
        /// The credential's name.
        credential: String,
    },
    /// An unfreeze names this freeze.
    #[error("a quorum has already lifted this freeze; it has no effect")]
    Lifted,
    /// The maximum number of active freezes is reached.
    #[error("too many active freezes; signing is already frozen")]
    Full,
}
