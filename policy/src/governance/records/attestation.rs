//! The governance attestation: a node's signed list of the records that it has applied.
//!
//! A *record* is a signed governance decision, such as a policy version or a freeze. Its signatures
//! expire, so a node that sees it late relies on the attestations of a threshold of nodes instead.

use std::collections::BTreeMap;

use crate::base::cluster::ClusterFile;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::{self, Hasher, Tag};
use crate::base::ed25519::verify_ed25519;
use crate::base::record_id::RecordId;

/// The maximum number of entries in one attestation.
pub const MAX_ENTRIES: usize = 8_192;

/// The version byte of the encoding.
const VERSION: u8 = 1;

/// A governance attestation: a node's signed list of the records that it has applied, made from
/// [`RecordSet::attestation`](super::RecordSet::attestation).
///
/// Earlier releases also list pending and vetoed records. Later ones therefore add a marker entry,
/// and report a pending record under a derived id. Earlier releases ignore both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GovernanceAttestation {
    /// The node's number in the cluster file.
    pub node: u16,
    /// The signing time by the node's clock, in Unix milliseconds.
    pub said_ms: u64,
    /// The time at which the node accepted each record, in Unix milliseconds.
    pub entries: BTreeMap<RecordId, u64>,
    /// Ed25519 by the node's identity key over [`Self::digest`], 64 bytes.
    pub signature: [u8; 64],
}

/// The entry that marks a list of applied records only.
pub(super) fn marker() -> RecordId {
    RecordId::from_bytes(digest::hash(Tag::APPLIED_ONLY, &[]))
}

/// Returns the id under which a pending record is reported.
pub(super) fn waiting(record: &RecordId) -> RecordId {
    RecordId::from_bytes(digest::hash(Tag::WAITING, &[record.as_bytes()]))
}

impl GovernanceAttestation {
    /// Returns whether the node has the record, applied or pending.
    #[must_use]
    pub fn mentions(&self, record: &RecordId) -> bool {
        self.entries.contains_key(record) || self.entries.contains_key(&waiting(record))
    }

    /// Returns whether it lists applied records only, which those of earlier releases do not.
    #[must_use]
    pub fn is_applied_only(&self) -> bool {
        self.entries.contains_key(&marker())
    }

    /// The hash that the node signs.
    #[must_use]
    pub fn digest(&self, cluster: &str) -> [u8; 32] {
        let hasher = Hasher::new(Tag::TESTIMONY)
            .field(cluster.as_bytes())
            .number(self.node.into())
            .number(self.said_ms)
            .count(self.entries.len());
        self.entries
            .iter()
            .fold(hasher, |hasher, (record, at_ms)| hasher.field(record.as_bytes()).number(*at_ms))
            .finish()
    }

    /// Returns whether a node of this cluster file has signed it.
    #[must_use]
    pub fn is_by_node_of(&self, cluster: &ClusterFile) -> bool {
        let node = cluster.node(self.node);
        let digest = self.digest(cluster.cluster_id.as_str());
        node.is_some_and(|node| verify_ed25519(&node.identity, &digest, &self.signature))
    }

    /// Encodes: version 1, node, time, number of records, each with its time, ascending; signature.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let count = u64::try_from(self.entries.len()).unwrap_or(u64::MAX);
        let writer =
            Writer::new().byte(VERSION).number(self.node.into()).number(self.said_ms).number(count);
        self.entries
            .iter()
            .fold(writer, |writer, (record, at_ms)| writer.array(record.as_bytes()).number(*at_ms))
            .array(&self.signature)
            .finish()
    }

    /// Decodes. Never panics. The signature is not checked.
    ///
    /// # Errors
    /// [`CodecError`] for bytes that are not exactly one encoding, or more than [`MAX_ENTRIES`].
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        match reader.byte("version")? {
            VERSION => {}
            value => {
                return Err(CodecError::UnknownValue { field: "version", value });
            }
        }

        let node = reader.number("node")?;
        let node = u16::try_from(node).map_err(|_| CodecError::BadText { field: "node" })?;
        let said_ms = reader.number("time")?;
        let count = usize::try_from(reader.number("records")?).unwrap_or(usize::MAX);
        if count > MAX_ENTRIES {
            return Err(CodecError::TooLong { field: "records", len: count, max: MAX_ENTRIES });
        }

        let mut entries = BTreeMap::new();
        for _ in 0..count {
            let record = RecordId::from_bytes(reader.array("record")?);

            // Ids must ascend strictly, so that an attestation has only one encoding.
            if entries.last_key_value().is_some_and(|(last, _)| *last >= record) {
                return Err(CodecError::BadText { field: "record" });
            }
            entries.insert(record, reader.number("time of record")?);
        }

        let signature = reader.array("signature")?;
        reader.finish()?;
        Ok(Self { node, said_ms, entries, signature })
    }
}
