//! Records between the coordinator and its nodes: each side gives the other what it lacks, with what nodes testify about it. So a coordinator
//! whose store is lost learns again what is in force, and a node that was away too.

use std::{collections::BTreeMap, collections::BTreeSet, sync::Arc, time::Duration};

use policy::{
    evaluate::MAX_SKEW_MS,
    governance::GovernanceError,
    records::{Moment, Record, RecordError, Testimony, moment_of},
};
use prost::{Message as _, bytes::Bytes};
use proto::{
    convert::records::testimonies,
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};

use super::{Engine, expiry::Wake, freeze, policy_book};
use crate::{clock, error::from_store, links::Link};

/// How long a node may take to judge and store records.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(10);

/// Between two looks whether a node knows less or more.
const COMPARE: Duration = Duration::from_secs(60);

/// Bytes of records in one message.
const ROOM: usize = 3 << 20;

/// Messages to one node at a time; the rest follows at the next look.
const ROUNDS: usize = 8;

/// What nodes have testified, of each the newest.
pub(super) type Heard = std::sync::Mutex<BTreeMap<u16, Testimony>>;

/// Whether a node keeps records; earlier builds say nothing of them.
fn keeps_records(status: &v1::NodeStatus) -> bool {
    !status.records.is_empty()
}

impl Engine {
    pub(super) fn heard(&self) -> std::sync::MutexGuard<'_, BTreeMap<u16, Testimony>> {
        self.heard
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Looks again and again whether the nodes know the same as the coordinator.
    pub(super) async fn compare_records(self: Arc<Self>) {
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
    pub(super) async fn share_records(self: &Arc<Self>, link: &Arc<Link>) {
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
        // Where too few nodes can testify, what people have signed may still be fresh.
        self.send_policies(link).await;
        self.send_orders(link).await;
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

    /// Whether a node has testified to every record that is known here.
    fn has_testified(&self, node: u16) -> bool {
        let own = self.policies.records();
        let heard = self.heard();
        heard
            .get(&node)
            .is_some_and(|said| own.records().all(|(id, ..)| said.entries.contains_key(id)))
    }

    /// One question and one answer; what the node says of its records afterwards.
    async fn exchange_records(self: &Arc<Self>, link: &Arc<Link>) -> Result<Bytes, String> {
        let own = self.policies.records();
        let have = own
            .records()
            .map(|(id, ..)| Bytes::copy_from_slice(id.as_bytes()));
        let query = v1::RecordsQuery {
            have: have.collect(),
        };
        let query = coordinator_frame::Body::RecordsQuery(query);
        let answer = link.call(query, RECORDS_TIMEOUT).await;
        let node_frame::Body::Records(told) = answer.map_err(|error| error.to_string())? else {
            return Err("an answer of the wrong kind".to_owned());
        };
        let learnt = self.take_records(&told).await;
        learnt.map_err(|failure| failure.message)?;
        let known = self.heard().get(&link.index()).cloned();
        let known: BTreeSet<_> = known
            .iter()
            .flat_map(|said| said.entries.keys())
            .copied()
            .collect();
        let records = self.bundle(|id| !known.contains(id));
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

    /// The records that are wanted, oldest first and as many as fit, with all testimonies that are known here.
    fn bundle(&self, wanted: impl Fn(&policy::records::RecordId) -> bool) -> v1::Records {
        let own = self.policies.records();
        let mut wanted: Vec<(&Moment, &Record)> = own
            .records()
            .filter(|(id, ..)| wanted(id))
            .map(|(_, record, at)| (at, record))
            .collect();
        wanted.sort_unstable_by_key(|(at, _)| at.wall_ms);
        let mut left = ROOM;
        let mut records = Vec::new();
        for (_, record) in wanted {
            let record = v1::Record::from(record);
            let Some(rest) = left.checked_sub(record.encoded_len()) else {
                break;
            };
            left = rest;
            records.push(record);
        }
        let said = self.heard();
        v1::Records {
            records,
            testimonies: said.values().map(|said| said.encode().into()).collect(),
        }
    }

    /// Takes records that enough nodes testify to, as of the moment that they name. How many were new.
    ///
    /// # Errors
    /// Those of the store.
    pub(crate) async fn take_records(
        self: &Arc<Self>,
        told: &v1::Records,
    ) -> Result<usize, Failure> {
        let latest_ms = clock::now_ms().saturating_add(MAX_SKEW_MS);
        let mut said = testimonies(told, &self.cluster);
        // One that a wrong clock has dated ahead would hide all later ones.
        said.retain(|_, said| said.said_ms <= latest_ms);
        for (node, said) in said.clone() {
            let mut heard = self.heard();
            let known = heard.get(&node);
            if known.is_none_or(|known| known.said_ms < said.said_ms) {
                heard.insert(node, said);
            }
        }
        let _one_at_a_time = self.admin.lock().await;
        let now_ms = clock::now_ms();
        let mut after = self.policies.records();
        let needed = usize::from(self.cluster.threshold);
        let shown = told.records.iter().map(Record::try_from);
        let shown = shown.filter_map(|record| {
            record
                .inspect_err(|failure| {
                    tracing::warn!(
                        reason = failure.message,
                        "a record that does not read is left out"
                    );
                })
                .ok()
        });
        let mut new = Vec::new();
        for record in shown {
            let id = record.id();
            let at_ms = moment_of(&record, &id, &self.heard(), needed, now_ms);
            // A node that has lost its store testifies to less than it did. What it said before is true all the same.
            let at_ms = at_ms.or_else(|| moment_of(&record, &id, &said, needed, now_ms));
            new.extend(at_ms.map(|at_ms| (record, Moment::of_wall(at_ms))));
        }
        let heard = self.heard().clone();
        let learnt =
            after.learn_from_nodes(new, &[&heard, &said], needed, &Moment::of_wall(now_ms));
        for (record, error) in &learnt.left_out {
            // Nodes have read it; where this build cannot, it must not go on as if there were none.
            if let RecordError::Policy(GovernanceError::Document(error)) = error {
                let message = format!("a policy of the nodes does not read here: {error}");
                let failure = Failure::new(FailureCode::Version, message);
                return Err(failure.hint("upgrade the coordinator"));
            }
            tracing::debug!(%record, %error, "a record of the nodes is not followed here");
        }
        let (mut stored, mut rows, mut outcome) = (Vec::new(), Vec::new(), Ok(()));
        for (record, at) in learnt.new {
            let added = match &record {
                Record::Policy(signed) => {
                    let Some(version) = policy_book::version_of(signed) else {
                        continue;
                    };
                    let row = policy_book::policy_row(signed, version, at.wall_ms);
                    rows.push(row.clone());
                    self.store.add_policy(row).await
                }
                Record::Order(statements) => {
                    let row = freeze::order_row(statements, at.wall_ms);
                    self.store.add_order(row, freeze::word(record.kind())).await
                }
            };
            if let Err(error) = added {
                // What is stored already counts, or it would be stored again.
                rows.retain(|row| row.hash.as_ref() != record.id().as_bytes());
                outcome = Err(from_store(error));
                break;
            }
            tracing::warn!(kind = ?record.kind(), record = %record.id(), at_ms = at.wall_ms, "learnt from the nodes what people had decided");
            stored.push((record, at));
        }
        let count = stored.len();
        if count > 0 {
            after.take(stored);
            self.policies.replace(after, rows);
            self.schedule_policy();
            self.deadlines.add(now_ms, Wake::Everything);
        }
        outcome.map(|()| count)
    }

    /// All records with what nodes testify, as many as fit; the caller says what it has.
    ///
    /// # Errors
    /// `MALFORMED` for what names no records.
    pub(crate) async fn export_records(
        self: &Arc<Self>,
        query: &v1::RecordsQuery,
    ) -> Result<v1::Records, Failure> {
        let have = proto::convert::records::record_names(query)?;
        // When the nodes are lost, what was kept is worth as much as they have testified to.
        let links = self.links.all();
        let asked = links.iter().map(|link| self.hear_testimony(link));
        futures_util::future::join_all(asked).await;
        Ok(self.bundle(|id| !have.contains(id)))
    }

    /// Takes records that an operator has kept, and has the nodes take them.
    ///
    /// # Errors
    /// Those of [`Engine::take_records`].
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
        let (ours, theirs) = (
            self.policy_state(),
            status.policy.clone().unwrap_or_default(),
        );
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
        if !behind.is_empty() {
            let next = "it learns within a minute from enough other nodes; if not, `quorate policy export` here and `quorate node accept` on its host";
            behind.push(next.to_owned());
        }
        behind
    }
}
