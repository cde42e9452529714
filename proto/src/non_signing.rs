//! Non-signing commitments for transfers and their rounds.
//!
//! A non-signing commitment is a node's signed statement that it has released no signature share
//! for a subject and never will. The subject is a request, a transfer or one *round* of a transfer:
//! a set of conflicting transactions (*attempts*), of which the chain confirms at most one.

use quorate_core::identity::IdentityPublic;
use quorate_policy::intent::SignedIntent;
use quorate_policy::payload::{MAX_ROUNDS, PayloadError, PayloadKind, round_id};

use crate::link::NonSigningCommitment;

/// The most approvals, and the most acknowledgements, in one call about an attempt. They include
/// those of all its transfers and retries.
pub const MAX_ATTEMPT_EVIDENCE: usize = 4_096;
/// The same bound for any other request.
const MAX_EVIDENCE: usize = 256;

/// Returns the most approvals, and the most acknowledgements, in one call about a request.
#[must_use]
pub const fn max_evidence(kind: Option<PayloadKind>) -> usize {
    if matches!(kind, Some(PayloadKind::Attempt)) { MAX_ATTEMPT_EVIDENCE } else { MAX_EVIDENCE }
}

/// The request, transfer or round that a non-signing commitment is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NonSigningSubject {
    /// The request or transfer.
    pub signed: SignedIntent,
    /// One round of a transfer, from 0; `None` for the whole request or transfer.
    pub round: Option<u8>,
}

impl NonSigningSubject {
    /// Decodes the subject for one round of a signed transfer.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn of_round(transfer: &[u8], round: u32) -> Result<Self, PayloadError> {
        let round = u8::try_from(round).ok().filter(|round| *round < MAX_ROUNDS);
        let subject = Self { signed: SignedIntent::decode(transfer)?, round };
        if !subject.is_transfer() || round.is_none() {
            return Err(PayloadError::Invalid("no such round of a transfer"));
        }
        Ok(subject)
    }

    /// Returns whether the subject is a transfer or one of its rounds.
    #[must_use]
    pub fn is_transfer(&self) -> bool {
        PayloadKind::of(&self.signed.intent().raw_tx) == Some(PayloadKind::Transfer)
    }

    /// Returns the id that the commitment names in [`NonSigningCommitment::intent`].
    #[must_use]
    pub fn id(&self) -> [u8; 32] {
        let digest = self.signed.digest();
        self.round.map_or(digest, |round| round_id(&digest, round))
    }
}

/// Returns the id of the node that signed an encoded commitment for this subject id and key, or
/// `None` if it is malformed, forged or for something else.
#[must_use]
pub fn signer_of<'a>(
    commitment: &[u8],
    cluster_id: &str,
    id: &[u8; 32],
    key_id: &[u8; 32],
    identity_of: impl FnOnce(&[u8; 32]) -> Option<&'a IdentityPublic>,
) -> Option<[u8; 32]> {
    let commitment = NonSigningCommitment::decode(commitment)?;
    if commitment.intent != *id || commitment.key_id != *key_id {
        return None;
    }

    let identity = identity_of(&commitment.node_id)?;
    let is_authentic = identity.verify(&commitment.digest(cluster_id), &commitment.signature);
    is_authentic.then_some(commitment.node_id)
}
