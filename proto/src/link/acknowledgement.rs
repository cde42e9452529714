//! Encodes and verifies first-seen acknowledgements.
//!
//! A payment's delay runs from the time at which a node first saw its *intent*, the content that
//! the initiator signed. Acknowledgements prove that time to a node that was offline. The time-only
//! version also serves for an approval, with the key of its time in place of the intent's digest.

use quorate_core::identity::IdentityPublic;
use sha2::Digest as _;

use super::{RECEIPT_BYTES, absorb, tagged};

/// The version that attests the time, and that the node has recorded the idempotency key.
const FULL_VERSION: u8 = 1;
/// The version that attests only the time.
const TIME_ONLY_VERSION: u8 = 2;

/// A first-seen acknowledgement: a node's signed statement of when it first saw an intent, by its
/// own clock.
///
/// A node that was offline uses the latest of `threshold` acknowledgements from distinct nodes. At
/// most `threshold - 1` of them are false, so the latest is no earlier than an honest one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FirstSeenAcknowledgement {
    /// Digest of the intent, 32 bytes.
    pub intent: [u8; 32],
    /// The signing node's id; must be in the roster.
    pub node_id: [u8; 32],
    /// Unix milliseconds.
    pub first_seen_ms: u64,
    /// The Ed25519 signature over [`Self::digest`].
    pub signature: [u8; 64],
}

impl FirstSeenAcknowledgement {
    /// Returns the digest to sign for these values.
    #[must_use]
    pub fn digest(
        cluster_id: &str,
        intent: &[u8; 32],
        node_id: &[u8; 32],
        first_seen_ms: u64,
    ) -> [u8; 32] {
        let mut hash = tagged("quorate/link/receipt/v1");
        absorb(&mut hash, cluster_id.as_bytes());
        absorb(&mut hash, intent);
        absorb(&mut hash, node_id);
        absorb(&mut hash, &first_seen_ms.to_be_bytes());
        hash.finalize().into()
    }

    /// Returns the digest that this acknowledgement's signature covers.
    #[must_use]
    pub fn signed_digest(&self, cluster_id: &str) -> [u8; 32] {
        Self::digest(cluster_id, &self.intent, &self.node_id, self.first_seen_ms)
    }

    /// Returns the digest of a time-only acknowledgement. A node that does not know all earlier
    /// idempotency keys signs this, which attests the first-seen time but not the idempotency key.
    #[must_use]
    pub fn time_digest(&self, cluster_id: &str) -> [u8; 32] {
        let mut hash = tagged("quorate/link/receipt/v2");
        absorb(&mut hash, &self.signed_digest(cluster_id));
        hash.finalize().into()
    }

    /// Encodes a time-only acknowledgement: like [`encode`](Self::encode), with version 2.
    #[must_use]
    pub fn encode_time(&self) -> Vec<u8> {
        let mut out = self.encode();
        if let Some(version) = out.first_mut() {
            *version = TIME_ONLY_VERSION;
        }
        out
    }

    /// Decodes an acknowledgement of either version and verifies it under `identity`. The result
    /// proves only the time. Only the version that [`decode`](Self::decode) accepts also shows that
    /// the node recorded the idempotency key.
    #[must_use]
    pub fn decode_time(bytes: &[u8], cluster_id: &str, identity: &IdentityPublic) -> Option<Self> {
        let (version, rest) = bytes.split_first()?;
        let acknowledgement = Self::decode(&[&[FULL_VERSION], rest].concat())?;
        let digest = match *version {
            FULL_VERSION => acknowledgement.signed_digest(cluster_id),
            TIME_ONLY_VERSION => acknowledgement.time_digest(cluster_id),
            _ => return None,
        };
        identity.verify(&digest, &acknowledgement.signature).then_some(acknowledgement)
    }

    /// Returns the unverified node id and intent digest of an acknowledgement of either version.
    #[must_use]
    pub fn about(bytes: &[u8]) -> Option<([u8; 32], [u8; 32])> {
        let (_, rest) = bytes.split_first()?;
        let acknowledgement = Self::decode(&[&[FULL_VERSION], rest].concat())?;
        Some((acknowledgement.node_id, acknowledgement.intent))
    }

    /// Encodes the fixed-length form: version 1, intent, node, time (big endian), signature.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(RECEIPT_BYTES);
        out.push(FULL_VERSION);
        out.extend_from_slice(&self.intent);
        out.extend_from_slice(&self.node_id);
        out.extend_from_slice(&self.first_seen_ms.to_be_bytes());
        out.extend_from_slice(&self.signature);
        out
    }

    /// Reads exactly [`RECEIPT_BYTES`] bytes; `None` for any other length or version. The signature
    /// is not checked.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != RECEIPT_BYTES {
            return None;
        }
        let (version, rest) = bytes.split_first()?;
        if *version != FULL_VERSION {
            return None;
        }

        let (intent, rest) = rest.split_first_chunk::<32>()?;
        let (node_id, rest) = rest.split_first_chunk::<32>()?;
        let (time, rest) = rest.split_first_chunk::<8>()?;
        Some(Self {
            intent: *intent,
            node_id: *node_id,
            first_seen_ms: u64::from_be_bytes(*time),
            signature: rest.try_into().ok()?,
        })
    }
}
