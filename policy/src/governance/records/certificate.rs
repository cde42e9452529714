//! The certificate of a policy version: the signed votes of nodes.
//!
//! A version takes effect only once a quorum of voters have signed it as the successor of the
//! version in force. The voters are the *quota holders*: the nodes among which that policy divides
//! its limits. A node votes only after its own delay has ended.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::cluster::ClusterFile;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::{self, Tag};
use crate::base::ed25519::verify_ed25519;
use crate::base::record_id::RecordId;

/// The first byte of the encoding. Certificates travel among attestations, which begin with 1.
const FORMAT: u8 = 2;

/// The nodes that vote on the successor of a policy version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    /// The quota holders that are not retired.
    pub nodes: BTreeSet<u16>,
    /// The number of votes in a certificate. It is a majority, so that two certificates share a
    /// voter, and at least the threshold, so that an honest node has waited.
    pub quorum: usize,
}

/// Votes for one version as the successor of another. A single vote has the same form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub(super) version: RecordId,
    /// The version that was in force at the voters.
    pub(super) base: RecordId,
    votes: BTreeMap<u16, [u8; 64]>,
}

impl Certificate {
    /// Creates a certificate without votes.
    #[must_use]
    pub const fn new(version: RecordId, base: RecordId) -> Self {
        Self { version, base, votes: BTreeMap::new() }
    }

    /// The hash that a voter signs with its identity key.
    #[must_use]
    pub fn digest(&self, cluster: &ClusterFile) -> [u8; 32] {
        let cluster_id = cluster.cluster_id.as_str().as_bytes();
        digest::hash(
            Tag::VERSION_VOTE,
            &[cluster_id, self.version.as_bytes(), self.base.as_bytes()],
        )
    }

    /// Adds a node's signature of [`Self::digest`], without checking it.
    pub fn add_vote(&mut self, node: u16, signature: [u8; 64]) {
        self.votes.insert(node, signature);
    }

    /// Returns whether a quorum of these voters has signed it.
    #[must_use]
    pub fn is_complete(&self, cluster: &ClusterFile, voters: &Voters) -> bool {
        let digest = self.digest(cluster);
        let has_signed = |node: &&u16| {
            let vote = cluster.node(**node).zip(self.votes.get(node));
            vote.is_some_and(|(node, vote)| verify_ed25519(&node.identity, &digest, vote))
        };
        voters.nodes.iter().filter(has_signed).count() >= voters.quorum
    }

    /// Returns whether bytes claim to be a certificate rather than an attestation.
    #[must_use]
    pub fn is_one(bytes: &[u8]) -> bool {
        bytes.first() == Some(&FORMAT)
    }

    /// Encodes: 2, the version, its base, the number of votes, and each voter with its signature,
    /// ascending.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let count = u64::try_from(self.votes.len()).unwrap_or(u64::MAX);
        let writer = Writer::new().byte(FORMAT).array(self.version.as_bytes());
        let writer = writer.array(self.base.as_bytes()).number(count);
        let write = |writer: Writer, (node, vote): (&u16, &[u8; 64])| {
            writer.array(&node.to_be_bytes()).array(vote)
        };
        self.votes.iter().fold(writer, write).finish()
    }

    /// Decodes. Never panics. The signatures are not checked.
    ///
    /// # Errors
    /// [`CodecError`] for bytes that are not exactly one encoding, or more than 255 votes.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        let certificate = Self::read(&mut reader)?;
        reader.finish()?;
        Ok(certificate)
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        match reader.byte("format")? {
            FORMAT => {}
            value => return Err(CodecError::UnknownValue { field: "format", value }),
        }
        let version = RecordId::from_bytes(reader.array("version")?);
        let mut certificate = Self::new(version, RecordId::from_bytes(reader.array("base")?));

        let count = u8::try_from(reader.number("votes")?);
        for _ in 0..count.map_err(|_| CodecError::BadText { field: "votes" })? {
            let node = u16::from_be_bytes(reader.array("voter")?);
            if certificate.votes.last_key_value().is_some_and(|(last, _)| *last >= node) {
                return Err(CodecError::BadText { field: "voter" });
            }
            certificate.add_vote(node, reader.array("vote")?);
        }
        Ok(certificate)
    }
}
