//! Closing commitments: the proof that no payment was or will be made under a transfer's
//! idempotency key.
//!
//! An *attempt* is a request to sign a transaction for a transfer. A *round* is a group of attempts
//! of which the chain confirms at most one. *Quota holders* are the nodes that enforce the rolling
//! limits; their set can change.
//!
//! ```text
//! commitment  u8 1 | transfer 32 | signer 32 | u8 is observed | u8 count | quorums | signature 64
//! quorum      u8 needed | u8 count | identity keys, 32 each, ascending
//! ```
//!
//! Every signed attempt was acknowledged by a quorum of each set of quota holders since the transfer
//! was made. A commitment lists those sets, so that its verifier needs no history.

#[cfg(not(quorate_node_only))]
mod verify;

use std::collections::BTreeSet;

#[cfg(not(quorate_node_only))]
pub use self::verify::{MAX_COMMITMENTS, verify_closing};
use crate::base::codec::Writer;
use crate::base::digest::{self, Tag};

const VERSION: u8 = 1;

/// The most sets of quota holders in one commitment.
pub const MAX_HOLDER_SETS: u8 = 32;

/// One set of quota holders, and the number of them that must commit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HolderQuorum {
    /// The number that must commit. It also accounts for retired holders, which are not listed.
    pub needed: u8,
    /// The holders' Ed25519 identity keys.
    pub holders: BTreeSet<[u8; 32]>,
}

/// A node's statement about a transfer, with three claims:
///
/// - The node will never acknowledge or sign the transfer.
/// - The idempotency key belongs to this transfer.
/// - Every round that the node has acknowledged has ended unpaid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosingCommitment {
    /// The transfer id, which covers the cluster.
    pub transfer: [u8; 32],
    /// The node's Ed25519 identity key.
    pub signer: [u8; 32],
    /// Whether one of those rounds was ended by *observers*: services in the policy that confirm
    /// from the chain that a round is unpaid.
    pub is_observed: bool,
    /// The quorums that the node requires.
    pub quorums: Vec<HolderQuorum>,
}

impl HolderQuorum {
    fn write(writer: Writer, quorum: &Self) -> Writer {
        let count = u8::try_from(quorum.holders.len()).unwrap_or(u8::MAX);
        quorum
            .holders
            .iter()
            .fold(writer.byte(quorum.needed).byte(count), |writer, key| writer.array(key))
    }
}

impl ClosingCommitment {
    /// Encodes it with the Ed25519 signature that `sign` makes of a hash.
    #[must_use]
    pub fn sign(&self, sign: impl FnOnce(&[u8; 32]) -> [u8; 64]) -> Vec<u8> {
        let writer = Writer::new()
            .byte(VERSION)
            .array(&self.transfer)
            .array(&self.signer)
            .byte(self.is_observed.into())
            .byte(crate::chains::payload::count_of(&self.quorums));
        let mut bytes = self.quorums.iter().fold(writer, HolderQuorum::write).finish();
        bytes.extend(sign(&digest::hash(Tag::CLOSING, &[&bytes])));
        bytes
    }
}
