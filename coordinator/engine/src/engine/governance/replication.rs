//! Replication of governance records between the coordinator and its nodes. Each side sends what
//! the other lacks, with the nodes' attestations. This restores the records of a coordinator that
//! has lost its store, and of a node that was offline.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prost::{Message as _, bytes::Bytes};
use quorate_coordinator_store::log;
use quorate_policy::{
    document::address_book::record::RecordKind,
    evaluate::MAX_SKEW_MS,
    governance::{Change, GovernanceError},
    records::{
        Disagreement, GovernanceAttestation, GovernanceRecord, Moment, RecordError, RecordId,
        RecordSet, Role,
        pages::{AttestationSet, AttestedBatch, export_cursor},
    },
    statement::StatementKind,
};
use quorate_proto::{
    convert::records::{attestations, certificates},
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};

use super::{Governance, freeze, policies};
use crate::{clock, engine::deadlines::Wake, links::Link, tasks::join_all};

/// Timeout for a node to verify and store records.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between comparisons with the nodes' records.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum bytes of records in one message.
const MESSAGE_BYTES: usize = 3 << 20;
/// Maximum exchanges with one node per comparison. The rest follows at the next one.
const MAX_EXCHANGES: usize = 32;
/// Maximum certificates in one message.
const MAX_CERTIFICATES: usize = 32;
/// Maximum disagreements kept in memory.
const MAX_DISAGREEMENTS: usize = 1_024;
/// Maximum disagreements reported for one node.
const MAX_NAMED: usize = 8;

/// The coordinator's knowledge of the nodes' records.
#[derive(Debug, Default)]
pub(super) struct ReplicationState {
    /// The newest attestations of each node.
    attestations: AttestationSet,
    /// The records that a node has applied and the coordinator has not.
    disagreements: BTreeMap<RecordId, Disagreement>,
}

pub(super) type SharedReplicationState = parking_lot::Mutex<ReplicationState>;

/// Returns the accepted records in the order of replication. Vetoed ones are left out: a node that
/// received one without its veto might apply it.
fn replicated(book: &RecordSet) -> impl Iterator<Item = (RecordId, &GovernanceRecord)> {
    let vetoed = book.vetoed();
    let ids = book.replication_order().into_iter().filter(move |id| !vetoed.contains(id));
    ids.filter_map(|id| Some((id, book.accepted(&id)?.0)))
}

/// Sends a node records. Returns its new records digest.
pub(super) async fn give_records(link: &Link, records: v1::Records) -> Result<Bytes, String> {
    let answer = link.call(coordinator_frame::Body::Records(records), RECORDS_TIMEOUT).await;
    let node_frame::Body::Status(status) = answer.map_err(|error| error.to_string())? else {
        return Err("unexpected response type".to_owned());
    };
    let digest = status.records.clone();
    link.note_status(status);
    Ok(digest)
}

impl Governance {
    fn replication(&self) -> parking_lot::MutexGuard<'_, ReplicationState> {
        self.replication.lock()
    }

    /// Periodically synchronises records with every connected node.
    pub(in crate::engine) async fn sync_periodically(self: Arc<Self>) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(SYNC_INTERVAL) => {}
                () = self.stopping.cancelled() => return,
            }
            for link in self.links.all() {
                self.sync_records(&link).await;
            }
        }
    }

    /// Sends a node the records it lacks, and fetches those that the coordinator lacks.
    pub(in crate::engine) async fn sync_records(self: &Arc<Self>, link: &Arc<Link>) {
        let Some(status) = link.status() else {
            return;
        };

        let mut theirs = status.records.clone();
        if theirs.as_ref() == self.policies.digest() {
            self.fetch_attestation(link).await;
            return;
        }

        for _ in 0..MAX_EXCHANGES {
            if theirs.as_ref() == self.policies.digest() {
                return;
            }
            let asked = self.query(link.index());
            match self.exchange_records(link).await {
                Ok(now) if now == theirs && self.query(link.index()) == asked => break,
                Ok(now) => theirs = now,
                Err(reason) => {
                    log::warn!(
                        node = link.index(),
                        reason,
                        "failed to exchange governance records"
                    );
                    return;
                }
            }
        }

        self.send_fresh_records(link).await;
    }

    /// Submits directly the records that a node lacks and can still verify itself. They may still
    /// be pending, or too few nodes may attest them.
    async fn send_fresh_records(&self, link: &Link) {
        let (own, now_ms) = (self.policies.records(), clock::now_ms());
        let said = self.attestation_of(link.index());
        // A node takes a veto even after its signatures have expired.
        let veto = own.held(&Moment::of_wall(now_ms)).filter(|it| it.change == Change::Tighten);

        let is_due = |(id, record): &(RecordId, &GovernanceRecord)| {
            let mut statements = record.statements().iter();
            let is_fresh = statements.any(|one| now_ms < one.statement().common().expires_ms)
                || veto.is_some_and(|veto| veto.id == *id);
            !said.as_ref().is_some_and(|said| said.mentions(id))
                // A key retirement is delivered as a key operation.
                && record.kind() != StatementKind::Retire
                && is_fresh
        };
        let due: Vec<_> = replicated(&own).filter(is_due).collect();

        for (id, record) in due {
            let v1::Record { document, statements } = record.into();
            if document.is_empty() {
                freeze::send_action(link, statements).await;
                continue;
            }
            let install = v1::InstallPolicy { document, signatures: statements };
            let frame = coordinator_frame::Body::InstallPolicy(install);
            if let Err(error) = link.call(frame, RECORDS_TIMEOUT).await {
                log::warn!(node = link.index(), record = %id, %error, "failed to send a policy to the node");
            }
        }
    }

    fn attestations(&self) -> AttestationSet {
        self.replication().attestations.clone()
    }

    /// Returns everything that a node attests, in one list.
    fn attestation_of(&self, node: u16) -> Option<GovernanceAttestation> {
        self.attestations().combined(node)
    }

    /// Returns the ids of a query to a node. They change while replication makes progress.
    fn query(&self, node: u16) -> Vec<RecordId> {
        let disputed: BTreeSet<_> = self.replication().disagreements.keys().copied().collect();
        let is_disputed =
            |id: &RecordId| disputed.len() >= MAX_DISAGREEMENTS || disputed.contains(id);
        self.book().query(node, &self.attestations(), &BTreeSet::new(), is_disputed)
    }

    /// Fetches a complete attestation from a node that has the same records. Nodes that are behind
    /// need it, because they trust only other nodes.
    async fn fetch_attestation(self: &Arc<Self>, link: &Arc<Link>) {
        if self.has_attested(link.index()) {
            return;
        }

        let summary = self.records_digest();
        let late = self.links.all().into_iter().filter(|other| {
            let status = other.status();
            status.is_some_and(|status| status.records != summary)
        });

        // Nodes that are behind may have connected before this one.
        for link in core::iter::once(Arc::clone(link)).chain(late) {
            // The attestation of many records takes several messages.
            for _ in 0..MAX_EXCHANGES {
                let asked = self.query(link.index());
                if let Err(reason) = self.exchange_records(&link).await {
                    log::warn!(
                        node = link.index(),
                        reason,
                        "failed to exchange governance records"
                    );
                }
                if self.query(link.index()) == asked {
                    break;
                }
            }
        }
    }

    /// Returns whether a node's newest attestation has every record applied here, and mentions the
    /// pending ones.
    fn has_attested(&self, node: u16) -> bool {
        let (own, said) = (self.policies.records(), self.attestation_of(node));
        let waiting = own.waiting(&Moment::of_wall(clock::now_ms()));
        said.is_some_and(|said| {
            replicated(&own).all(|(id, _)| match waiting.contains(&id) {
                true => said.mentions(&id),
                false => said.entries.contains_key(&id),
            })
        })
    }

    /// Exchanges records once in each direction. Returns the node's new records digest.
    async fn exchange_records(self: &Arc<Self>, link: &Arc<Link>) -> Result<Bytes, String> {
        let told = self.fetch_records(link).await?;
        self.accept_records(&told).await.map_err(|failure| failure.message)?;
        give_records(link, self.missing_records(link)).await
    }

    /// Asks a node for the records that the coordinator lacks.
    pub(super) async fn fetch_records(&self, link: &Link) -> Result<v1::Records, String> {
        let have = self.query(link.index()).into_iter();
        let have = have.map(|id| Bytes::copy_from_slice(id.as_bytes()));
        let query = v1::RecordsQuery { have: have.collect() };
        let query = coordinator_frame::Body::RecordsQuery(query);
        match link.call(query, RECORDS_TIMEOUT).await.map_err(|error| error.to_string())? {
            node_frame::Body::Records(told) => Ok(told),
            _ => Err("unexpected response type".to_owned()),
        }
    }

    /// Returns the next records that a node lacks, with the certificates of the versions.
    fn missing_records(&self, link: &Link) -> v1::Records {
        let said = self.attestation_of(link.index());
        let lacks = |id: &RecordId| !said.as_ref().is_some_and(|said| said.mentions(id));
        // Additions that the node cannot accept yet would fill every message.
        let plausible = self.attestations().plausible(&self.book());
        let confirmed = plausible.confirmed_additions(self.cluster.threshold, lacks);
        let confirmed: BTreeSet<RecordId> = confirmed.into_iter().collect();
        let own = self.policies.records();
        let missing = replicated(&own).filter(|(id, record)| match record.address_kind() {
            None | Some(RecordKind::Removal) => lacks(id),
            Some(RecordKind::Addition) => confirmed.contains(id),
        });
        // A freeze must not wait for the history before it.
        let unlifted: BTreeSet<RecordId> = own.unlifted_freezes().collect();
        let (freezes, others): (Vec<_>, Vec<_>) =
            missing.partition(|(id, _)| unlifted.contains(id));
        let mut bundle = self.bundle(freezes.into_iter().chain(others));

        let documents = bundle.records.iter().map(|record| &record.document[..]);
        let owed = own.certificates(documents, &Moment::of_wall(clock::now_ms()));
        let owed = owed.into_iter().take(MAX_CERTIFICATES);
        bundle.testimonies.extend(owed.map(|it| Bytes::from(it.encode())));
        bundle
    }

    /// Returns as many of the records as fit, in their order, with the attestations that they need.
    fn bundle<'a>(
        &self,
        wanted: impl Iterator<Item = (RecordId, &'a GovernanceRecord)>,
    ) -> v1::Records {
        let said = self.attestations();
        let mut attestations: Vec<Bytes> = said.main().map(|said| said.encode().into()).collect();
        let used: usize = attestations.iter().map(Bytes::len).sum();
        let capacity = MESSAGE_BYTES.saturating_sub(used).max(MESSAGE_BYTES / 2);
        let mut batch = AttestedBatch::new(&said, capacity);
        let records = wanted.map_while(|(id, record)| {
            let record = v1::Record::from(record);
            batch.add(&id, record.encoded_len()).then_some(record)
        });
        let records = records.collect();
        attestations.extend(batch.pages().map(Bytes::from));
        v1::Records { records, testimonies: attestations }
    }

    /// Accepts the records that enough nodes attest, as of the attested times, and the versions that
    /// have a certificate. Returns the number of new records.
    ///
    /// # Errors
    /// A store failure.
    pub(super) async fn accept_records(
        self: &Arc<Self>,
        told: &v1::Records,
    ) -> Result<usize, Failure> {
        let latest_ms = clock::now_ms().saturating_add(MAX_SKEW_MS);
        let mut said = attestations(told, &self.cluster);
        // An attestation dated ahead by a wrong clock would hide all later ones.
        said.retain(|said| said.said_ms <= latest_ms);
        let attestations: Vec<Arc<GovernanceAttestation>> = {
            let book = self.book();
            let newest = &mut self.replication().attestations;
            newest.merge(&said);
            newest.drop_distant_pages(&book);
            // A node that has lost its store attests less than it did. Its older attestations stay
            // true.
            newest.iter().chain(said.iter()).cloned().collect()
        };

        let shown = told.records.iter().map(GovernanceRecord::try_from);
        let shown = shown.filter_map(|record| {
            let warn = |failure: &Failure| {
                log::warn!(
                    reason = failure.message,
                    "skipped a governance record that cannot be decoded"
                );
            };
            record.inspect_err(warn).ok()
        });
        let shown: Vec<GovernanceRecord> = shown.collect();

        let _one_at_a_time = self.lock_administration().await;
        let (before, now_ms) = (self.policies.records(), clock::now_ms());
        let now = Moment::of_wall(now_ms);
        let certificates = certificates(told);
        let replicate = move || {
            let attestations = attestations.iter().map(Arc::as_ref);
            Ok(before.replicate_certified(
                shown,
                attestations,
                &certificates,
                Role::Coordinator,
                now,
            ))
        };
        let result = policies::off_runtime(replicate).await?;

        for (record, error) in &result.refused {
            // The nodes accepted this policy. If this build cannot read it, it must not continue as
            // if the policy did not exist.
            if let RecordError::Policy(GovernanceError::Document(error)) = error {
                let message =
                    format!("this coordinator cannot read a policy that the nodes have: {error}");
                let failure = Failure::new(FailureCode::Version, message);
                return Err(failure.hint("upgrade the coordinator"));
            }
            log::warn!(%record, %error, "refused a governance record from the nodes");
        }

        {
            let known = &mut self.replication().disagreements;
            let capacity = MAX_DISAGREEMENTS.saturating_sub(known.len());
            known.extend(
                result.disagreements.into_iter().take(capacity).map(|one| (one.record, one)),
            );
        }

        if result.accepted.is_empty() {
            return Ok(0);
        }
        self.store_records(result.book, &result.accepted).await?;
        for record in &result.accepted {
            log::info!(%record, "governance record learnt from the nodes");
        }

        self.schedule_policy();
        self.deadlines.add(now_ms, Wake::AllRequests);
        self.deadlines.add(self.freeze_state().lifts_ms.max(now_ms), Wake::AllRequests);
        Ok(result.accepted.len())
    }

    /// Returns the records that the caller lacks, as many as fit, with the nodes' attestations. A
    /// caller that lists an addition or a removal has all earlier ones of that kind. An
    /// [`export_cursor`] says the same of the other records.
    ///
    /// # Errors
    /// `MALFORMED` for an invalid record id.
    pub(crate) async fn export_records(
        self: &Arc<Self>,
        query: &v1::RecordsQuery,
    ) -> Result<v1::Records, Failure> {
        let have = quorate_proto::convert::records::record_names(query)?;
        // If the nodes are lost, an export can restore only the records that they have attested.
        let links = self.links.all();
        let asked = links.iter().map(|link| self.fetch_attestation(link));
        join_all(asked).await;
        let own = self.policies.records();
        let mut have: BTreeSet<RecordId> = have.into_iter().collect();
        let mut reached = BTreeSet::new();
        for id in own.replication_order().into_iter().rev() {
            let kind = own.accepted(&id).and_then(|(record, _)| record.address_kind());
            if have.contains(&kind.map_or_else(|| export_cursor(&id), |_| id)) {
                reached.insert(kind);
            }
            have.extend(reached.contains(&kind).then_some(id));
        }
        Ok(self.bundle(replicated(&own).filter(|(id, _)| !have.contains(id))))
    }

    /// Imports records that an operator has exported, and sends them to the nodes.
    ///
    /// # Errors
    /// Those of [`Self::accept_records`].
    pub(crate) async fn import_records(
        self: &Arc<Self>,
        told: v1::Records,
    ) -> Result<v1::PolicyInfo, Failure> {
        self.accept_records(&told).await?;
        let given = self.links.all().into_iter().map(|link| {
            let told = told.clone();
            async move {
                if let Err(error) = give_records(&link, told).await {
                    log::warn!(node = link.index(), %error, "failed to send governance records to the node");
                }
            }
        });
        join_all(given).await;
        self.policy_info(0)
    }

    /// Returns the digest of the coordinator's records.
    pub(crate) fn records_digest(&self) -> Bytes {
        Bytes::copy_from_slice(&self.policies.digest())
    }

    /// Describes how a node's governance state differs from the coordinator's, then what to do.
    /// Empty if there is no difference.
    pub(crate) fn differences(&self, status: &v1::NodeStatus) -> Vec<String> {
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
            if status.suspended.iter().all(|theirs| theirs.record != ours.record) {
                behind.push(format!("it lacks a suspension of {}", ours.person));
            }
        }

        behind.extend(self.disagreements_with(status.index));
        behind.extend(self.overdue_certificate(status.index, &theirs));
        if !behind.is_empty() {
            let next = "nodes exchange records once a minute; if this lasts, see docs/runbooks/governance-disagreement.md";
            behind.push(next.to_owned());
        }
        behind
    }

    /// Describes the records that a node has applied and the coordinator has not, one sentence
    /// each.
    fn disagreements_with(&self, node: u32) -> Vec<String> {
        let (own, now) = (self.policies.records(), Moment::of_wall(clock::now_ms()));
        let mut replication = self.replication();
        replication.disagreements.retain(|_, one| !own.has_settled(one, &now));
        let said = || replication.attestations.iter().filter(|it| u32::from(it.node) == node);
        let all = replication.disagreements.values();
        all.filter(|one| said().any(|said| said.entries.contains_key(&one.record)))
            .take(MAX_NAMED)
            .map(|one| {
                let (kind, record) = (one.kind.first_line(), one.record);
                format!("it has applied {kind} {record}, which the coordinator has not accepted")
            })
            .collect()
    }
}
