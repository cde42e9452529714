//! An observer's signed statement that a round can no longer pay its transfer.
//!
//! ```text
//! observer | transfer 32 | u8 round | conflict key 32 | u64 block | signature 64
//! ```
//!
//! An *observer* is a service, named in the policy, that reads the chain. An *attempt* is a
//! relayer's transaction for an approved transfer. All attempts of one *round* share a *conflict
//! key*, which the chain lets only one transaction use, so at most one of them pays. Nodes cannot
//! see the chain, so they rely on observations to allow another round.

use super::PayloadError;
use crate::base::codec::{Reader, Writer};
use crate::base::digest::{self, Tag};
use crate::base::ed25519::verify_ed25519;

/// The longest encoding of a signed observation, in bytes.
pub(super) const MAX_SIGNED: usize = 256;

/// States that at a final block, a transfer is unpaid and the conflict key of its round is used up
/// or expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// The observer's id in the policy.
    pub observer: String,
    /// The transfer id, which covers the cluster and the chain.
    pub transfer: [u8; 32],
    /// The round, from 0.
    pub round: u8,
    /// The digest of the conflict key.
    pub conflict_key: [u8; 32],
    /// The height of the final block.
    pub block: u64,
}

/// An observation with an unverified signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedObservation {
    /// The observation.
    pub observation: Observation,
    /// The Ed25519 signature of [`Observation::signed_hash`].
    pub signature: [u8; 64],
}

impl Observation {
    fn write(&self) -> Writer {
        Writer::new()
            .bytes(self.observer.as_bytes())
            .array(&self.transfer)
            .byte(self.round)
            .array(&self.conflict_key)
            .number(self.block)
    }

    /// Returns the 32 bytes that the observer signs.
    #[must_use]
    pub fn signed_hash(&self) -> [u8; 32] {
        digest::hash(Tag::OBSERVATION, &[&self.write().finish()])
    }
}

impl SignedObservation {
    /// Encodes it.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.observation.write().array(&self.signature).finish()
    }

    /// Decodes it.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        let mut reader = Reader::new(bytes);
        let observation = Observation {
            observer: reader.identifier("observer")?,
            transfer: reader.array("transfer")?,
            round: reader.byte("round")?,
            conflict_key: reader.array("conflict_key")?,
            block: reader.number("block")?,
        };
        let signature = reader.array("signature")?;
        reader.finish()?;
        Ok(Self { observation, signature })
    }

    /// Returns whether this Ed25519 key signed it.
    #[must_use]
    pub fn is_signed_by(&self, key: &[u8; 32]) -> bool {
        verify_ed25519(key, &self.observation.signed_hash(), &self.signature)
    }
}
