//! Replication of governance records to nodes that were away or are new.
//!
//! Nodes compare digests of their records when a session between them begins and once a minute, and send what the other lacks. A
//! coordinator does the same with each node and is not trusted. Attestations travel with the records, and
//! [`Book::replicate`] decides what they are enough for.
//!
//! ```text
//! 4 | 1 | hash 32 | u64 time ms       the sender's records, as one hash, and its clock, if it believes it
//! 4 | 2 | RecordsQuery                asks for those that the sender does not have
//! 4 | 3 | Records                     records and attestations
//! ```

mod refused;

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_core::id::NodeId;
use quorate_policy::evaluate::MAX_SKEW_MS;
use quorate_policy::records::{
    Book, Disagreement, Moment, Record, RecordError, RecordId, Role, Testimony,
};
use quorate_proto::channel::nested::MAX_MESSAGE;
use quorate_proto::convert::records::{record_names, testimonies};
use quorate_proto::v1::{Records, RecordsQuery};
use tonic::codegen::Bytes;

use self::refused::RefusedRecords;
use super::governance::{Decision, Source};
use super::{Engine, State, names};
use crate::clock::Now;
use crate::failure::Refusal;

/// First byte of a message about records.
pub(super) const RECORDS: u8 = 4;
const SUMMARY: u8 = 1;
const QUERY: u8 = 2;
const ANSWER: u8 = 3;

/// How often nodes compare their records, in milliseconds.
const COMPARE_MS: u64 = 60_000;
/// Bytes of an answer to a coordinator.
const ROOM: usize = 7 << 19;
/// Bytes of an answer to another node. A larger document comes through a coordinator or an operator.
const PEER_ROOM: usize = MAX_MESSAGE - 64;
/// Of them so many for testimonies of other nodes.
const TESTIMONIES: usize = 256 << 10;
/// Bytes that an answer takes for each part beside the part itself.
const FRAMING: usize = 8;
/// For so long a node does not ask again for records that it cannot follow, in milliseconds.
const REFUSED_MS: u64 = 3_600_000;
/// The most records of one message that are looked at.
const MAX_RECORDS: usize = 1_024;

/// What this node has heard from others about records.
#[derive(Debug, Default)]
pub(crate) struct Heard {
    /// The newest testimony of each node.
    testimonies: BTreeMap<u16, Testimony>,
    /// The nodes that speak of records.
    speakers: BTreeSet<NodeId>,
    /// Those that were asked for records and have not answered.
    asked: BTreeSet<NodeId>,
    /// The records that each peer has shown and this node has refused. Kept by peer, so that a bad
    /// copy from one does not hide a good one from another.
    refused: BTreeMap<NodeId, RefusedRecords>,
    /// The records that other nodes have applied and this one has not.
    disagreements: BTreeMap<RecordId, Disagreement>,
    /// Until when they are not asked for, by the boot clock.
    refused_until_ms: u64,
    /// When the others were last asked, by the boot clock.
    compared_ms: Option<u64>,
}

impl Heard {
    /// Has refused records asked for again: they may rest on what was accepted since.
    pub(super) fn forget_refused(&mut self) {
        self.refused.clear();
    }

    /// The number of records that another node's newest attestation lists and this node does not follow.
    pub(super) fn disagreements(&mut self, book: &Book, now: &Moment) -> usize {
        let testimonies = &self.testimonies;
        self.disagreements.retain(|id, disagreement| {
            testimonies.values().any(|said| said.entries.contains_key(id))
                && !book.has_settled(disagreement, now)
        });
        self.disagreements.len()
    }

    fn note(&mut self, disagreements: Vec<Disagreement>) {
        let room = MAX_RECORDS.saturating_sub(self.disagreements.len());
        for one in disagreements.into_iter().take(room) {
            let (record, kind, node) = (one.record, one.kind, one.node);
            if self.disagreements.insert(record, one).is_none() {
                tracing::warn!(%record, ?kind, node, "another node has applied a governance record that this node has not accepted");
            }
        }
    }
}

/// The records of one message that were not accepted.
struct Unaccepted {
    refused: BTreeMap<RecordId, RecordError>,
    /// The attested policy versions that cannot be evaluated yet.
    deferred: Vec<RecordId>,
}

impl Engine {
    /// This node's signed attestation.
    fn testimony(&self, state: &State, now: Now) -> Testimony {
        let who = &self.0.who;
        let mut testimony = Testimony {
            node: who.index.get(),
            said_ms: now.wall_ms,
            entries: state.policies.book().attestation(&now.into()),
            signature: [0; 64],
        };
        let digest = testimony.digest(who.cluster.cluster_id.as_str());
        testimony.signature = who.identity.sign(&digest);
        testimony
    }

    /// The records that the asker does not have, as many as fit, and all testimonies that are known here.
    pub(super) fn records_for(&self, query: &RecordsQuery) -> Result<Records, Refusal> {
        self.records_within(query, ROOM)
    }

    fn records_within(&self, query: &RecordsQuery, room: usize) -> Result<Records, Refusal> {
        let have = record_names(query).map_err(Refusal::malformed)?;
        let have: BTreeSet<RecordId> = have.into_iter().collect();
        let mut state = self.state();
        let now = self.now(&mut state)?;
        let (own, book) = (self.testimony(&state, now), state.policies.shared());
        let others: Vec<Testimony> = state.heard.testimonies.values().cloned().collect();
        drop(state);
        let mut missing: Vec<(&Moment, &Record)> = book
            .records()
            .filter(|(id, ..)| !have.contains(id) && own.mentions(id))
            .map(|(_, record, at)| (at, record))
            .collect();
        // What is older first: the later rests on it.
        missing.sort_unstable_by_key(|(at, _)| at.wall_ms);
        let (mut left, for_records) = (room, room.saturating_sub(TESTIMONIES));
        let mut said: Vec<Bytes> = Vec::new();
        for one in core::iter::once(&own).chain(&others) {
            let one = one.encode();
            let rest = left.saturating_sub(one.len().saturating_add(FRAMING));
            // The others hand on their own.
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
        Ok(Records { records, testimonies: said })
    }

    /// Accepts the records that enough nodes attest. Returns those that it refused.
    pub(super) async fn take_records(
        &self,
        call: &Records,
        role: Role,
    ) -> Result<BTreeMap<RecordId, RecordError>, Refusal> {
        Ok(self.replicate(call, role).await?.refused)
    }

    async fn replicate(&self, call: &Records, role: Role) -> Result<Unaccepted, Refusal> {
        let who = &self.0.who;
        let mut said = testimonies(call, &who.cluster);
        said.remove(&who.index.get());
        let shown = call.records.iter().take(MAX_RECORDS);
        let shown = shown.filter_map(|record| match Record::try_from(record) {
            Ok(record) => Some(record),
            Err(failure) => {
                tracing::warn!(reason = failure.message, "a record that does not read is left out");
                None
            }
        });
        let shown: Vec<Record> = shown.collect();
        let attestations: Vec<Testimony> = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            // One that a wrong clock has dated ahead would hide all later ones.
            said.retain(|_, said| said.said_ms <= now.wall_ms.saturating_add(MAX_SKEW_MS));
            for (node, said) in &said {
                let known = state.heard.testimonies.get(node);
                if known.is_none_or(|known| known.said_ms <= said.said_ms) {
                    state.heard.testimonies.insert(*node, said.clone());
                }
            }
            // A node that has lost its store attests less than it did. Its older attestations stay true.
            let newest = state.heard.testimonies.values().cloned();
            // An operator vouches for a file, not for what peers have sent.
            let newest = newest.filter(|_| role != Role::Operator);
            newest.chain(said.into_values()).collect()
        };
        let evaluate = move |book: &Book, now| {
            let result = book.replicate(shown.iter().cloned(), &attestations, role, now);
            let (book, accepted) = (result.book, result.accepted);
            let unaccepted = Unaccepted {
                refused: result.refused.into_iter().collect(),
                deferred: result.deferred,
            };
            Ok((Decision { book, accepted }, (unaccepted, result.disagreements)))
        };
        let (unaccepted, disagreements) = self.govern(Source::Replicated, evaluate).await?;
        for (record, error) in &unaccepted.refused {
            tracing::warn!(%record, %error, "a replicated governance record is refused");
        }
        self.state().heard.note(disagreements);
        Ok(unaccepted)
    }

    /// Compares records with the other nodes once a minute.
    pub(super) fn compare_records(&self) {
        let Ok(now_ms) = self.boot_ms() else {
            return;
        };
        let speakers = {
            let mut state = self.state();
            let last = state.heard.compared_ms;
            if last.is_some_and(|last| now_ms < last.saturating_add(COMPARE_MS)) {
                return;
            }
            state.heard.compared_ms = Some(now_ms);
            if state.heard.refused_until_ms <= now_ms {
                state.heard.refused.clear();
                state.heard.refused_until_ms = now_ms.saturating_add(REFUSED_MS);
            }
            state.heard.speakers.clone()
        };
        // Whoever is dialled anew is told when the session begins.
        self.redial();
        let summary = self.summary();
        for peer in speakers {
            self.tell_node(&peer, &summary);
        }
    }

    /// This node's records as one hash and its time, for another node.
    pub(super) fn summary(&self) -> Vec<u8> {
        let mut state = self.state();
        let now = self.now(&mut state).ok();
        let clock = now.map_or_else(Vec::new, |now| now.wall_ms.to_be_bytes().to_vec());
        let summary = state.policies.digest(now);
        [&[RECORDS, SUMMARY], summary.as_slice(), &clock].concat()
    }

    /// Takes what another node says about records.
    pub(super) fn on_records(&self, from: NodeId, message: &[u8]) {
        self.state().heard.speakers.insert(from);
        let answer = match message {
            [_, SUMMARY, said @ ..] => {
                let Some((summary, clock)) = said.split_first_chunk::<32>() else {
                    return;
                };
                if let Ok(said_ms) = clock.try_into() {
                    self.heard_time(from, u64::from_be_bytes(said_ms));
                }
                let mut state = self.state();
                let now = self.now(&mut state).ok();
                if *summary == state.policies.digest(now) {
                    return;
                }
                state.heard.asked.insert(from);
                let known = state.policies.book().records().map(|(id, ..)| id);
                let refused = state.heard.refused.get(&from).into_iter();
                let have = known.chain(refused.flat_map(RefusedRecords::ids));
                let have = have.map(|id| id.as_bytes().to_vec().into());
                let query = RecordsQuery { have: have.collect() };
                [vec![RECORDS, QUERY], query.encode_to_vec()].concat()
            }
            [_, QUERY, query @ ..] => {
                let query = RecordsQuery::decode(query).map_err(Refusal::malformed);
                match query.and_then(|query| self.records_within(&query, PEER_ROOM)) {
                    Ok(records) => [vec![RECORDS, ANSWER], records.encode_to_vec()].concat(),
                    Err(refusal) => {
                        tracing::warn!(peer = %from, %refusal, "a question about records is not answered");
                        return;
                    }
                }
            }
            [_, ANSWER, records @ ..] => {
                if !self.state().heard.asked.remove(&from) {
                    return;
                }
                let Ok(records) = Records::decode(records) else {
                    tracing::warn!(peer = %from, "records of a peer do not decode");
                    return;
                };
                let engine = self.clone();
                tokio::spawn(async move {
                    match engine.replicate(&records, Role::Node).await {
                        Ok(unaccepted) => {
                            let mut state = engine.state();
                            let known = state.heard.refused.entry(from).or_default();
                            known.note(unaccepted.refused.into_keys(), &unaccepted.deferred);
                        }
                        Err(refusal) => {
                            tracing::warn!(peer = %from, %refusal, "records of a peer were not taken");
                        }
                    }
                });
                return;
            }
            [_, names::ASK, question @ ..] => {
                if let Err(refusal) = self.tell_names(from, question) {
                    tracing::warn!(peer = %from, %refusal, "a question for names is not answered");
                }
                return;
            }
            [_, names::TELL, told @ ..] => {
                let (engine, told) = (self.clone(), told.to_vec());
                tokio::spawn(async move {
                    if let Err(refusal) = engine.take_names(from, told).await {
                        tracing::warn!(peer = %from, %refusal, "names of a peer were not taken");
                    }
                });
                return;
            }
            _ => return,
        };
        self.tell_node(&from, &answer);
    }
}
