//! Evaluates governance records, stores the decisions and applies them. Every change of the node's
//! [`RecordSet`] passes through here.
//!
//! A *governance record* is a signed policy version, restriction, address book change or action
//! such as a freeze. It arrives *at first hand* from a coordinator or the host, or by replication.
//! A *stop* is a record that only forbids, such as a freeze or a suspension. A decision applies
//! once it is durable, except that an *urgent* one applies at once, because a full disk must not
//! defeat a freeze.

mod catch_up;
pub(crate) mod replication;
mod retirement;
mod voting;

use std::sync::Arc;

use quorate_core::id::KeyId;
use quorate_node_state::governance::decision::{Decision, RecordSource};
use quorate_node_state::governance::freezes::{evaluate_action, stop_refused};
use quorate_node_state::governance::policies::with_document;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::governance::SignedDocument;
use quorate_policy::records::book::catch_up::is_reversible_stop;
use quorate_policy::records::{GovernanceRecord, Moment, Origin, RecordId, RecordSet};
use quorate_policy::statement::{SignedStatement, StatementKind};
use quorate_policy::transaction::WalletKeys as _;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::v1::{FailureCode, FreezeState, GovernanceAction, InstallPolicy, PolicyState};

use crate::engine::audit::AuditLog;
use crate::engine::idempotency::IdempotencySync;
use crate::engine::identity::NodeIdentity;
use crate::engine::shared::SharedState;
use crate::engine::status::StatusReporter;
use crate::store::{Change, Pending};

/// Maximum number of signatures on one document.
const MAX_SIGNATURES: usize = 64;

/// Maximum number of statements in one governance action.
const MAX_STATEMENTS: usize = 64;

/// A decision whose rows are queued at the store.
struct QueuedDecision {
    /// The records against which it was evaluated.
    before: Arc<RecordSet>,
    now: Moment,
    decision: Decision,
    rows: Vec<Change>,
    /// Set if it already applies in memory.
    is_urgent: bool,
    pending: Pending,
}

/// Accepts policies and governance actions, and makes each decision durable.
pub(crate) struct GovernanceService {
    /// Held while a policy or governance action is evaluated and stored.
    deciding: tokio::sync::Mutex<()>,
    local: Arc<NodeIdentity>,
    audit: Arc<AuditLog>,
    status: Arc<StatusReporter>,
    idempotency: Arc<IdempotencySync>,
    state: Arc<SharedState>,
}

impl GovernanceService {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        audit: &Arc<AuditLog>,
        status: &Arc<StatusReporter>,
        idempotency: &Arc<IdempotencySync>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            deciding: tokio::sync::Mutex::new(()),
            local: Arc::clone(local),
            audit: Arc::clone(audit),
            status: Arc::clone(status),
            idempotency: Arc::clone(idempotency),
            state: Arc::clone(state),
        })
    }

    pub(crate) async fn install_policy(
        &self,
        call: InstallPolicy,
        origin: Origin,
    ) -> Result<PolicyState, NodeRefusal> {
        if call.signatures.len() > MAX_SIGNATURES {
            return Err(NodeRefusal::malformed("too many signatures"));
        }
        let signatures = call
            .signatures
            .iter()
            .map(|bytes| SignedStatement::decode(bytes).map_err(NodeRefusal::malformed));
        let signatures = signatures.collect::<Result<_, _>>()?;
        let signed = SignedDocument { document: call.document.into(), signatures };
        let cluster = self.local.cluster.clone();
        let record = GovernanceRecord::Policy(signed.clone());

        let shared = Arc::clone(&self.state);
        let keys = move |key_id: &[u8; 32], path: &[u32]| {
            let key_id = KeyId::from_bytes(*key_id);
            let package = shared.lock().keyring.get(&key_id)?.lineage.active().clone();
            PackageKeys(&package).public_key_at(path)
        };
        let evaluate = move |book: &RecordSet, now| {
            let after = with_document(book, &cluster, &keys, &signed, origin, now)?;
            let id = RecordId::of_text(&signed.document);
            Ok((Decision::of(book, after, id), ()))
        };
        let decided = self.decide(RecordSource::FirstHand(origin), evaluate).await;
        self.confirm_stop(&record, decided)?;
        let mut state = self.state.lock();
        let now = state.now()?;
        Ok(state.governance.policy_state(now))
    }

    pub(crate) async fn submit_action(
        &self,
        call: GovernanceAction,
        origin: Origin,
    ) -> Result<FreezeState, NodeRefusal> {
        if call.statements.is_empty() || call.statements.len() > MAX_STATEMENTS {
            return Err(NodeRefusal::malformed("an order has 1 to 64 statements"));
        }
        let statements = call
            .statements
            .iter()
            .map(|bytes| SignedStatement::decode(bytes).map_err(NodeRefusal::malformed));
        let statements: Vec<_> = statements.collect::<Result<_, _>>()?;
        let record = GovernanceRecord::action(statements).ok_or_else(|| {
            NodeRefusal::malformed(
                "an order is one freeze, one suspension, or the unfreezes of a quorum",
            )
        })?;

        let action = record.clone();
        let evaluate =
            move |book: &RecordSet, now| Ok((evaluate_action(book, &action, origin, now)?, ()));
        let decided = self.decide(RecordSource::FirstHand(origin), evaluate).await;
        self.confirm_stop(&record, decided)?;

        let mut state = self.state.lock();
        let now = state.now()?;
        Ok(state.governance.freeze_state(now))
    }

    /// Turns the result of submitting a record into its answer: a stop succeeds only if it is in
    /// force. An ended stop stays stored, like one that is replicated.
    pub(crate) fn confirm_stop(
        &self,
        record: &GovernanceRecord,
        decided: Result<(), NodeRefusal>,
    ) -> Result<(), NodeRefusal> {
        let (book, now) = {
            let mut state = self.state.lock();
            (state.governance.shared(), Moment::from(state.now()?))
        };
        match book.check_stop(record, &now) {
            Err(error) if error.has_ended() || decided.is_ok() => Err(stop_refused(error)),
            _ => decided,
        }
    }

    /// Evaluates records and makes the decision durable. Returns what `evaluate` returned beside
    /// it.
    ///
    /// Parsing and comparing large documents takes long, so `evaluate` runs on a blocking thread
    /// and without the lock of the state: heartbeats and signing go on.
    async fn decide<T: Send + 'static>(
        &self,
        source: RecordSource,
        evaluate: impl Fn(&RecordSet, Moment) -> Result<(Decision, T), NodeRefusal>
        + Send
        + Sync
        + 'static,
    ) -> Result<T, NodeRefusal> {
        let _guard = self.deciding.lock().await;
        let evaluate = Arc::new(evaluate);
        let (queued, output) = loop {
            let (before, now) = {
                let mut state = self.state.lock();
                let now = Moment::from(state.now()?);
                (state.governance.shared(), now)
            };
            let evaluate = Arc::clone(&evaluate);
            let book = Arc::clone(&before);
            let evaluated = tokio::task::spawn_blocking(move || evaluate(&book, now)).await;
            let (decision, output) = evaluated.map_err(|_| stopping())??;
            let rows = decision.rows(&before);
            let is_urgent = decision.is_urgent(&before);

            let mut state = self.state.lock();
            let later = Moment::from(state.now()?);
            // A version or an addition that came into force meanwhile is applied, and no veto may
            // undo that, so the records are evaluated again.
            if before.pending(&now).is_some() && before.pending(&later).is_none()
                || decision.vetoes_applied_addition(&before, &now, &later)
            {
                continue;
            }
            // While catching up, a node takes only stops at first hand (specification, 9.5).
            if source != RecordSource::Replicated && !decision.records().all(is_reversible_stop) {
                state.governance.check_caught_up()?;
            }

            let all = state.governance.with_unwritten(&rows);
            if all.is_empty() {
                return Ok(output);
            }
            let pending = self.state.commit(&state, all);
            // An urgent decision must hold even if its write fails.
            if is_urgent {
                state.apply_decision(&decision);
            }
            break (QueuedDecision { before, now, decision, rows, is_urgent, pending }, output);
        };

        self.finish_decision(queued, source).await?;
        Ok(output)
    }

    /// Waits until a decision is durable, then logs and applies it. The caller holds the `deciding`
    /// lock.
    async fn finish_decision(
        &self,
        queued: QueuedDecision,
        source: RecordSource,
    ) -> Result<(), NodeRefusal> {
        let QueuedDecision { before, now, decision, rows, is_urgent, pending } = queued;

        let stored = pending.durable().await;
        if is_urgent || stored.is_ok() {
            for record in decision.records().filter(|record| !before.follows(&record.id())) {
                tracing::warn!(kind = ?record.kind(), record = %record.id(), ?source, "governance record accepted");
                self.audit.note_decision(record, source);
            }
            for addition in decision.vetoed_additions(&before) {
                self.audit.note_vetoed_addition(&addition);
            }
            if let Some(record) = decision.displaced_tightening(&before, &now) {
                tracing::error!(%record, "alert: another policy version has taken effect in place of a tightening; tighten the new version");
            }
        }

        {
            let mut state = self.state.lock();
            if let Err(error) = stored {
                if is_urgent {
                    state.governance.keep_unwritten(rows);
                }
                return Err(error.into());
            }
            state.governance.mark_written();
            state.apply_decision(&decision);
        }

        if decision.records().any(|record| record.kind() == StatementKind::Retire) {
            self.apply_retirements().await?;
        }
        self.announce_change();
        Ok(())
    }

    /// Closes each replaced list of quota holders whose members have all moved on. Returns whether it
    /// closed any.
    pub(crate) async fn close_holder_lists(&self) -> Result<bool, NodeRefusal> {
        let pending = {
            let mut state = self.state.lock();
            let now = state.now()?;
            let closings = state.close_holder_lists(now);
            if closings.is_empty() {
                return Ok(false);
            }
            self.state.commit(&state, closings)
        };
        pending.durable().await?;

        tracing::info!("closed a replaced list of quota holders");
        self.announce_change();
        Ok(true)
    }

    /// Retries writing urgent records whose earlier write failed.
    pub(crate) async fn retry_writes(&self) -> Result<(), NodeRefusal> {
        if !self.state.lock().governance.has_unwritten() {
            return Ok(());
        }
        let _guard = self.deciding.lock().await;
        let pending = {
            let state = self.state.lock();
            self.state.commit(&state, state.governance.with_unwritten(&[]))
        };
        pending.durable().await?;
        self.state.lock().governance.mark_written();
        Ok(())
    }

    /// Reacts to a governance change: notifies the coordinators at once and, if this node became a
    /// quota holder, requests earlier idempotency keys while their holders are still available.
    fn announce_change(&self) {
        self.status.broadcast();
        self.idempotency.sync_in_background();
    }
}

fn stopping() -> NodeRefusal {
    let message = "the node is stopping and has not evaluated the record";
    NodeRefusal::new(FailureCode::NotYet, message, "submit it again when the node is back")
}
