//! The entries that this node writes to its audit log.
//!
//! The `note_` methods queue an entry and do not wait for the disk. Events that another party can
//! repeat at will are *folded*: repetitions are counted instead of written, so they cannot fill the
//! log.

mod decisions;
pub(crate) mod imported;
pub(crate) mod shares;

use std::path::PathBuf;
use std::sync::Arc;

use quorate_audit::{AuditEntry, Kind, LogKey, Trust};
use quorate_core::id::{KeyId, NodeId};
use quorate_node_state::id::{CeremonyId, RequestDigest};
use quorate_node_state::load::Revert;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::intent::SignedIntent;
use quorate_proto::non_signing::NonSigningSubject;
use quorate_proto::v1::coordinator_frame::Body;
use quorate_service::record::{OpenError, Recorder, Start};
use tonic::codegen::Bytes;

use crate::config::Config;
use crate::engine::identity::NodeIdentity;
use crate::engine::time::TimeSource;
use crate::store::Position;

/// Opens the node's audit log. The log's key is derived from the identity key, so a restored node
/// signs with the same key as before.
///
/// After a revert, the node keeps the old log as evidence and begins a new one. Witnesses cosign
/// that one again, and their checkpoints of the old one prove nothing about it.
pub(crate) fn open_recorder(
    config: &Config,
    local: &NodeIdentity,
    time: &TimeSource,
    revert: Option<Revert>,
) -> Result<Recorder, OpenError> {
    let cluster = local.cluster.cluster_id.as_str();
    let seed = local.identity.dangerous_to_seed();
    let endorse = |digest: &[u8; 32]| local.identity.sign(digest);
    let key = LogKey::node(&seed, cluster, local.index.get(), endorse);

    let nodes = local.cluster.nodes.iter();
    let start = Start {
        settings: &config.audit,
        store: &config.store,
        key: key.map_err(|error| OpenError::Key(error.to_string()))?,
        trust: Trust::new(cluster, nodes.map(|node| (node.index, node.identity))),
        cluster_file: &local.cluster.render(),
        configuration: &format!("{config:?}"),
        secret: &seed,
    };
    if let Some(revert) = revert {
        start.set_aside(revert.log, &format!(".reverted-{}", revert.detected_at.as_ms()))?;
    }

    let time = Arc::clone(time);
    // Uses the host's time even if it is not trusted: a clock fault has its own entry.
    let now = move || time().map_or(0, |reading| reading.wall_ms);
    Recorder::open(&start, Box::new(now))
}

/// Marks all further entries with the store's position, unless the log shows that the store is
/// behind. That mark then stays, for the next start. Returns whether the store is behind.
fn follow_store(recorder: &Recorder, position: Arc<Position>) -> bool {
    let Some(log) = recorder.log() else {
        return false;
    };
    let is_behind = log.mark().is_some_and(|mark| position.is_behind(mark));
    if is_behind {
        tracing::error!("alert: the store lacks writes that the audit log has recorded");
        recorder.note(recorder.entry(Kind::EVIDENCE, "store-behind"));
    } else {
        log.mark_entries_with(move || position.mark());
    }
    is_behind
}

/// A summary of a call, for the audit entry of its refusal.
pub(crate) struct CallSummary {
    name: &'static str,
    signed_intent: Option<Bytes>,
}

impl CallSummary {
    pub(crate) fn of_transfer(name: &'static str, signed: &Bytes) -> Self {
        Self { name, signed_intent: Some(signed.clone()) }
    }

    pub(crate) fn of(body: Option<&Body>) -> Self {
        let (name, signed_intent) = match body {
            Some(Body::Announce(call)) => ("announce", Some(&call.signed_intent)),
            Some(Body::Sign(call)) => ("sign", Some(&call.signed_intent)),
            Some(Body::EcdsaOpen(call)) => ("sign", Some(&call.signed_intent)),
            Some(Body::NonSigning(call)) => ("waive", Some(&call.signed_intent)),
            Some(Body::EcdsaFinish(_) | Body::EcdsaExplain(_)) => ("sign", None),
            Some(Body::InstallPolicy(_)) => ("policy", None),
            Some(Body::Action(_) | Body::Retire(_)) => ("order", None),
            Some(Body::Export(_)) => ("export", None),
            Some(Body::StartDkg(_) | Body::DkgCertificate(_) | Body::ImportMessage(_)) => {
                ("key-generation", None)
            }
            Some(Body::StartReshare(_) | Body::StopReshare(_) | Body::Activate(_)) => {
                ("reshare", None)
            }
            _ => ("other", None),
        };
        Self { name, signed_intent: signed_intent.cloned() }
    }
}

/// Writes this node's audit entries.
pub(crate) struct AuditLog {
    recorder: Recorder,
    is_store_behind: bool,
    /// Folder in which CLI commands leave entries for the audit log.
    left_entries: PathBuf,
    local: Arc<NodeIdentity>,
}

impl AuditLog {
    pub(crate) fn new(
        recorder: Recorder,
        position: Arc<Position>,
        left_entries: PathBuf,
        local: &Arc<NodeIdentity>,
    ) -> Arc<Self> {
        let is_store_behind = follow_store(&recorder, position);
        Arc::new(Self { recorder, is_store_behind, left_entries, local: Arc::clone(local) })
    }

    /// Returns whether this start has found that the store or the log is an older copy.
    pub(crate) fn proves_revert(&self) -> bool {
        self.is_store_behind || self.recorder.is_behind()
    }

    pub(crate) const fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    pub(crate) fn note_refusal(&self, call: &CallSummary, refusal: &NodeRefusal) {
        let mut entry = self.recorder().refusal(refusal.failure());
        let signed = call.signed_intent.as_deref();
        let signed = signed.and_then(|bytes| SignedIntent::decode(bytes).ok());
        entry.request = signed.map(|signed| signed.digest());
        self.recorder().note_folded(entry.with("call", call.name));
    }

    /// Logs a lifecycle event of a request.
    pub(crate) fn note_request(&self, kind: Kind, event: &str, request: RequestDigest) {
        let entry = self.recorder().entry(kind, event);
        self.recorder().note(entry.request(*request.as_bytes()));
    }

    /// Logs a non-signing commitment.
    pub(crate) fn note_non_signing(&self, subject: &NonSigningSubject) {
        let entry = self.recorder().entry(Kind::REQUEST, "waived");
        self.recorder().note(entry.request(subject.signed.digest()).with("round", subject.round));
    }

    /// Logs a lifecycle event of a key; `position` is the sharing's epoch and attempt.
    pub(crate) fn note_key(
        &self,
        kind: Kind,
        event: &str,
        key: &KeyId,
        position: Option<(u32, u32)>,
    ) {
        self.recorder().note(self.key_entry(kind, event, key, position));
    }

    fn key_entry(
        &self,
        kind: Kind,
        event: &str,
        key: &KeyId,
        position: Option<(u32, u32)>,
    ) -> AuditEntry {
        self.recorder()
            .entry(kind, event)
            .with("key", hex::encode(key))
            .with("epoch", position.map(|(epoch, _)| epoch))
            .with("attempt", position.map(|(_, attempt)| attempt))
    }

    /// Logs a refused reshare certificate. A coordinator may present it every second, so
    /// repetitions are aggregated.
    pub(crate) fn note_certificate_refused(&self, key: &KeyId, position: (u32, u32), reason: &str) {
        let entry = self.key_entry(Kind::EVIDENCE, "certificate-refused", key, Some(position));
        self.recorder().note_folded(entry.with("reason", reason));
    }

    pub(crate) fn note_reshare_failed(
        &self,
        key: &KeyId,
        position: (u32, u32),
        refusal: &NodeRefusal,
    ) {
        let entry = self.key_entry(Kind::CEREMONY, "reshare-failed", key, Some(position));
        self.recorder().note(failed(entry, refusal));
    }

    fn generation_entry(&self, event: &str, request: &CeremonyId, name: &str) -> AuditEntry {
        self.recorder()
            .entry(Kind::CEREMONY, event)
            .with("generation", hex::encode(request))
            .with("name", name)
    }

    /// Logs the start of a key generation or, if `key` is given, its completion.
    pub(crate) fn note_generation(&self, request: &CeremonyId, name: &str, key: Option<&KeyId>) {
        let event = key.map_or("key-start", |_| "key-active");
        let entry = self.generation_entry(event, request, name);
        self.recorder().note(entry.with("key", key.map(hex::encode)));
    }

    pub(crate) fn note_generation_failed(
        &self,
        request: &CeremonyId,
        name: &str,
        refusal: &NodeRefusal,
    ) {
        let entry = self.generation_entry("key-aborted", request, name);
        self.recorder().note(failed(entry, refusal));
    }

    /// Logs a sign of misbehaviour and the node concerned.
    pub(crate) fn note_evidence(&self, event: &str, node: Option<&NodeId>, reason: &str) {
        let number = node.and_then(|node| self.local.roster.index(node));
        let entry = self
            .recorder()
            .entry(Kind::EVIDENCE, event)
            .with("node", number.map(|number| number.get()))
            .with("reason", reason);
        self.recorder().note_folded(entry);
    }

    pub(crate) fn note_clock(&self, event: &str, reason: Option<String>) {
        let entry = self.recorder().entry(Kind::CLOCK, event);
        self.recorder().note_folded(entry.with("reason", reason));
    }

    /// Writes the aggregated counts that are due, and the entries that CLI commands have queued.
    pub(crate) async fn tick(&self) {
        self.recorder().tick();
        self.import_left_entries().await;
    }
}

fn failed(entry: AuditEntry, refusal: &NodeRefusal) -> AuditEntry {
    let culprits = &refusal.failure().culprits;
    entry
        .with("outcome", "failed")
        .with("reason", refusal.to_string())
        .with("accused", (!culprits.is_empty()).then(|| culprits.clone()))
}
