//! Closing commitments: the proof that nothing pays under a transfer's idempotency key.
//!
//! ```text
//! commitment  u8 1 | transfer 32 | signer 32 | u8 is observed | u8 count | quorums | signature 64
//! quorum      u8 needed | u8 count | identity keys, 32 each, ascending
//! ```
//!
//! Every signed attempt was acknowledged by a quorum of each set of quota holders since the transfer
//! was made. A commitment lists those sets, so that its verifier needs no history.

use std::collections::BTreeSet;

use crate::base::codec::{Reader, Writer};
use crate::base::digest::{self, Tag};
use crate::base::ed25519::verify_ed25519;
use crate::chains::payload::{PayloadError, read_list};

const VERSION: u8 = 1;

/// The most sets of quota holders in one commitment.
pub const MAX_HOLDER_SETS: u8 = 32;
/// The most nodes in one set, as in a cluster file.
const MAX_HOLDERS: u8 = 32;
/// The most commitments that a verifier reads.
pub const MAX_COMMITMENTS: usize = 64;

/// One set of quota holders, and the number of them that must commit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HolderQuorum {
    /// The number that must commit. It also accounts for retired holders, which are not listed.
    pub needed: u8,
    /// The holders' Ed25519 identity keys.
    pub holders: BTreeSet<[u8; 32]>,
}

/// A node's statement that it will never acknowledge or sign a transfer, that the idempotency key
/// is this transfer's, and that every round which it has acknowledged has ended unpaid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosingCommitment {
    /// The transfer id, which covers the cluster.
    pub transfer: [u8; 32],
    /// The node's Ed25519 identity key.
    pub signer: [u8; 32],
    /// Whether observers ended one of those rounds.
    pub is_observed: bool,
    /// The quorums that the node requires.
    pub quorums: Vec<HolderQuorum>,
}

impl HolderQuorum {
    fn is_reached_by(&self, signers: &BTreeSet<[u8; 32]>) -> bool {
        self.holders.intersection(signers).count() >= usize::from(self.needed)
    }

    fn write(writer: Writer, quorum: &Self) -> Writer {
        let count = u8::try_from(quorum.holders.len()).unwrap_or(u8::MAX);
        quorum.holders.iter().fold(writer.byte(quorum.needed).byte(count), |it, key| it.array(key))
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, PayloadError> {
        let needed = reader.byte("needed")?;
        let holders = read_list(reader, ("holders", MAX_HOLDERS), |it| Ok(it.array("holder")?))?;
        if !holders.is_sorted_by(|one, next| one < next) {
            return Err(PayloadError::Invalid("the quota holders are not in ascending order"));
        }
        Ok(Self { needed, holders: holders.into_iter().collect() })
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

    /// Decodes a commitment and verifies that the key which it names has signed it.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn verify(bytes: &[u8]) -> Result<Self, PayloadError> {
        const INVALID: PayloadError = PayloadError::Invalid("invalid closing commitment");
        let (body, signature) = bytes.split_last_chunk().ok_or(INVALID)?;
        let mut reader = Reader::new(body);
        let version = reader.byte("version")?;
        let (transfer, signer) = (reader.array("transfer")?, reader.array("signer")?);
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
        .filter(|it| it.transfer == *transfer)
        .collect();
    let signers = valid.iter().map(|it| it.signer).collect();
    let counting = valid.iter().filter(|it| it.quorums.iter().all(|it| it.is_reached_by(&signers)));
    let counting: BTreeSet<[u8; 32]> = counting.map(|it| it.signer).collect();
    holders.intersection(&counting).count() >= needed.max(1)
}
