//! Replication of governance records to nodes that were away or are new.
//!
//! An *attestation* is a node's signed list of the governance records that it has accepted.
//!
//! Nodes compare digests of their records when a session between them begins, after a change and once
//! a minute, and send what the other lacks. A coordinator does the same with each node and is not
//! trusted. Attestations and certificates travel with the records, and [`RecordSet::replicate`] decides
//! what they are enough for.
//!
//! A node keeps the attestations of its peers in a file beside its store, so that it alone can bring
//! a returning node up to date. They are signed and public, so the file needs no seal.
//!
//! The address book takes several rounds: first the attestation pages, then the records in them.
//!
//! ```text
//! 4 | 1 | hash 32 | u64 time ms       the sender's records, as one hash, and its clock, if trusted
//! 4 | 2 | RecordsQuery                asks for those that the sender does not have
//! 4 | 3 | Records                     records and attestations
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message as _;
use quorate_core::id::NodeId;
use quorate_file_guard::disk::{replace_private, with_suffix};
use quorate_io::bounded;
use quorate_node_state::governance::batch::{decode_batch, evaluate_batch};
use quorate_node_state::governance::decision::RecordSource;
use quorate_node_state::governance::replication::{
    QUERY, RECORDS, RECORDS_ANSWER, SUMMARY, Unaccepted,
};
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::WallTime;
use quorate_policy::records::{GovernanceAttestation, RecordError, RecordId, RecordSet, Role};
use quorate_proto::convert::records::{certificates, record_names};
use quorate_proto::v1::{Records, RecordsQuery};
use quorate_tls::nested::MAX_MESSAGE;

use super::GovernanceService;
use crate::engine::dialer::Dialer;
use crate::engine::identity::NodeIdentity;
use crate::engine::peers::Peers;
use crate::engine::shared::SharedState;
use crate::engine::time::HostTime;

/// Maximum size of a response to a coordinator, in bytes.
const MAX_ANSWER_BYTES: usize = 7 << 19;

/// Maximum size of a response to a peer, in bytes. A larger policy must come through a coordinator
/// or an operator.
const MAX_PEER_ANSWER_BYTES: usize = MAX_MESSAGE - 64;

/// The most bytes of stored attestations. An address book of 100,000 records needs 4 MiB a node.
const MAX_FILE_BYTES: u64 = 256 << 20;

/// Exchanges governance records with peers and coordinators.
pub(crate) struct Replication {
    /// The file with the attestations of peers.
    file: PathBuf,
    /// The contents of that file. Held while it is written.
    stored: tokio::sync::Mutex<Vec<RecordId>>,
    local: Arc<NodeIdentity>,
    time: Arc<HostTime>,
    peers: Arc<Peers>,
    dialer: Arc<Dialer>,
    governance: Arc<GovernanceService>,
    state: Arc<SharedState>,
}

impl Replication {
    pub(crate) fn new(
        store: &Path,
        local: &Arc<NodeIdentity>,
        time: &Arc<HostTime>,
        peers: &Arc<Peers>,
        dialer: &Arc<Dialer>,
        governance: &Arc<GovernanceService>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        // Peers send their attestations again if the file is missing or damaged.
        let file = with_suffix(store, ".attestations");
        let bytes = bounded::read(&file, MAX_FILE_BYTES).unwrap_or_default();
        let (_, stored) = decode_batch(local, &Records::decode(&bytes[..]).unwrap_or_default());
        state.lock().governance.restore_attestations(&stored);

        Arc::new(Self {
            file,
            stored: tokio::sync::Mutex::new(stored.contents()),
            local: Arc::clone(local),
            time: Arc::clone(time),
            peers: Arc::clone(peers),
            dialer: Arc::clone(dialer),
            governance: Arc::clone(governance),
            state: Arc::clone(state),
        })
    }

    /// Returns as many of the requester's missing records as fit, and all known attestations.
    pub(crate) fn records_for(&self, query: &RecordsQuery) -> Result<Records, NodeRefusal> {
        self.records_within(query, None, MAX_ANSWER_BYTES)
    }

    fn records_within(
        &self,
        query: &RecordsQuery,
        peer: Option<u16>,
        max_bytes: usize,
    ) -> Result<Records, NodeRefusal> {
        let known_ids = record_names(query).map_err(NodeRefusal::malformed)?;
        let known_ids: BTreeSet<RecordId> = known_ids.into_iter().collect();
        let mut state = self.state.lock();
        let now = state.now()?;
        // A restored or joining node, which has a `base`, attests nothing until its peers or its
        // operator have vouched for its records.
        if state.governance.base().is_some() {
            return Ok(Records::default());
        }
        let offer = state.governance.offer(peer, now);
        drop(state);
        Ok(offer.response(&*self.local, &known_ids, max_bytes))
    }

    /// Accepts the records that enough nodes attest. Returns those that it refused.
    pub(crate) async fn accept_records(
        &self,
        call: &Records,
        role: Role,
    ) -> Result<BTreeMap<RecordId, RecordError>, NodeRefusal> {
        Ok(self.replicate(call, role).await?.refused)
    }

    async fn replicate(&self, call: &Records, role: Role) -> Result<Unaccepted, NodeRefusal> {
        let (shown, attested) = decode_batch(&self.local, call);
        let attestations: Vec<Arc<GovernanceAttestation>> = {
            let mut state = self.state.lock();
            let now = state.now()?;
            if role == Role::Operator {
                state.governance.check_caught_up()?;
            }
            state.governance.merge_attestations(attested, role, now)
        };

        let certificates = certificates(call);
        let evaluate = move |book: &RecordSet, now| {
            Ok(evaluate_batch(book, &shown, &attestations, &certificates, role, now))
        };
        let (unaccepted, disagreements) =
            self.governance.decide(RecordSource::Replicated, evaluate).await?;

        for (record, error) in &unaccepted.refused {
            tracing::warn!(%record, %error, "a replicated governance record is refused");
        }
        self.state.lock().governance.note_disagreements(disagreements);
        self.store_attestations().await;
        // Transfers may wait for a list to close, so the peers are told before the next tick.
        if self.governance.close_holder_lists().await? || self.awaits_holders() {
            self.compare_records();
        }
        Ok(unaccepted)
    }

    /// Returns whether some node keeps a replaced list of quota holders open.
    fn awaits_holders(&self) -> bool {
        let mut state = self.state.lock();
        let now = state.now();
        now.is_ok_and(|now| !state.limits.awaited_holders(&state.governance, now).is_empty())
    }

    /// Writes the attestations of peers to their file, if they list other records than before.
    async fn store_attestations(&self) {
        let mut stored = self.stored.lock().await;
        let attestations = self.state.lock().governance.peer_attestations().clone();
        let contents = attestations.contents();
        if contents == *stored {
            return;
        }

        let testimonies =
            attestations.iter().map(|attestation| attestation.encode().into()).collect();
        let file = self.file.clone();
        let records = Records { records: Vec::new(), testimonies };
        let write = move || replace_private(&file, &records.encode_to_vec());
        match tokio::task::spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => *stored = contents,
            Err(error) => {
                tracing::warn!(file = %self.file.display(), %error, "failed to store the attestations of peers; will retry at the next exchange");
            }
        }
    }

    /// Compares records with the other nodes once a minute, and after every change.
    pub(crate) fn compare_records(&self) {
        let Ok(boot_ms) = self.time.boot_ms() else {
            return;
        };
        let mut state = self.state.lock();
        let now = state.now().ok();
        if !state.governance.start_comparison(boot_ms, now) {
            return;
        }
        drop(state);

        // A member that has gone may have left its attestation with only one peer.
        if self.awaits_holders() {
            self.state.lock().governance.forget_summaries();
        }

        // Newly dialled peers get the summary when their session begins.
        self.dialer.redial();
        let summary = self.dialer.governance_summary();
        for peer in self.peers.others() {
            self.peers.send_to_peer(&peer, &summary);
        }
    }

    /// Evaluates the records that a peer has sent, and asks it for more if another round is due.
    async fn accept_from_peer(&self, from: NodeId, records: &Records) {
        let unaccepted = match self.replicate(records, Role::Node).await {
            Ok(unaccepted) => unaccepted,
            Err(refusal) => {
                tracing::warn!(peer = %from, %refusal, "failed to apply a peer's governance records");
                return;
            }
        };

        let mut state = self.state.lock();
        state.governance.note_unaccepted(from, unaccepted);
        let query = state.governance.follow_up_query(from);
        drop(state);
        if let Some(query) = query {
            self.peers.send_to_peer(&from, &query);
        }
    }

    /// Handles a peer's replication message.
    pub(crate) fn on_records(self: &Arc<Self>, from: NodeId, message: &[u8]) {
        let answer = match message {
            [_, SUMMARY, attested @ ..] => {
                let Some((summary, clock)) = attested.split_first_chunk::<32>() else {
                    return;
                };
                if let Ok(bytes) = clock.try_into() {
                    self.time.observe_peer_time(from, WallTime::from_ms(u64::from_be_bytes(bytes)));
                }

                let mut state = self.state.lock();
                let now = state.now().ok();
                let Some(query) = state.governance.query_for(from, summary, now) else {
                    return;
                };
                query
            }
            [_, QUERY, query @ ..] => {
                let query = RecordsQuery::decode(query).map_err(NodeRefusal::malformed);
                let peer = self.local.roster.index(&from).map(|index| index.get());
                match query
                    .and_then(|query| self.records_within(&query, peer, MAX_PEER_ANSWER_BYTES))
                {
                    Ok(records) => {
                        [vec![RECORDS, RECORDS_ANSWER], records.encode_to_vec()].concat()
                    }
                    Err(refusal) => {
                        tracing::warn!(peer = %from, %refusal, "failed to answer a peer's query for governance records");
                        return;
                    }
                }
            }
            [_, RECORDS_ANSWER, records @ ..] => {
                if !self.state.lock().governance.close_query(&from) {
                    return;
                }
                let Ok(records) = Records::decode(records) else {
                    tracing::warn!(peer = %from, "a peer sent malformed governance records");
                    return;
                };

                let this = Arc::clone(self);
                tokio::spawn(async move { this.accept_from_peer(from, &records).await });
                return;
            }
            _ => return,
        };

        self.peers.send_to_peer(&from, &answer);
    }
}
