//! Verifies the closing commitments of a transfer.
//!
//! A closing commitment is a node's signed statement that a transfer is unpaid and that the node
//! will never support it. It lists quorums of *quota holders*, the nodes that acknowledge payments,
//! and counts only if each of those quorums has committed too.

use std::collections::BTreeSet;

use super::{ClosingCommitment, HolderQuorum, MAX_HOLDER_SETS, VERSION};
use crate::base::codec::Reader;
use crate::base::digest;
use crate::base::digest::Tag;
use crate::base::ed25519::verify_ed25519;
use crate::chains::payload::{PayloadError, read_list};

/// The most nodes in one set, as in a cluster file.
const MAX_HOLDERS: u8 = 32;

/// The most commitments that a verifier reads.
pub const MAX_COMMITMENTS: usize = 64;

impl HolderQuorum {
    fn is_reached_by(&self, signers: &BTreeSet<[u8; 32]>) -> bool {
        self.holders.intersection(signers).count() >= usize::from(self.needed)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, PayloadError> {
        let needed = reader.byte("needed")?;
        let holders =
            read_list(reader, ("holders", MAX_HOLDERS), |reader| Ok(reader.array("holder")?))?;
        if !holders.is_sorted_by(|key, next| key < next) {
            return Err(PayloadError::Invalid("the quota holders are not in ascending order"));
        }
        Ok(Self { needed, holders: holders.into_iter().collect() })
    }
}

impl ClosingCommitment {
    /// Decodes a commitment and verifies that the key which it names has signed it.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn verify(bytes: &[u8]) -> Result<Self, PayloadError> {
        const INVALID: PayloadError = PayloadError::Invalid("invalid closing commitment");
        let (body, signature) = bytes.split_last_chunk().ok_or(INVALID)?;
        let mut reader = Reader::new(body);
        let version = reader.byte("version")?;
        let transfer = reader.array("transfer")?;
        let signer = reader.array("signer")?;
        let observed = reader.byte("is_observed")?;
        let quorums = read_list(&mut reader, ("quorums", MAX_HOLDER_SETS), HolderQuorum::read)?;
        reader.finish()?;

        let hash = digest::hash(Tag::CLOSING, &[body]);
        if version != VERSION || observed > 1 || !verify_ed25519(&signer, &hash, signature) {
            return Err(INVALID);
        }
        Ok(Self { transfer, signer, is_observed: observed == 1, quorums })
    }
}

/// Returns whether commitments close a transfer: at least one, and `needed`, of the verifier's own
/// `holders` have given a commitment whose quorums are all reached. Invalid ones are ignored.
#[must_use]
pub fn verify_closing(
    transfer: &[u8; 32],
    commitments: &[impl AsRef<[u8]>],
    holders: &BTreeSet<[u8; 32]>,
    needed: usize,
) -> bool {
    let valid: Vec<ClosingCommitment> = commitments
        .iter()
        .take(MAX_COMMITMENTS)
        .filter_map(|bytes| ClosingCommitment::verify(bytes.as_ref()).ok())
        .filter(|commitment| commitment.transfer == *transfer)
        .collect();

    let signers = valid.iter().map(|commitment| commitment.signer).collect();
    let counting = valid.iter().filter(|commitment| {
        commitment.quorums.iter().all(|quorum| quorum.is_reached_by(&signers))
    });
    let counting: BTreeSet<[u8; 32]> = counting.map(|commitment| commitment.signer).collect();
    holders.intersection(&counting).count() >= needed.max(1)
}
