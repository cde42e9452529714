//! A log's request for a cosignature.
//!
//! A *checkpoint* is an audit log's signed size and Merkle root. Another party, the *witness*,
//! cosigns it only with a proof that it extends the checkpoint that the witness already holds.

use serde::{Deserialize, Serialize};

use crate::merkle::{self, Hash};
use crate::{Checkpoint, Invalid, LogKey, PublicKey, Trust, text};

/// A checkpoint with a consistency proof from an older one.
///
/// The log signs the whole offer, so a relay cannot corrupt the proof to make the log look forked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub(crate) key: PublicKey,
    checkpoint: Checkpoint,
    /// The size of the older checkpoint, from which the proof starts.
    pub(crate) old: u64,
    proof: Vec<String>,
    signature: String,
}

impl Offer {
    pub(crate) fn sign(key: &LogKey, checkpoint: Checkpoint, old: u64, proof: &[Hash]) -> Self {
        let proof = proof.iter().map(text::base64).collect();
        let mut offer =
            Self { key: key.public().clone(), checkpoint, old, proof, signature: String::new() };
        offer.signature = text::base64(key.sign(&offer.message()));
        offer
    }

    /// The checkpoint to cosign. Its origin names the log that the offer claims to come from.
    #[must_use]
    pub const fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Returns the signed message. Its first line is not a log's name, so it cannot be mistaken for
    /// a checkpoint.
    fn message(&self) -> String {
        let body = self.checkpoint.body();
        let proof = self.proof.join(" ");
        format!("quorate/offer/v1\n{body}{}\n{proof}\n", self.old)
    }

    fn hashes(&self) -> Option<Vec<Hash>> {
        let hashes = self.proof.iter();
        hashes.map(|hash| text::from_base64(hash)).collect()
    }

    /// Verifies everything except the proof, and returns the checkpoint with only the log's
    /// signature.
    pub(crate) fn verify(&self, trust: &Trust) -> Result<Checkpoint, Invalid> {
        // Each item must be exactly one hash. The signed message joins the items with spaces, so
        // two could otherwise be merged under the same signature.
        self.hashes().ok_or(Invalid::Malformed("an offer"))?;
        trust.admit(&self.key)?;
        let signature: Vec<u8> = text::from_base64(&self.signature).unwrap_or_default();
        if !self.key.verifies(&self.message(), &signature) {
            return Err(Invalid::Signature(self.key.name.to_string()));
        }
        self.checkpoint.signed_by(&self.key)
    }

    /// Returns whether the proof shows that the offered checkpoint extends `held`.
    pub(crate) fn extends(&self, held: &Checkpoint) -> bool {
        let proves =
            |proof: Vec<Hash>| merkle::extends(self.checkpoint.tree(), held.tree(), &proof);
        self.hashes().is_some_and(proves)
    }
}

text::text_as_json!(Offer, "an offer");
