//! Handing records on: who comes late learns from the others what people have decided, though their signatures are too old for it.
//!
//! Nodes compare their sets when a session between them begins and once a minute, and send what the other lacks; a coordinator does the same
//! with each of them and is not believed. With the records go testimonies: signed lists of what a node has found good, and from when on. As
//! many as must sign have to name a record, so that an honest one is among them; what can only stop is taken on the word of one.
//!
//! ```text
//! 4 | 1 | hash 32 | u64 time ms       the sender's records, as one hash, and its clock, if it believes it
//! 4 | 2 | RecordsQuery                asks for those that the sender does not have
//! 4 | 3 | Records                     records and testimonies
//! ```

use std::collections::{BTreeMap, BTreeSet};

use mpc_core::id::NodeId;
use policy::evaluate::MAX_SKEW_MS;
use policy::records::{Moment, Record, RecordId, Testimony, moment_of};
use policy::statement::StatementKind;
use prost::Message as _;
use proto::channel::nested::MAX_MESSAGE;
use proto::convert::records::{record_names, testimonies};
use proto::v1::{Records, RecordsQuery};
use tonic::codegen::Bytes;

use super::{Engine, State, authority, names};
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
    /// Records that were shown and are not followed here.
    refused: BTreeSet<RecordId>,
    /// Until when they are not asked for, by the boot clock.
    refused_until_ms: u64,
    /// When the others were last asked, by the boot clock.
    compared_ms: Option<u64>,
}

impl Engine {
    /// What this node testifies, signed.
    fn testimony(&self, state: &State, now: Now) -> Testimony {
        let who = &self.0.who;
        let records = state.policies.book().records();
        let mut testimony = Testimony {
            node: who.index.get(),
            said_ms: now.wall_ms,
            entries: records.map(|(id, _, at)| (*id, at.wall_ms)).collect(),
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
        let missing = state.policies.book().records();
        let mut missing: Vec<(&Moment, &Record)> = missing
            .filter(|(id, ..)| !have.contains(id))
            .map(|(_, record, at)| (at, record))
            .collect();
        // What is older first: the later rests on it.
        missing.sort_unstable_by_key(|(at, _)| at.wall_ms);
        let own = self.testimony(&state, now);
        let others = state.heard.testimonies.values();
        let (mut left, for_records) = (room, room.saturating_sub(TESTIMONIES));
        let mut said: Vec<Bytes> = Vec::new();
        for one in core::iter::once(&own).chain(others) {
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
            let record = proto::v1::Record::from(record);
            let Some(rest) = left.checked_sub(record.encoded_len().saturating_add(FRAMING)) else {
                continue;
            };
            left = rest;
            records.push(record);
        }
        Ok(Records {
            records,
            testimonies: said,
        })
    }

    /// Takes the records that enough nodes testify to, as of the moment that they name. How many were new.
    pub(super) async fn take_records(&self, call: &Records) -> Result<usize, Refusal> {
        let who = &self.0.who;
        let mut said = testimonies(call, &who.cluster);
        said.remove(&who.index.get());
        let shown = call.records.iter().take(MAX_RECORDS);
        let shown = shown.filter_map(|record| match Record::try_from(record) {
            Ok(record) => Some(record),
            Err(failure) => {
                tracing::warn!(
                    reason = failure.message,
                    "a record that does not read is left out"
                );
                None
            }
        });
        let shown: Vec<Record> = shown.collect();
        let _turn = self.0.governance.lock().await;
        let due = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            // One that a wrong clock has dated ahead would hide all later ones.
            said.retain(|_, said| said.said_ms <= now.wall_ms.saturating_add(MAX_SKEW_MS));
            for (node, said) in said.clone() {
                let known = state.heard.testimonies.get(&node);
                if known.is_none_or(|known| known.said_ms < said.said_ms) {
                    state.heard.testimonies.insert(node, said);
                }
            }
            let needed = usize::from(who.cluster.threshold);
            let new = shown.into_iter().filter_map(|record| {
                let id = record.id();
                // A node that has lost its store testifies to less than it did. What it said before is true all the same.
                let named = [&state.heard.testimonies, &said]
                    .into_iter()
                    .find_map(|said| moment_of(&record, &id, said, needed, now.wall_ms));
                let Some(wall_ms) = named else {
                    tracing::debug!(record = %id, "too few nodes testify to a record");
                    return None;
                };
                let at = Moment {
                    wall_ms,
                    witnessed_ms: now.witnessed(wall_ms),
                };
                Some((record, at))
            });
            let learnt = state.policies.book().learn_from_nodes(
                new,
                &[&state.heard.testimonies, &said],
                needed,
                &now.into(),
            );
            for (record, error) in &learnt.left_out {
                tracing::warn!(%record, %error, "what other nodes say that people decided is not followed here");
            }
            let refused = learnt.left_out.iter().map(|(id, _)| *id);
            let refused = refused.take(MAX_RECORDS.saturating_sub(state.heard.refused.len()));
            state.heard.refused.extend(refused);
            learnt.new
        };
        self.keep_records(due).await
    }

    /// Stores records that were found good, and follows them. The caller holds the turn for orders and policies.
    pub(super) async fn keep_records(&self, due: Vec<(Record, Moment)>) -> Result<usize, Refusal> {
        if due.is_empty() {
            return Ok(0);
        }
        let pending = {
            let state = self.state();
            let rows = due
                .iter()
                .map(|(record, at)| authority::append(record, *at));
            self.commit(&state, rows.collect())
        };
        pending.durable().await?;
        let count = due.len();
        for (record, at) in &due {
            tracing::warn!(kind = ?record.kind(), record = %record.id(), at_ms = at.wall_ms, "learnt from other nodes what people had decided");
            self.note_decision(record, true);
        }
        let mut kinds = due.iter().map(|(record, _)| record.kind());
        let retires = kinds.any(|kind| kind == StatementKind::Retire);
        {
            let mut state = self.state();
            state.policies.take(due);
            // They may rest on what is known now.
            state.heard.refused.clear();
            super::keepers::follow(&mut state);
        }
        if retires {
            self.retire_known().await?;
        }
        self.decisions_changed();
        Ok(count)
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
        let clock = self.now(&mut state);
        let clock = clock.map_or_else(|_| Vec::new(), |now| now.wall_ms.to_be_bytes().to_vec());
        let summary = state.policies.book().summary();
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
                if *summary == state.policies.book().summary() {
                    return;
                }
                state.heard.asked.insert(from);
                let known = state.policies.book().records().map(|(id, ..)| id);
                let have = known.chain(&state.heard.refused);
                let have = have.map(|id| id.as_bytes().to_vec().into());
                let query = RecordsQuery {
                    have: have.collect(),
                };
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
                    if let Err(refusal) = engine.take_records(&records).await {
                        tracing::warn!(peer = %from, %refusal, "records of a peer were not taken");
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
