//! Replication of governance records between the coordinator and its nodes. Each side gives the other what it lacks, with the nodes'
//! attestations. So a coordinator whose store is lost learns again what is in force, and a node that was away too.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use prost::{Message as _, bytes::Bytes};
use quorate_policy::{
    evaluate::MAX_SKEW_MS,
    governance::GovernanceError,
    records::{Disagreement, Moment, Record, RecordError, RecordId, Role, Testimony},
    statement::StatementKind,
};
use quorate_proto::{
    convert::records::testimonies,
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
    versions,
};

use super::{Governance, freeze, policies};
use crate::{clock, engine::deadlines::Wake, links::Link};

/// How long a node may take to judge and store records.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two looks whether a node knows less or more.
const COMPARE: Duration = Duration::from_secs(60);
/// Bytes of records in one message.
const ROOM: usize = 3 << 20;
/// Messages to one node at a time; the rest follows at the next look.
const ROUNDS: usize = 8;
/// The most disagreements that are remembered.
const MAX_DISAGREEMENTS: usize = 1_024;
/// Of them so many are named for one node.
const MAX_NAMED: usize = 8;

/// The coordinator's knowledge of the nodes' records.
#[derive(Debug, Default)]
pub(super) struct ReplicationState {
    /// The newest attestation of each node.
    attestations: BTreeMap<u16, Testimony>,
    /// The records that a node has applied and the coordinator has not.
    disagreements: BTreeMap<RecordId, Disagreement>,
}

pub(super) type Heard = std::sync::Mutex<ReplicationState>;

/// Whether a node keeps records; earlier builds say nothing of them.
fn keeps_records(status: &v1::NodeStatus) -> bool {
    !status.records.is_empty()
}

impl Governance {
    fn heard(&self) -> std::sync::MutexGuard<'_, ReplicationState> {
        self.heard.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Looks again and again whether the nodes know the same as the coordinator.
    pub(in crate::engine) async fn compare_records(self: Arc<Self>) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(COMPARE) => {}
                () = self.stopping.cancelled() => return,
            }
            for link in self.links.all() {
                self.share_records(&link).await;
            }
        }
    }

    /// Gives a node what it lacks, and takes from it what is missing here.
    pub(in crate::engine) async fn share_records(self: &Arc<Self>, link: &Arc<Link>) {
        let Some(status) = link.status() else {
            return;
        };
        if !keeps_records(&status) {
            self.send_policies(link).await;
            self.send_orders(link).await;
            return;
        }
        let mut theirs = status.records.clone();
        if theirs.as_ref() == self.policies.summary() {
            self.hear_testimony(link).await;
            return;
        }
        for _ in 0..ROUNDS {
            if theirs.as_ref() == self.policies.summary() {
                return;
            }
            match self.exchange_records(link).await {
                Ok(now) if now == theirs => break,
                Ok(now) => theirs = now,
                Err(reason) => {
                    tracing::warn!(node = link.index(), reason, "records were not exchanged");
                    return;
                }
            }
        }
        self.send_fresh_records(link).await;
    }

    /// Gives a node at first hand the records that it lacks and can still evaluate itself: they may
    /// still wait, or too few nodes may attest them.
    async fn send_fresh_records(&self, link: &Link) {
        let (own, now_ms) = (self.policies.records(), clock::now_ms());
        let (said, vetoed) = (self.attestation_of(link.index()), own.vetoed());
        let is_due = |id: &RecordId, record: &Record| {
            let mut statements = record.statements().iter();
            let is_fresh = statements.any(|one| now_ms < one.statement().common().expires_ms);
            let is_readable = record.restriction().is_none() || link.version() >= versions::DEFENCE;
            own.follows(id)
                && !vetoed.contains(id)
                && !said.as_ref().is_some_and(|said| said.mentions(id))
                // An order about a key takes its own way.
                && record.kind() != StatementKind::Retire
                && is_fresh
                && is_readable
        };
        let mut due: Vec<_> = own.records().filter(|(id, record, _)| is_due(id, record)).collect();
        due.sort_by_key(|(.., at)| at.wall_ms);
        for (id, record, _) in due {
            let v1::Record { document, statements } = record.into();
            if document.is_empty() {
                freeze::give_order(link, statements).await;
                continue;
            }
            let install = v1::InstallPolicy { document, signatures: statements };
            let frame = coordinator_frame::Body::InstallPolicy(install);
            if let Err(error) = link.call(frame, RECORDS_TIMEOUT).await {
                tracing::warn!(node = link.index(), record = %id, %error, "policy not taken by the node");
            }
        }
    }

    fn attestation_of(&self, node: u16) -> Option<Testimony> {
        self.heard().attestations.get(&node).cloned()
    }

    /// Has a node that knows the same testify to all of it, for those who are late and believe only nodes.
    async fn hear_testimony(self: &Arc<Self>, link: &Arc<Link>) {
        let can = link.status().is_some_and(|status| keeps_records(&status));
        if !can || self.has_testified(link.index()) {
            return;
        }
        let summary = self.records_summary();
        let late = self.links.all().into_iter().filter(|other| {
            let status = other.status();
            status.is_some_and(|status| keeps_records(&status) && status.records != summary)
        });
        // Those who are late may have come before this node.
        for link in core::iter::once(Arc::clone(link)).chain(late) {
            if let Err(reason) = self.exchange_records(&link).await {
                tracing::warn!(node = link.index(), reason, "records were not exchanged");
            }
        }
    }

    /// Whether a node's newest attestation has every record that is applied here, and mentions those that wait.
    fn has_testified(&self, node: u16) -> bool {
        let (own, said) = (self.policies.records(), self.attestation_of(node));
        let (applied, vetoed) = (own.attestation(&Moment::of_wall(clock::now_ms())), own.vetoed());
        let mut ids = own.records().map(|(id, ..)| id);
        said.is_some_and(|said| {
            ids.all(|id| match applied.contains_key(id) {
                true => said.entries.contains_key(id),
                false => said.mentions(id) || vetoed.contains(id) || !own.follows(id),
            })
        })
    }

    /// One question and one answer; what the node says of its records afterwards.
    async fn exchange_records(self: &Arc<Self>, link: &Arc<Link>) -> Result<Bytes, String> {
        let own = self.policies.records();
        let have = own.records().map(|(id, ..)| Bytes::copy_from_slice(id.as_bytes()));
        let query = v1::RecordsQuery { have: have.collect() };
        let query = coordinator_frame::Body::RecordsQuery(query);
        let answer = link.call(query, RECORDS_TIMEOUT).await;
        let node_frame::Body::Records(told) = answer.map_err(|error| error.to_string())? else {
            return Err("an answer of the wrong kind".to_owned());
        };
        let learnt = self.take_records(&told).await;
        learnt.map_err(|failure| failure.message)?;
        let said = self.attestation_of(link.index());
        let records = self.bundle(|id| !said.as_ref().is_some_and(|said| said.mentions(id)));
        let give = coordinator_frame::Body::Records(records);
        let answer = link.call(give, RECORDS_TIMEOUT).await;
        match answer.map_err(|error| error.to_string())? {
            node_frame::Body::Status(status) => {
                let records = status.records.clone();
                link.note_status(status);
                Ok(records)
            }
            _ => Err("an answer of the wrong kind".to_owned()),
        }
    }

    /// The wanted records, oldest first and as many as fit, with all attestations that are known here. A vetoed version is never among
    /// them: whoever got it without its veto might apply it.
    fn bundle(&self, wanted: impl Fn(&RecordId) -> bool) -> v1::Records {
        let own = self.policies.records();
        let vetoed = own.vetoed();
        let mut wanted: Vec<(&Moment, &Record)> = own
            .records()
            .filter(|(id, ..)| own.follows(id) && !vetoed.contains(id) && wanted(id))
            .map(|(_, record, at)| (at, record))
            .collect();
        wanted.sort_unstable_by_key(|(at, _)| at.wall_ms);
        let said = self.heard().attestations.clone();
        let testimonies: Vec<Bytes> = said.values().map(|said| said.encode().into()).collect();
        // The oldest record always fits, or replication would stop at it.
        let used: usize = testimonies.iter().map(Bytes::len).sum();
        let mut left = ROOM.saturating_sub(used).max(ROOM / 2);
        let mut records = Vec::new();
        for (_, record) in wanted {
            let record = v1::Record::from(record);
            let Some(rest) = left.checked_sub(record.encoded_len()) else {
                break;
            };
            left = rest;
            records.push(record);
        }
        v1::Records { records, testimonies }
    }

    /// Takes records that enough nodes testify to, as of the moment that they name. How many were new.
    ///
    /// # Errors
    /// Those of the store.
    async fn take_records(self: &Arc<Self>, told: &v1::Records) -> Result<usize, Failure> {
        let latest_ms = clock::now_ms().saturating_add(MAX_SKEW_MS);
        let mut said = testimonies(told, &self.cluster);
        // One that a wrong clock has dated ahead would hide all later ones.
        said.retain(|_, said| said.said_ms <= latest_ms);
        let attestations: Vec<Testimony> = {
            let newest = &mut self.heard().attestations;
            for (node, said) in &said {
                if newest.get(node).is_none_or(|known| known.said_ms <= said.said_ms) {
                    newest.insert(*node, said.clone());
                }
            }
            // A node that has lost its store attests less than it did. Its older attestations stay true.
            newest.values().cloned().chain(said.into_values()).collect()
        };
        let shown = told.records.iter().map(Record::try_from);
        let shown = shown.filter_map(|record| {
            let warn = |failure: &Failure| {
                tracing::warn!(reason = failure.message, "a record that does not read is left out");
            };
            record.inspect_err(warn).ok()
        });
        let shown: Vec<Record> = shown.collect();
        let _one_at_a_time = self.lock_administration().await;
        let (before, now_ms) = (self.policies.records(), clock::now_ms());
        let now = Moment::of_wall(now_ms);
        let replicate = move || Ok(before.replicate(shown, &attestations, Role::Coordinator, now));
        let result = policies::off_runtime(replicate).await?;
        for (record, error) in &result.refused {
            // Nodes have read it; where this build cannot, it must not go on as if there were none.
            if let RecordError::Policy(GovernanceError::Document(error)) = error {
                let message = format!("a policy of the nodes does not read here: {error}");
                let failure = Failure::new(FailureCode::Version, message);
                return Err(failure.hint("upgrade the coordinator"));
            }
            tracing::warn!(%record, %error, "a governance record of the nodes is refused");
        }
        {
            let known = &mut self.heard().disagreements;
            let room = MAX_DISAGREEMENTS.saturating_sub(known.len());
            known.extend(result.disagreements.into_iter().take(room).map(|one| (one.record, one)));
        }
        if result.accepted.is_empty() {
            return Ok(0);
        }
        self.keep_records(result.book, &result.accepted).await?;
        for record in &result.accepted {
            tracing::warn!(%record, "governance record learnt from the nodes");
        }
        self.schedule_policy();
        self.deadlines.add(now_ms, Wake::Everything);
        self.deadlines.add(self.freeze_state().lifts_ms.max(now_ms), Wake::Everything);
        Ok(result.accepted.len())
    }

    /// All records with what nodes testify, as many as fit; the caller says what it has.
    ///
    /// # Errors
    /// `MALFORMED` for what names no records.
    pub(crate) async fn export_records(
        self: &Arc<Self>,
        query: &v1::RecordsQuery,
    ) -> Result<v1::Records, Failure> {
        let have = quorate_proto::convert::records::record_names(query)?;
        // When the nodes are lost, what was kept is worth as much as they have testified to.
        let links = self.links.all();
        let asked = links.iter().map(|link| self.hear_testimony(link));
        futures_util::future::join_all(asked).await;
        Ok(self.bundle(|id| !have.contains(id)))
    }

    /// Takes records that an operator has kept, and has the nodes take them.
    ///
    /// # Errors
    /// Those of [`Governance::take_records`].
    pub(crate) async fn import_records(
        self: &Arc<Self>,
        told: v1::Records,
    ) -> Result<v1::PolicyInfo, Failure> {
        self.take_records(&told).await?;
        let given = self.links.all().into_iter().map(|link| {
            let give = coordinator_frame::Body::Records(told.clone());
            async move {
                if let Err(error) = link.call(give, RECORDS_TIMEOUT).await {
                    tracing::warn!(node = link.index(), %error, "records not taken by the node");
                }
            }
        });
        futures_util::future::join_all(given).await;
        self.policy_info(0)
    }

    /// One hash over what is known here.
    pub(crate) fn records_summary(&self) -> Bytes {
        Bytes::copy_from_slice(&self.policies.summary())
    }

    /// In which way a node differs from what is known here, and what to do; empty if it does not.
    pub(crate) fn behind(&self, status: &v1::NodeStatus) -> Vec<String> {
        let mut behind = Vec::new();
        let (ours, theirs) = (self.policy_state(), status.policy.clone().unwrap_or_default());
        if ours.hash != theirs.hash {
            let message = match theirs.version {
                0 => "it has no policy".to_owned(),
                version if version == ours.version => {
                    format!("it follows another document of version {version}")
                }
                version => format!("it follows policy version {version}, not {}", ours.version),
            };
            behind.push(message);
        }
        let frozen = status.freeze.as_ref().is_some_and(|freeze| freeze.frozen);
        match (self.freeze_state().frozen, frozen) {
            (true, false) => behind.push("it does not know that signing is stopped".to_owned()),
            (false, true) => {
                behind.push("signing is stopped there by a freeze that was not lifted".to_owned());
            }
            _ => {}
        }
        for ours in self.suspended() {
            if status.suspended.iter().all(|theirs| theirs.record != ours.record)
                && keeps_records(status)
            {
                behind.push(format!("it lacks a suspension of {}", ours.person));
            }
        }
        behind.extend(self.disagreements_with(status.index));
        if !behind.is_empty() {
            let next = "nodes exchange records once a minute; if this lasts, see docs/runbooks/governance-disagreement.md";
            behind.push(next.to_owned());
        }
        behind
    }

    /// The records that a node has applied and the coordinator has not, one sentence each.
    fn disagreements_with(&self, node: u32) -> Vec<String> {
        let (own, now) = (self.policies.records(), Moment::of_wall(clock::now_ms()));
        let mut heard = self.heard();
        heard.disagreements.retain(|_, one| !own.has_settled(one, &now));
        let said = u16::try_from(node).ok().and_then(|node| heard.attestations.get(&node));
        let all = heard.disagreements.values();
        all.filter(|one| said.is_some_and(|said| said.entries.contains_key(&one.record)))
            .take(MAX_NAMED)
            .map(|one| {
                let (kind, record) = (one.kind.first_line(), one.record);
                format!("it has applied {kind} {record}, which the coordinator has not accepted")
            })
            .collect()
    }
}
