//! The state of governance replication: attestations of other nodes, open queries and refusals.
//!
//! Nodes exchange *governance records*, such as policy versions and freezes, in three steps. A node
//! sends a *summary*, the digest of its records. A peer whose digest differs sends a *query*. The
//! answer has the missing records with *attestations*: nodes' signed lists of the records that they
//! have accepted. This module tracks those steps, and the caller sends the messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use quorate_clock::Now;
use quorate_core::id::NodeId;
use quorate_core::identity::IdentityPublic;
use quorate_policy::records::pages::AttestationSet;
use quorate_policy::records::{
    Disagreement, GovernanceAttestation, Moment, RecordError, RecordId, RecordSet, Role,
};
use quorate_proto::v1::RecordsQuery;

use super::Governance;
use super::refused::RefusedRecords;
use crate::time::{MAX_SKEW, NowExt as _, WallTime};

/// First byte of a message about records.
pub const RECORDS: u8 = 4;

/// Second byte of a message with the digest of the sender's records.
pub const SUMMARY: u8 = 1;

/// Second byte of a query for records.
pub const QUERY: u8 = 2;

/// Second byte of the answer to a query.
pub const RECORDS_ANSWER: u8 = 3;

/// Interval at which nodes compare their records, in milliseconds.
const COMPARE_MS: u64 = 60_000;

/// Time for which a node does not request refused records again, in milliseconds.
const REFUSED_MS: u64 = 3_600_000;

/// Maximum number of records processed from one message.
pub(crate) const MAX_RECORDS: usize = 1_024;

/// State of the replication of governance records.
#[derive(Debug, Default)]
pub(crate) struct ReplicationState {
    /// The newest attestations of each node.
    attestations: AttestationSet,
    /// Peers with an unanswered query.
    asked: BTreeSet<NodeId>,
    /// The digest that each peer had when it was last asked.
    summaries: BTreeMap<NodeId, [u8; 32]>,
    /// The last query to each peer.
    queries: BTreeMap<NodeId, Vec<RecordId>>,
    /// The records that each peer has shown and this node has refused. Kept by peer, so that a bad
    /// copy from one does not hide a good one from another.
    refused: BTreeMap<NodeId, RefusedRecords>,
    /// The records that other nodes have applied and this one has not.
    disagreements: BTreeMap<RecordId, Disagreement>,
    /// Boot-clock time at which the cache of refused records expires.
    refused_until_ms: u64,
    /// Boot-clock time of the last comparison, and this node's digest then.
    compared: Option<(u64, [u8; 32])>,
}

impl ReplicationState {
    /// Clears the cache of refused records, which may depend on records accepted since.
    pub(crate) fn forget_refused(&mut self) {
        self.refused.clear();
    }

    /// The number of records that another node's newest attestation lists and this node has not
    /// accepted.
    pub(crate) fn disagreements(&mut self, book: &RecordSet, now: &Moment) -> usize {
        let attestations = self.attestations.plausible(book);
        self.disagreements.retain(|id, disagreement| {
            attestations.iter().any(|attested| attested.entries.contains_key(id))
                && !book.has_settled(disagreement, now)
        });
        self.disagreements.len()
    }

    fn note(&mut self, disagreements: Vec<Disagreement>) {
        let free_slots = MAX_RECORDS.saturating_sub(self.disagreements.len());
        for disagreement in disagreements.into_iter().take(free_slots) {
            let record = disagreement.record;
            let kind = disagreement.kind;
            let node = disagreement.node;
            if self.disagreements.insert(record, disagreement).is_none() {
                tracing::warn!(%record, ?kind, node, "another node has applied a governance record that this node has not accepted");
            }
        }
    }
}

/// The records of one message that were not accepted.
pub struct Unaccepted {
    /// The refused records, each with its reason.
    pub refused: BTreeMap<RecordId, RecordError>,
    /// The attested policy versions that cannot be evaluated yet.
    pub(crate) deferred: Vec<RecordId>,
}

impl Governance {
    /// The newest attestations of each other node.
    pub const fn peer_attestations(&self) -> &AttestationSet {
        &self.replication.attestations
    }

    /// Adds the attestations that this node had stored before its start.
    pub fn restore_attestations(&mut self, stored: &AttestationSet) {
        self.replication.attestations.merge(stored);
    }

    /// Keeps the newest attestations of each node, and returns those that count for this message.
    pub fn merge_attestations(
        &mut self,
        mut attested: AttestationSet,
        role: Role,
        now: Now,
    ) -> Vec<Arc<GovernanceAttestation>> {
        // An attestation dated in the future by a wrong clock would hide all later ones.
        attested.retain(|attestation| {
            WallTime::from_ms(attestation.said_ms) <= now.wall_time() + MAX_SKEW
        });
        self.replication.attestations.merge(&attested);
        self.replication.attestations.drop_distant_pages(&self.book);
        // Drops the settled disagreements, to make room for those of this message.
        self.count_disagreements(now);

        // An operator vouches for a file, not for what peers have sent.
        if role == Role::Operator {
            return attested.iter().cloned().collect();
        }
        // A node that has lost its store attests less than it did. Its older attestations stay
        // true.
        let newest = self.replication.attestations.iter();
        newest.chain(attested.iter()).cloned().collect()
    }

    /// Remembers records that peers have applied and this node has not, and logs each once.
    pub fn note_disagreements(&mut self, disagreements: Vec<Disagreement>) {
        self.replication.note(disagreements);
    }

    /// Returns the number of disagreements with peers, after dropping the settled ones.
    pub fn count_disagreements(&mut self, now: Now) -> usize {
        self.replication.disagreements(&self.book, &now.into())
    }

    /// Starts a comparison with the peers if one is due or this node's records have changed, and
    /// returns whether it did. `boot_ms` is the time since boot, which is known even if `now` is not
    /// trusted.
    pub fn start_comparison(&mut self, boot_ms: u64, now: Option<Now>) -> bool {
        let last = self.replication.compared;
        let digest = self.digest(now);
        if last.is_some_and(|(at_ms, last_digest)| {
            last_digest == digest && boot_ms < at_ms.saturating_add(COMPARE_MS)
        }) {
            return false;
        }

        self.replication.compared = Some((boot_ms, digest));
        if self.replication.refused_until_ms <= boot_ms {
            self.replication.refused.clear();
            self.replication.refused_until_ms = boot_ms.saturating_add(REFUSED_MS);
        }
        true
    }

    /// Has every peer queried after its next summary, for the attestations of third nodes.
    pub fn forget_summaries(&mut self) {
        self.replication.summaries.clear();
    }

    /// Encodes the digest of this node's records and its time for a peer.
    pub fn summary(&self, now: Option<Now>) -> Vec<u8> {
        let clock = now.map_or_else(Vec::new, |now| now.wall_ms.to_be_bytes().to_vec());
        let summary = self.digest(now);
        [&[RECORDS, SUMMARY], summary.as_slice(), &clock].concat()
    }

    /// Returns the query to send to a peer whose summary differs from this node's, or from its own
    /// last one. Its attestation is then new, and a third node may need it after the peer is lost.
    pub fn query_for(
        &mut self,
        from: NodeId,
        summary: &[u8; 32],
        now: Option<Now>,
    ) -> Option<Vec<u8>> {
        let previous = self.replication.summaries.insert(from, *summary);
        let is_attested = previous == Some(*summary) && !self.replication.asked.contains(&from);
        if is_attested && *summary == self.digest(now) {
            return None;
        }

        let ids = self.query_ids(&from)?;
        Some(self.open_query(from, ids))
    }

    /// Returns another query for a peer that has answered, as long as replication makes progress.
    pub fn follow_up_query(&mut self, from: NodeId) -> Option<Vec<u8>> {
        let ids = self.query_ids(&from)?;
        let is_new = self.replication.queries.get(&from) != Some(&ids);
        is_new.then(|| self.open_query(from, ids))
    }

    /// Returns the ids that tell a peer what not to send; `None` for a peer outside the cluster.
    fn query_ids(&self, peer: &NodeId) -> Option<Vec<RecordId>> {
        let ReplicationState { attestations, disagreements, refused, .. } = &self.replication;
        let refused =
            refused.get(peer).into_iter().flat_map(RefusedRecords::ids).copied().collect();
        let is_disputed =
            |id: &RecordId| disagreements.len() >= MAX_RECORDS || disagreements.contains_key(id);

        let node = self.book().cluster().nodes.iter().find(|node| {
            IdentityPublic::from_bytes(&node.identity).is_ok_and(|key| key.node_id() == *peer)
        })?;
        Some(self.book().query(node.index, attestations, &refused, is_disputed))
    }

    fn open_query(&mut self, peer: NodeId, ids: Vec<RecordId>) -> Vec<u8> {
        let have = ids.iter().map(|id| id.as_bytes().to_vec().into()).collect();
        self.replication.asked.insert(peer);
        self.replication.queries.insert(peer, ids);
        [vec![RECORDS, QUERY], RecordsQuery { have }.encode_to_vec()].concat()
    }

    /// Closes the open query to a peer. Returns whether there was one.
    pub fn close_query(&mut self, peer: &NodeId) -> bool {
        self.replication.asked.remove(peer)
    }

    /// Remembers the records of a peer that were refused, so that they are not requested again.
    pub fn note_unaccepted(&mut self, from: NodeId, unaccepted: Unaccepted) {
        let known = self.replication.refused.entry(from).or_default();
        known.note(unaccepted.refused.into_keys(), &unaccepted.deferred);
    }
}
