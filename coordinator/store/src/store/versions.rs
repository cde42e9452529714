//! Requests that share a nonce or an outpoint, of which the chain confirms at most one.

use super::{RequestId, lists::ListCursor};
use crate::state::State;

/// Whether a signature exists for a request, ordered from least to most certain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SignatureStatus {
    /// The request has ended and no node released a share.
    Unsigned,
    /// The request is not signed yet and may still be.
    Pending,
    /// Nodes may have released their shares.
    PossiblySigned,
    /// The signature was released.
    Signed,
}

impl SignatureStatus {
    /// Returns the words for this status in a warning; `None` if it needs no warning.
    #[doc(hidden)]
    #[must_use]
    pub const fn warning_phrase(self) -> Option<&'static str> {
        match self {
            Self::Signed => Some("is signed"),
            Self::PossiblySigned => Some("may have been signed"),
            Self::Pending => Some("may still be signed"),
            Self::Unsigned => None,
        }
    }

    /// A failed request stays debited until the nodes have proved that no share left.
    pub(super) const fn of(state: State, is_debited: bool) -> Self {
        match state {
            State::Released => Self::Signed,
            State::Signing => Self::PossiblySigned,
            State::Failed if is_debited => Self::PossiblySigned,
            State::Announced | State::Approved | State::Reserved => Self::Pending,
            State::Denied | State::Expired | State::Cancelled | State::Failed => Self::Unsigned,
        }
    }
}

/// A request that shares a nonce or an outpoint with another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConflictingRequest {
    /// Digest of the intent.
    pub id: RequestId,
    /// Position in the order of submission.
    pub place: ListCursor,
    /// Whether it is signed.
    pub signature: SignatureStatus,
}

/// The request whose conflicts are looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConflictQuery {
    /// A request in the store.
    Stored(RequestId),
    /// A request that may not be in the store, with the digests of its conflict keys.
    DryRun(RequestId, Vec<[u8; 32]>),
}
