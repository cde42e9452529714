//! Non-signing commitments for transfers and their rounds.
//!
//! `Waive` cannot gain a field, so its `signed_intent` also names a round:
//!
//! ```text
//! a request or a whole transfer   signed intent, whose first byte is never 0
//! one round of a transfer         0 | u8 round | signed transfer
//! ```

use quorate_core::identity::IdentityPublic;
use quorate_policy::intent::SignedIntent;
use quorate_policy::internal::transfers::{MAX_ROUNDS, PayloadError, PayloadKind, round_id};

use crate::link::Waiver;

/// The most approvals, and the most acknowledgements, in one call about an attempt. They include
/// those of all its transfers and retries.
pub const MAX_ATTEMPT_EVIDENCE: usize = 4_096;

/// The first byte of a subject that names a round.
const ROUND: u8 = 0;

/// The request, transfer or round that a non-signing commitment is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaiverSubject {
    /// The request or transfer.
    pub signed: SignedIntent,
    /// One round of a transfer, from 0; `None` for the whole request or transfer.
    pub round: Option<u8>,
}

impl WaiverSubject {
    /// Encodes it for `Waive.signed_intent`.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let prefix = self.round.into_iter().flat_map(|round| [ROUND, round]);
        prefix.chain(self.signed.encode()).collect()
    }

    /// Decodes `Waive.signed_intent`.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let [ROUND, round, transfer @ ..] = bytes else {
            return Ok(Self { signed: SignedIntent::decode(bytes)?, round: None });
        };
        let subject = Self { signed: SignedIntent::decode(transfer)?, round: Some(*round) };
        if !subject.is_transfer() || *round >= MAX_ROUNDS {
            return Err(PayloadError::Invalid("no such round of a transfer"));
        }
        Ok(subject)
    }

    /// Returns whether it is a transfer or one of its rounds.
    #[must_use]
    pub fn is_transfer(&self) -> bool {
        PayloadKind::of(&self.signed.intent().raw_tx) == Some(PayloadKind::Transfer)
    }

    /// Returns the id that the commitment names in [`Waiver::intent`].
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
    waiver: &[u8],
    cluster_id: &str,
    id: &[u8; 32],
    key_id: &[u8; 32],
    identity_of: impl FnOnce(&[u8; 32]) -> Option<&'a IdentityPublic>,
) -> Option<[u8; 32]> {
    let waiver = Waiver::decode(waiver).filter(|it| it.intent == *id && it.key_id == *key_id)?;
    let identity = identity_of(&waiver.node_id)?;
    identity.verify(&waiver.digest(cluster_id), &waiver.signature).then_some(waiver.node_id)
}
