//! Statements that a node signs on its link to a coordinator: the authentication proof, first-seen
//! acknowledgements, reservation proofs, non-signing commitments, key name bindings and backup
//! statements.
//!
//! This module has only the encodings and 32-byte digests; the holder of the identity key signs.
//! All input is treated as untrusted.

pub(crate) mod acknowledgement;
pub mod backups;
pub(crate) mod reservation;

pub use acknowledgement::FirstSeenAcknowledgement;
pub use reservation::{MAX_PARTS, NonSigningCommitment, ReservationProof};

use quorate_core::identity::IdentityPublic;
use quorate_core::keys::PublicKeyPackage;
use sha2::{Digest, Sha256};

/// Length of an encoded [`FirstSeenAcknowledgement`] in bytes.
pub const RECEIPT_BYTES: usize = 1 + 32 + 32 + 8 + 64;

/// Returns the digest that a node signs to answer a `Challenge`. It covers the cluster, the node,
/// the node's boot id and the nonce.
///
/// Every part is length-prefixed, so the encoding is injective.
#[must_use]
pub fn hello_digest(
    cluster_id: &str,
    node_id: &[u8; 32],
    boot_id: &[u8; 16],
    nonce: &[u8; 32],
) -> [u8; 32] {
    let mut hash = tagged("quorate/link/hello/v1");
    absorb(&mut hash, cluster_id.as_bytes());
    absorb(&mut hash, node_id);
    absorb(&mut hash, boot_id);
    absorb(&mut hash, nonce);
    hash.finalize().into()
}

/// A node's binding of a key name to a public key, for operators and backends. It holds for the
/// key's lifetime.
///
/// Fewer than `threshold` nodes are faulty, so `threshold` matching signatures include an honest
/// one.
#[derive(Clone, Copy, Debug)]
pub struct KeyRecord<'a> {
    /// The cluster.
    pub cluster_id: &'a str,
    /// The key's name.
    pub name: &'a str,
    /// The key's public package, from before or after any reshare.
    pub package: &'a PublicKeyPackage,
}

impl KeyRecord<'_> {
    /// Returns the digest to sign. A reshare does not change it.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let mut hash = tagged("quorate/link/key/v1");
        absorb(&mut hash, self.cluster_id.as_bytes());
        absorb(&mut hash, self.name.as_bytes());
        absorb(&mut hash, self.package.key_id().as_bytes());
        absorb(&mut hash, self.package.purpose().as_str().as_bytes());
        absorb(&mut hash, &self.package.public_key());
        absorb(&mut hash, self.package.chain_code());
        hash.finalize().into()
    }

    /// Returns whether the signature passes strict verification under this identity key. Malformed
    /// input gives `false`.
    #[must_use]
    pub fn is_signed(&self, identity: &[u8; 32], signature: &[u8]) -> bool {
        let identity = IdentityPublic::from_bytes(identity);
        let signature = <[u8; 64]>::try_from(signature);
        match (identity, signature) {
            (Ok(identity), Ok(signature)) => identity.verify(&self.digest(), &signature),
            _ => false,
        }
    }
}

/// Starts a tagged hash as in BIP 340, so that a signature of one kind of statement is valid for no
/// other.
fn tagged(tag: &str) -> Sha256 {
    let tag = Sha256::digest(tag.as_bytes());
    let mut hash = Sha256::new();
    hash.update(tag);
    hash.update(tag);
    hash
}

/// Hashes a field after its length, so that field boundaries are unambiguous.
fn absorb(hash: &mut Sha256, part: &[u8]) {
    hash.update(u64::try_from(part.len()).unwrap_or(u64::MAX).to_be_bytes());
    hash.update(part);
}

#[cfg(test)]
mod tests {
    use super::{acknowledgement::FirstSeenAcknowledgement, *};

    #[test]
    fn receipt_round_trips_and_other_lengths_are_rejected() {
        let receipt = FirstSeenAcknowledgement {
            intent: [1; 32],
            node_id: [2; 32],
            first_seen_ms: 0x0102_0304_0506_0708,
            signature: [3; 64],
        };
        let bytes = receipt.encode();
        assert_eq!(bytes.len(), RECEIPT_BYTES);
        assert_eq!(FirstSeenAcknowledgement::decode(&bytes), Some(receipt));
        let mut longer = bytes.clone();
        longer.push(0);
        assert_eq!(FirstSeenAcknowledgement::decode(&longer), None);
        assert_eq!(FirstSeenAcknowledgement::decode(&bytes[..RECEIPT_BYTES - 1]), None);
        let mut other = bytes;
        other[0] = 2;
        assert_eq!(FirstSeenAcknowledgement::decode(&other), None);
    }

    #[test]
    fn digests_cover_every_field() {
        let base = hello_digest("c", &[1; 32], &[2; 16], &[3; 32]);
        assert_ne!(base, hello_digest("d", &[1; 32], &[2; 16], &[3; 32]));
        assert_ne!(base, hello_digest("c", &[9; 32], &[2; 16], &[3; 32]));
        assert_ne!(base, hello_digest("c", &[1; 32], &[9; 16], &[3; 32]));
        assert_ne!(base, hello_digest("c", &[1; 32], &[2; 16], &[9; 32]));
        let base = FirstSeenAcknowledgement::digest("c", &[1; 32], &[2; 32], 3);
        assert_ne!(base, FirstSeenAcknowledgement::digest("d", &[1; 32], &[2; 32], 3));
        assert_ne!(base, FirstSeenAcknowledgement::digest("c", &[9; 32], &[2; 32], 3));
        assert_ne!(base, FirstSeenAcknowledgement::digest("c", &[1; 32], &[9; 32], 3));
        assert_ne!(base, FirstSeenAcknowledgement::digest("c", &[1; 32], &[2; 32], 9));
    }
}
