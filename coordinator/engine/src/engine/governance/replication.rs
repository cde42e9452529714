//! Replication of governance records between the coordinator and its nodes. Each side sends what
//! the other lacks, with the nodes' attestations. This restores the records of a coordinator that
//! has lost its store, and of a node that was offline.
//!
//! A node's *attestation* is its signed list of the records that it has accepted, with their times.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prost::{Message as _, bytes::Bytes};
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
    convert::records::{attestations, certificates, record_names},
    v1::{self, Failure, FailureCode, coordinator_frame, node_frame},
};

use super::{Governance, freeze, now, policies};
use crate::{clock, links::Link, tasks::join_all};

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

/// The coordinator's knowledge of the nodes' records.
#[derive(Debug, Default)]
pub(super) struct ReplicationState {
    /// The newest attestations of each node.
    pub(super) attestations: AttestationSet,
    /// The records that a node has applied and the coordinator has not.
    pub(super) disagreements: BTreeMap<RecordId, Disagreement>,
}

/// Returns the accepted records in the order of replication. Vetoed ones are left out: a node that
/// received one without its veto might apply it.
fn replicated(records: &RecordSet) -> impl Iterator<Item = (RecordId, &GovernanceRecord)> {
    let vetoed = records.vetoed();
    let ids = records.replication_order().into_iter().filter(move |id| !vetoed.contains(id));
    ids.filter_map(|id| Some((id, records.accepted(&id)?.0)))
}

/// Decodes the records of a message, skipping those that this build cannot read.
fn decode_records(message: &v1::Records) -> Vec<GovernanceRecord> {
    let mut records = Vec::new();
    for record in &message.records {
        match GovernanceRecord::try_from(record) {
            Ok(record) => records.push(record),
            Err(failure) => tracing::warn!(
                reason = failure.message,
                "skipped a governance record that cannot be decoded"
            ),
        }
    }
    records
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

        let mut node_digest = status.records.clone();
        if node_digest == self.records_digest() {
            self.fetch_attestation(link).await;
            return;
        }

        for _ in 0..MAX_EXCHANGES {
            if node_digest == self.records_digest() {
                return;
            }
            let query_before = self.query(link.index());
            match self.exchange_records(link).await {
                // Neither side has made progress.
                Ok(digest) if digest == node_digest && self.query(link.index()) == query_before => {
                    break;
                }
                Ok(digest) => node_digest = digest,
                Err(reason) => {
                    tracing::warn!(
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
        let records = self.records();
        let now_ms = clock::now_ms();
        let attestation = self.attestation_of(link.index());
        // A node takes a veto even after its signatures have expired.
        let veto =
            records.held(&Moment::of_wall(now_ms)).filter(|held| held.change == Change::Tighten);

        let is_due = |(id, record): &(RecordId, &GovernanceRecord)| {
            let mut statements = record.statements().iter();
            let is_fresh = statements.any(|signed| now_ms < signed.statement().common().expires_ms)
                || veto.is_some_and(|veto| veto.id == *id);
            let is_known = attestation.as_ref().is_some_and(|attestation| attestation.mentions(id));
            // A key retirement is delivered as a key operation.
            is_fresh && !is_known && record.kind() != StatementKind::Retire
        };
        let due: Vec<_> = replicated(&records).filter(is_due).collect();

        for (id, record) in due {
            let v1::Record { document, statements } = record.into();
            if document.is_empty() {
                freeze::send_action(link, statements).await;
                continue;
            }
            let install = v1::InstallPolicy { document, signatures: statements };
            let frame = coordinator_frame::Body::InstallPolicy(install);
            if let Err(error) = link.call(frame, RECORDS_TIMEOUT).await {
                tracing::warn!(node = link.index(), record = %id, %error, "failed to send a policy to the node");
            }
        }
    }

    fn attestations(&self) -> AttestationSet {
        self.replication.lock().attestations.clone()
    }

    /// Returns everything that a node attests, in one list.
    fn attestation_of(&self, node: u16) -> Option<GovernanceAttestation> {
        self.attestations().combined(node)
    }

    /// Returns the ids of a query to a node. They change while replication makes progress.
    fn query(&self, node: u16) -> Vec<RecordId> {
        let disputed: BTreeSet<_> = self.replication.lock().disagreements.keys().copied().collect();
        let is_disputed =
            |id: &RecordId| disputed.len() >= MAX_DISAGREEMENTS || disputed.contains(id);
        self.records().query(node, &self.attestations(), &BTreeSet::new(), is_disputed)
    }

    /// Fetches a complete attestation from a node that has the same records. Nodes that are behind
    /// need it, because they trust only other nodes.
    async fn fetch_attestation(self: &Arc<Self>, link: &Arc<Link>) {
        if self.has_attested(link.index()) {
            return;
        }

        let digest = self.records_digest();
        let behind = self
            .links
            .all()
            .into_iter()
            .filter(|other| other.status().is_some_and(|status| status.records != digest));

        // Nodes that are behind may have connected before this one.
        for link in core::iter::once(Arc::clone(link)).chain(behind) {
            // The attestation of many records takes several messages.
            for _ in 0..MAX_EXCHANGES {
                let query_before = self.query(link.index());
                if let Err(reason) = self.exchange_records(&link).await {
                    tracing::warn!(
                        node = link.index(),
                        reason,
                        "failed to exchange governance records"
                    );
                }
                if self.query(link.index()) == query_before {
                    break;
                }
            }
        }
    }

    /// Returns whether a node's newest attestation has every record applied here, and mentions the
    /// pending ones.
    fn has_attested(&self, node: u16) -> bool {
        let Some(attestation) = self.attestation_of(node) else {
            return false;
        };
        let records = self.records();
        let waiting = records.waiting(&now());
        replicated(&records).all(|(id, _)| {
            if waiting.contains(&id) {
                attestation.mentions(&id)
            } else {
                attestation.entries.contains_key(&id)
            }
        })
    }

    /// Exchanges records once in each direction. Returns the node's new records digest.
    async fn exchange_records(self: &Arc<Self>, link: &Arc<Link>) -> Result<Bytes, String> {
        let received = self.fetch_records(link).await?;
        self.accept_records(&received).await.map_err(|failure| failure.message)?;
        give_records(link, self.missing_records(link)).await
    }

    /// Asks a node for the records that the coordinator lacks.
    pub(super) async fn fetch_records(&self, link: &Link) -> Result<v1::Records, String> {
        let have = self.query(link.index()).into_iter();
        let have = have.map(|id| Bytes::copy_from_slice(id.as_bytes()));
        let query = v1::RecordsQuery { have: have.collect() };
        let query = coordinator_frame::Body::RecordsQuery(query);
        match link.call(query, RECORDS_TIMEOUT).await.map_err(|error| error.to_string())? {
            node_frame::Body::Records(records) => Ok(records),
            _ => Err("unexpected response type".to_owned()),
        }
    }

    /// Returns the next records that a node lacks, with the certificates of the versions.
    fn missing_records(&self, link: &Link) -> v1::Records {
        let records = self.records();
        let attestation = self.attestation_of(link.index());
        let lacks = |id: &RecordId| {
            attestation.as_ref().is_none_or(|attestation| !attestation.mentions(id))
        };

        // Additions that the node cannot accept yet would fill every message.
        let plausible = self.attestations().plausible(&records);
        let confirmed = plausible.confirmed_additions(self.cluster.threshold, lacks);
        let confirmed: BTreeSet<RecordId> = confirmed.into_iter().collect();
        let missing = replicated(&records).filter(|(id, record)| match record.address_kind() {
            None | Some(RecordKind::Removal) => lacks(id),
            Some(RecordKind::Addition) => confirmed.contains(id),
        });

        // A freeze must not wait for the history before it.
        let unlifted: BTreeSet<RecordId> = records.unlifted_freezes().collect();
        let (freezes, others): (Vec<_>, Vec<_>) =
            missing.partition(|(id, _)| unlifted.contains(id));
        let mut bundle = self.bundle(freezes.into_iter().chain(others));

        let documents = bundle.records.iter().map(|record| &record.document[..]);
        let certificates =
            records.certificates(documents, &now()).into_iter().take(MAX_CERTIFICATES);
        // The wire field `testimonies` carries both attestations and certificates.
        bundle
            .testimonies
            .extend(certificates.map(|certificate| Bytes::from(certificate.encode())));
        bundle
    }

    /// Returns as many of the records as fit, in their order, with the attestations that they need.
    fn bundle<'a>(
        &self,
        wanted: impl Iterator<Item = (RecordId, &'a GovernanceRecord)>,
    ) -> v1::Records {
        let attestations = self.attestations();
        let mut encoded: Vec<Bytes> =
            attestations.main().map(|attestation| attestation.encode().into()).collect();
        let used: usize = encoded.iter().map(Bytes::len).sum();
        let capacity = MESSAGE_BYTES.saturating_sub(used).max(MESSAGE_BYTES / 2);

        let mut batch = AttestedBatch::new(&attestations, capacity);
        let mut records = Vec::new();
        for (id, record) in wanted {
            let record = v1::Record::from(record);
            if !batch.add(&id, record.encoded_len()) {
                break;
            }
            records.push(record);
        }

        encoded.extend(batch.pages().map(Bytes::from));
        v1::Records { records, testimonies: encoded }
    }

    /// Keeps a message's attestations that are the newest of their nodes. Returns those together
    /// with all that were known.
    fn merge_attestations(&self, message: &v1::Records) -> Vec<Arc<GovernanceAttestation>> {
        let latest_ms = clock::now_ms().saturating_add(MAX_SKEW_MS);
        let mut received = attestations(message, &self.cluster);
        // An attestation dated ahead by a wrong clock would hide all later ones.
        received.retain(|attestation| attestation.said_ms <= latest_ms);

        let records = self.records();
        let newest = &mut self.replication.lock().attestations;
        newest.merge(&received);
        newest.drop_distant_pages(&records);
        // A node that has lost its store attests less than it did. Its older attestations stay
        // true.
        newest.iter().chain(received.iter()).cloned().collect()
    }

    /// Accepts the records that enough nodes attest, as of the attested times, and the versions that
    /// have a certificate.
    ///
    /// # Errors
    /// A store failure.
    pub(super) async fn accept_records(
        self: &Arc<Self>,
        message: &v1::Records,
    ) -> Result<(), Failure> {
        let attestations = self.merge_attestations(message);
        let received = decode_records(message);
        let certificates = certificates(message);

        let _one_at_a_time = self.lock_administration().await;
        let before = self.records();
        let now = now();
        let replicate = move || {
            let attestations = attestations.iter().map(Arc::as_ref);
            Ok(before.replicate_certified(
                received,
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
            tracing::warn!(%record, %error, "refused a governance record from the nodes");
        }

        {
            let known = &mut self.replication.lock().disagreements;
            let capacity = MAX_DISAGREEMENTS.saturating_sub(known.len());
            let new = result.disagreements.into_iter().take(capacity);
            known.extend(new.map(|disagreement| (disagreement.record, disagreement)));
        }

        if result.accepted.is_empty() {
            return Ok(());
        }
        self.store_records(result.book, &result.accepted).await?;
        for record in &result.accepted {
            tracing::info!(%record, "governance record learnt from the nodes");
        }
        Ok(())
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
        let mut have: BTreeSet<RecordId> = record_names(query)?.into_iter().collect();

        // If the nodes are lost, an export can restore only the records that they have attested.
        let links = self.links.all();
        join_all(links.iter().map(|link| self.fetch_attestation(link))).await;

        // From the newest record back: once the caller has one of a kind, it has all earlier ones.
        let records = self.records();
        let mut complete_kinds = BTreeSet::new();
        for id in records.replication_order().into_iter().rev() {
            let kind = records.accepted(&id).and_then(|(record, _)| record.address_kind());
            let listed_as = if kind.is_some() { id } else { export_cursor(&id) };
            if have.contains(&listed_as) {
                complete_kinds.insert(kind);
            }
            if complete_kinds.contains(&kind) {
                have.insert(id);
            }
        }
        Ok(self.bundle(replicated(&records).filter(|(id, _)| !have.contains(id))))
    }

    /// Imports records that an operator has exported, and sends them to the nodes.
    pub(crate) async fn import_records(
        self: &Arc<Self>,
        exported: v1::Records,
    ) -> Result<v1::PolicyInfo, Failure> {
        self.accept_records(&exported).await?;

        let exported = &exported;
        let deliveries = self.links.all().into_iter().map(|link| async move {
            if let Err(error) = give_records(&link, exported.clone()).await {
                    tracing::warn!(node = link.index(), %error, "failed to send governance records to the node");
                }
        });
        join_all(deliveries).await;
        self.policy_info(Self::IN_FORCE)
    }

    /// Returns the digest of the coordinator's records. Nodes with the same records report the
    /// same.
    pub(crate) fn records_digest(&self) -> Bytes {
        Bytes::copy_from_slice(&self.records().digest(&now()))
    }
}
