//! A node's signed statements about a request: reservation proofs and non-signing commitments.
//!
//! Each *quota holder*, a node, enforces an equal fraction of every rolling limit. A *limit
//! counter* tracks the use of one limit, and a *quota share* is the fraction of a request's amount
//! that one node counts on it. Signers with too little quota left need proofs that other nodes have
//! reserved the rest. Both statements name the request by the digest of its *intent*, the content
//! that the initiator signed, and name a *sharing*, one generation of the key's shares.

use quorate_policy::quota_share::QuotaShare;

use super::{absorb, tagged};

/// The maximum number of limit counters in one reservation proof.
pub const MAX_PARTS: usize = 8_192;

const VERSION: u8 = 1;

/// A reservation proof: the quota shares that a quota holder has reserved for one request. Signers
/// verify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReservationProof {
    /// Digest of the intent.
    pub intent: [u8; 32],
    /// The reserving node's id; must be in the roster.
    pub node_id: [u8; 32],
    /// The key of the request.
    pub key_id: [u8; 32],
    /// The epoch and attempt of the sharing that it applies to.
    pub sharing: (u32, u32),
    /// The issue time, in Unix milliseconds.
    pub given_ms: u64,
    /// The limit counter ids, ascending, with the quota share reserved on each.
    pub parts: Vec<([u8; 32], QuotaShare)>,
    /// The node's Ed25519 signature over [`Self::digest`].
    pub signature: [u8; 64],
}

impl ReservationProof {
    /// Returns the digest to sign.
    #[must_use]
    pub fn digest(&self, cluster_id: &str) -> [u8; 32] {
        let mut hash = tagged("quorate/link/voucher/v1");
        absorb(&mut hash, cluster_id.as_bytes());
        absorb(&mut hash, &self.body());
        sha2::Digest::finalize(hash).into()
    }

    /// Returns the quota share reserved on a limit counter.
    #[must_use]
    pub fn part(&self, counter: &[u8; 32]) -> QuotaShare {
        let found = self.parts.binary_search_by(|(id, _)| id.cmp(counter));
        let quota_share = found.ok().and_then(|index| self.parts.get(index));
        quota_share.map_or(QuotaShare::ZERO, |(_, quota_share)| *quota_share)
    }

    /// Encodes version 1, intent, node, key, epoch, attempt, time, the number of counters, each
    /// counter's id and quota share, and the signature.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.body();
        out.extend_from_slice(&self.signature);
        out
    }

    fn body(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.intent);
        out.extend_from_slice(&self.node_id);
        out.extend_from_slice(&self.key_id);
        out.extend_from_slice(&self.sharing.0.to_be_bytes());
        out.extend_from_slice(&self.sharing.1.to_be_bytes());
        out.extend_from_slice(&self.given_ms.to_be_bytes());

        let count = u16::try_from(self.parts.len()).unwrap_or(u16::MAX);
        out.extend_from_slice(&count.to_be_bytes());
        for (counter, quota_share) in &self.parts {
            out.extend_from_slice(counter);
            out.extend_from_slice(&quota_share.to_be_bytes());
        }
        out
    }

    /// Decodes a reservation proof without checking its signature. Returns `None` for a wrong
    /// version or length, more than [`MAX_PARTS`] counters, or ids that are not ascending.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        if take::<1>(&mut rest)? != [VERSION] {
            return None;
        }

        let intent = take(&mut rest)?;
        let node_id = take(&mut rest)?;
        let key_id = take(&mut rest)?;
        let epoch = u32::from_be_bytes(take(&mut rest)?);
        let attempt = u32::from_be_bytes(take(&mut rest)?);
        let given_ms = u64::from_be_bytes(take(&mut rest)?);

        let count = usize::from(u16::from_be_bytes(take(&mut rest)?));
        if count > MAX_PARTS {
            return None;
        }
        let mut quota_shares: Vec<([u8; 32], QuotaShare)> = Vec::new();
        for _ in 0..count {
            let counter = take(&mut rest)?;
            let quota_share = QuotaShare::from_be_bytes(take(&mut rest)?);
            quota_shares.push((counter, quota_share));
        }
        let signature = take(&mut rest)?;

        // Strictly ascending ids exclude duplicates, and lookups use binary search.
        let is_ascending = quota_shares.is_sorted_by(|(previous, _), (next, _)| previous < next);
        if !rest.is_empty() || !is_ascending {
            return None;
        }

        Some(Self {
            intent,
            node_id,
            key_id,
            sharing: (epoch, attempt),
            given_ms,
            parts: quota_shares,
            signature,
        })
    }
}

/// A non-signing commitment: a member's statement that it has released no signature share for a
/// request and never will.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NonSigningCommitment {
    /// Digest of the intent, or the id of one round of a transfer.
    pub intent: [u8; 32],
    /// The committing node's id; must be in the roster.
    pub node_id: [u8; 32],
    /// The key of the request.
    pub key_id: [u8; 32],
    /// The epoch and attempt of the sharing that it applies to.
    pub sharing: (u32, u32),
    /// The node's Ed25519 signature over [`Self::digest`].
    pub signature: [u8; 64],
}

impl NonSigningCommitment {
    /// Returns the digest to sign.
    #[must_use]
    pub fn digest(&self, cluster_id: &str) -> [u8; 32] {
        let mut hash = tagged("quorate/link/waiver/v1");
        absorb(&mut hash, cluster_id.as_bytes());
        absorb(&mut hash, &self.body());
        sha2::Digest::finalize(hash).into()
    }

    /// Encodes version 1, intent, node, key, epoch, attempt and the signature.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.body();
        out.extend_from_slice(&self.signature);
        out
    }

    fn body(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.intent);
        out.extend_from_slice(&self.node_id);
        out.extend_from_slice(&self.key_id);
        out.extend_from_slice(&self.sharing.0.to_be_bytes());
        out.extend_from_slice(&self.sharing.1.to_be_bytes());
        out
    }

    /// Decodes a commitment without checking its signature. Returns `None` for a wrong version or
    /// length.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        if take::<1>(&mut rest)? != [VERSION] {
            return None;
        }

        let commitment = Self {
            intent: take(&mut rest)?,
            node_id: take(&mut rest)?,
            key_id: take(&mut rest)?,
            sharing: (u32::from_be_bytes(take(&mut rest)?), u32::from_be_bytes(take(&mut rest)?)),
            signature: take(&mut rest)?,
        };
        rest.is_empty().then_some(commitment)
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (head, rest) = bytes.split_first_chunk::<N>()?;
    *bytes = rest;
    Some(*head)
}

#[cfg(test)]
mod tests {
    use quorate_policy::amount::Amount;

    use super::*;

    fn proof() -> ReservationProof {
        ReservationProof {
            intent: [1; 32],
            node_id: [2; 32],
            key_id: [3; 32],
            sharing: (4, 5),
            given_ms: 6,
            parts: vec![
                ([7; 32], QuotaShare::of(Amount::from_u64(1), 2)),
                ([8; 32], QuotaShare::ENDLESS),
            ],
            signature: [9; 64],
        }
    }

    #[test]
    fn reservation_proof_encoding_is_canonical() {
        let bytes = proof().encode();
        assert_eq!(ReservationProof::decode(&bytes), Some(proof()));
        for end in 0..bytes.len() {
            assert_eq!(ReservationProof::decode(&bytes[..end]), None);
        }
        assert_eq!(ReservationProof::decode(&[bytes.as_slice(), &[0]].concat()), None);
        let mut twice = proof();
        twice.parts[1].0 = [7; 32];
        assert_eq!(ReservationProof::decode(&twice.encode()), None);
        assert_eq!(proof().part(&[8; 32]), QuotaShare::ENDLESS);
        assert_eq!(proof().part(&[9; 32]), QuotaShare::ZERO);
    }

    #[test]
    fn proof_and_commitment_digests_cover_every_field() {
        let one = proof();
        let commitment = NonSigningCommitment {
            intent: one.intent,
            node_id: one.node_id,
            key_id: one.key_id,
            sharing: one.sharing,
            signature: one.signature,
        };
        let bytes = commitment.encode();
        assert_eq!(NonSigningCommitment::decode(&bytes), Some(commitment.clone()));
        assert_eq!(NonSigningCommitment::decode(&bytes[1..]), None);
        let changed = |change: fn(&mut ReservationProof)| {
            let mut other = proof();
            change(&mut other);
            other.digest("c")
        };
        let digests = [
            one.digest("c"),
            one.digest("d"),
            commitment.digest("c"),
            changed(|proof| proof.intent = [0; 32]),
            changed(|proof| proof.node_id = [0; 32]),
            changed(|proof| proof.key_id = [0; 32]),
            changed(|proof| proof.sharing.0 = 0),
            changed(|proof| proof.sharing.1 = 0),
            changed(|proof| proof.given_ms = 0),
            changed(|proof| proof.parts[0].1 = QuotaShare::ZERO),
            changed(|proof| proof.parts[0].0 = [0; 32]),
        ];
        let different: std::collections::BTreeSet<_> = digests.iter().collect();
        assert_eq!(different.len(), digests.len());
    }
}
