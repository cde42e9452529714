//! The identifier of a sharing, and the check for stale shares.
//!
//! A *sharing* is one set of shares of a key. Every reshare creates another, in the next *epoch*.

use core::fmt;

use super::{KeyFacts, KeyShare, PublicKeyPackage};
use crate::Misuse;
use crate::id::{Attempt, Epoch, SharingId};

/// Identifies a sharing. Ordered by epoch, then by attempt: the higher of two supersedes the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sharing {
    /// The number of reshares before this sharing.
    pub epoch: Epoch,
    /// The attempt within the epoch.
    pub attempt: Attempt,
    /// The transcript hash of the session that dealt it.
    pub id: SharingId,
}

impl Sharing {
    /// The sharing of a public key package.
    #[doc(hidden)]
    #[must_use]
    pub const fn of(package: &PublicKeyPackage) -> Self {
        Self::from_facts(package.facts())
    }

    /// The epoch and attempt. Two different sharings must never both be certified for the same
    /// epoch and attempt.
    #[doc(hidden)]
    #[must_use]
    pub const fn epoch_and_attempt(&self) -> (Epoch, Attempt) {
        (self.epoch, self.attempt)
    }

    /// Checks that a peer or coordinator uses this sharing, the one of the local share.
    ///
    /// Protocol messages carry the sharing only inside a hash. A node that builds its request from
    /// its own key record therefore notices a stale share only after it has sent messages, as
    /// [`crate::Fault::RequestMismatch`] or [`crate::Rejection::WrongSession`]. To fail early, send
    /// the three fields with each request and call this before [`crate::ecdsa::open`],
    /// [`crate::frost::sign`] or [`crate::reshare::Resharing::start`]. The pool entry or nonces
    /// then stay unused.
    ///
    /// # Security
    /// `remote` is an unverified claim. Only a certificate justifies replacing or erasing a share.
    ///
    /// # Errors
    /// [`Misuse::SharingMismatch`] if the two differ in epoch, attempt or id.
    #[doc(hidden)]
    pub fn ensure_matches(self, remote: Self) -> Result<(), Misuse> {
        if self == remote { Ok(()) } else { Err(Misuse::SharingMismatch { local: self, remote }) }
    }

    const fn from_facts(facts: &KeyFacts) -> Self {
        Self { epoch: facts.epoch, attempt: facts.attempt, id: facts.sharing }
    }
}

impl fmt::Display for Sharing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{} ({})", self.epoch.0, self.attempt.0, self.id)
    }
}

impl KeyShare {
    /// Refuses a request for another sharing of this key. Requests for other keys pass: the caller
    /// reports those as [`Misuse::WrongKey`].
    pub(crate) fn check_sharing(&self, requested: &KeyFacts) -> Result<(), Misuse> {
        if self.public().key_id() != requested.key_id {
            return Ok(());
        }
        Sharing::of(self.public()).ensure_matches(Sharing::from_facts(requested))
    }
}
