//! Batches of governance records and attestations: building one for another party, and evaluating
//! one that it has sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use quorate_policy::records::{Book, Disagreement, Moment, Record, RecordId, Role, Testimony};
use quorate_proto::convert::records::testimonies;
use quorate_proto::v1::Records;
use tonic::codegen::Bytes;

use super::Governance;
use super::decision::Decision;
use super::replication::{MAX_RECORDS, Unaccepted};
use crate::clock::Now;
use crate::engine::identity::NodeIdentity;
#[cfg(test)]
use crate::simulator::mutant::{GovernanceRule, broken};

/// Bytes of a response reserved for other nodes' attestations.
const ATTESTATION_BYTES: usize = 256 << 10;

/// Framing overhead of each item in a response, in bytes.
const FRAMING: usize = 8;

/// The records and attestations that this node can send, for use outside the state lock.
pub(crate) struct RecordOffer {
    book: Arc<Book>,
    own: Testimony,
    others: Vec<Testimony>,
}

impl Governance {
    /// Returns the records with this node's attestation and the newest one of each other node.
    pub(crate) fn offer(&self, local: &NodeIdentity, now: Now) -> RecordOffer {
        let (own, others) = (self.attestation(local, now), self.peer_attestations());
        RecordOffer { book: self.shared(), own, others }
    }
}

impl RecordOffer {
    /// Returns the attestations, and as many records outside `have` as fit into `room` bytes.
    pub(crate) fn response(&self, have: &BTreeSet<RecordId>, room: usize) -> Records {
        let Self { book, own, others } = self;
        let mut missing: Vec<(&Moment, &Record)> = book
            .records()
            .filter(|(id, ..)| !have.contains(id) && own.mentions(id))
            .map(|(_, record, at)| (at, record))
            .collect();
        #[cfg(test)]
        if broken(GovernanceRule::AllReplicated) {
            missing.retain(|(_, record)| matches!(record, Record::Policy(_)));
        }
        // Oldest first, because later records depend on earlier ones.
        missing.sort_unstable_by_key(|(at, _)| at.wall_ms);
        let (mut left, for_records) = (room, room.saturating_sub(ATTESTATION_BYTES));
        let mut said: Vec<Bytes> = Vec::new();
        for one in core::iter::once(own).chain(others) {
            let one = one.encode();
            let rest = left.saturating_sub(one.len().saturating_add(FRAMING));
            // Omitted nodes send their own attestations.
            if said.is_empty() || rest >= for_records {
                left = rest;
                said.push(one.into());
            }
        }
        let mut records = Vec::new();
        for (_, record) in missing {
            let record = quorate_proto::v1::Record::from(record);
            let Some(rest) = left.checked_sub(record.encoded_len().saturating_add(FRAMING)) else {
                continue;
            };
            left = rest;
            records.push(record);
        }
        Records { records, testimonies: said }
    }
}

/// Returns a batch's well-formed records, and the newest valid attestation of each other node.
pub(crate) fn decode_batch(
    local: &NodeIdentity,
    call: &Records,
) -> (Vec<Record>, BTreeMap<u16, Testimony>) {
    let mut said = testimonies(call, &local.cluster);
    said.remove(&local.index.get());
    let shown = call.records.iter().take(MAX_RECORDS);
    let shown = shown.filter_map(|record| match Record::try_from(record) {
        Ok(record) => Some(record),
        Err(failure) => {
            tracing::warn!(reason = failure.message, "ignoring a malformed governance record");
            None
        }
    });
    (shown.collect(), said)
}

/// Decides which records of a batch the attestations are enough for.
pub(crate) fn evaluate_batch(
    book: &Book,
    shown: &[Record],
    attestations: &[Testimony],
    role: Role,
    now: Moment,
) -> (Decision, (Unaccepted, Vec<Disagreement>)) {
    #[cfg(test)]
    let (shown, attestations) = &GovernanceRule::distort_batch(book, shown, attestations, now);
    let result = book.replicate(shown.iter().cloned(), attestations, role, now);
    let (book, accepted) = (result.book, result.accepted);
    let unaccepted =
        Unaccepted { refused: result.refused.into_iter().collect(), deferred: result.deferred };
    (Decision { book, accepted }, (unaccepted, result.disagreements))
}
