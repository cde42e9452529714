//! Quota reservations for other signers: proofs, refunds and archiving. Also the commitments not to
//! sign, on which refunds and closings rest.
//!
//! Every quota holder reserves its *quota share* of a payment. One that does not sign gives the
//! signers a signed *reservation proof* of that. A
//! refund is safe only if the request can never be signed, which nodes promise in *non-signing
//! commitments*. A *closing commitment* promises to sign no further attempt of a transfer.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_audit::Kind;
use quorate_node_state::authorize::{AuditContext, ClosingEvidence, SigningEvidence};
use quorate_node_state::effects::Capacity;
use quorate_node_state::id::RequestDigest;
use quorate_node_state::keyring::known_key::position_of;
use quorate_node_state::limits::ledger::check::LimitRole;
use quorate_node_state::limits::ledger::row::{LedgerRow, ProofScope};
use quorate_node_state::limits::proofs::{MAX_PROOFS, Refund};
use quorate_node_state::limits::read_quota_shares;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::intents::SeenIntent;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::SignedIntent;
use quorate_policy::payload::{MAX_ROUNDS, RoundEnd};
use quorate_policy::statement::SignedStatement;
use quorate_proto::link::{NonSigningCommitment, ReservationProof};
use quorate_proto::non_signing::NonSigningSubject;
use quorate_proto::v1::{self, Announce, Kept, QuotaQuery, Receipt as AcknowledgementFrame};
use quorate_proto::v1::{Close, Closing, RoundEvidence};

use crate::config::Limits;
use crate::engine::announcements::Announcements;
use crate::engine::audit::AuditLog;
use crate::engine::identity::NodeIdentity;
use crate::engine::shared::SharedState;
use crate::store::{Pending, StoreError};

/// Maximum number of limit counters in one query.
const MAX_COUNTERS: usize = 1_024;

/// Number of requests archived in one transaction.
const ARCHIVE_BATCH_SIZE: usize = 128;

/// Maximum number of such transactions per tick. A node that was suspended, or an older store, has
/// a large backlog.
const MAX_ARCHIVE_BATCHES: usize = 8;

/// A reservation whose rows are queued at the store, with the proof that waits for them.
pub(crate) struct QueuedReservation {
    seen: SeenIntent,
    proof: ReservationProof,
    pending: Pending,
    approved: Box<Approved>,
    audit_context: AuditContext,
}

/// Handles the calls about spending limits, and archives finished requests.
pub(crate) struct Reservations {
    /// Held while finished requests are archived.
    archiving: tokio::sync::Mutex<()>,
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    audit: Arc<AuditLog>,
    announcements: Arc<Announcements>,
    state: Arc<SharedState>,
}

impl Reservations {
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        audit: &Arc<AuditLog>,
        announcements: &Arc<Announcements>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            archiving: tokio::sync::Mutex::new(()),
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            audit: Arc::clone(audit),
            announcements: Arc::clone(announcements),
            state: Arc::clone(state),
        })
    }

    /// Reserves quota that the signers can rely on. The request is evaluated as for signing. Its rows
    /// are only queued, so that the calls of a batch share one commit.
    pub(crate) fn reserve(&self, call: &Announce) -> Result<QueuedReservation, NodeRefusal> {
        let signed = SignedIntent::decode(&call.signed_intent).map_err(NodeRefusal::malformed)?;
        let quota_shares = read_quota_shares(&call.parts)?;

        let mut state = self.state.lock();
        let now = state.now()?;
        let public = state.public_key_of(now, &signed, call.sharing.as_ref(), call.key.as_ref())?;
        let evidence = SigningEvidence {
            approvals: &call.approvals,
            acknowledgements: &call.receipts,
            epoch: public.epoch().0,
            sharing: call.sharing.as_ref(),
            replaced: &call.replaced,
            turn: 0,
        };
        let role = LimitRole::ProofIssuer(&quota_shares);
        let authorization = state.authorize_as(role, &signed, &evidence, &public)?;
        self.state.check_space()?;

        let position = position_of(&public);
        let members = state.possible_signers(now, &public);
        let proof_scope = ProofScope { key: public.key_id(), position, members };
        let audit_context = authorization.audit_context();
        let (approved, effects) = state.reserve(authorization, &[], Some(proof_scope), Vec::new());
        let pending = self.state.queue(&state, effects);

        let seen = state.requests.intents().get(&RequestDigest::of_approved(&approved)).cloned();
        let seen = seen.ok_or_else(|| NodeRefusal::internal("an intent was not recorded"))?;
        // Build the proof now: later reservations for the request may not be durable when this one is.
        let proof = state.limits.sign_proof(&*self.local, now, &approved, position);
        Ok(QueuedReservation { seen, proof, pending, approved, audit_context })
    }

    /// Returns the proof of a reservation, and the request's acknowledgement, once they are durable.
    pub(crate) async fn prove(
        &self,
        reservation: QueuedReservation,
    ) -> Result<AcknowledgementFrame, NodeRefusal> {
        let QueuedReservation { seen, proof, pending, approved, audit_context } = reservation;
        self.state.store().flush();
        pending.durable().await?;

        self.audit.note_reservation_proof(&approved, audit_context);
        Ok(AcknowledgementFrame {
            signed_receipt: self.announcements.acknowledgement(approved.signed_intent(), &seen),
            voucher: proof.encode().into(),
        })
    }

    /// Signs a non-signing commitment: this node has released no share for a request, a transfer or
    /// a round, and never will.
    pub(crate) async fn commit_not_to_sign(
        &self,
        subject: &NonSigningSubject,
        sharing: Option<&v1::Sharing>,
    ) -> Result<v1::NonSigningAnswer, NodeRefusal> {
        let sharing = sharing.ok_or_else(|| NodeRefusal::malformed("the call names no sharing"))?;
        // The commitment is signed only once it is durable (specification, 9.4, rule 8).
        if let Some((row, pending)) = self.queue_non_signing(subject, sharing)? {
            match pending.durable().await {
                // On a conflict, a concurrent call has already written the row.
                Ok(_) | Err(StoreError::Conflict { .. }) => self.state.lock().limits.record(&row),
                Err(error) => return Err(error.into()),
            }
            self.audit.note_non_signing(subject);
            self.state.lock().check_non_signing_key(subject)?;
        }

        let local = &self.local;
        let mut commitment = NonSigningCommitment {
            intent: subject.id(),
            node_id: *local.node.as_bytes(),
            key_id: subject.signed.intent().key_id,
            sharing: (sharing.epoch, sharing.attempt),
            signature: [0; 64],
        };
        let digest = commitment.digest(local.cluster.cluster_id.as_str());
        commitment.signature = local.identity.sign(&digest);
        Ok(v1::NonSigningAnswer { waiver: commitment.encode().into() })
    }

    /// Signs a closing commitment, once this node durably refuses the transfer.
    pub(crate) async fn close(&self, call: &Close) -> Result<Closing, NodeRefusal> {
        let transfer =
            SignedIntent::decode(&call.signed_transfer).map_err(NodeRefusal::malformed)?;
        let approvals = call.approvals.iter().map(|bytes| SignedStatement::decode(bytes));
        let evidence = ClosingEvidence {
            ends: read_round_ends(&call.rounds)?,
            approvals: approvals.collect::<Result<_, _>>().map_err(NodeRefusal::malformed)?,
            key: call.key.as_ref(),
        };

        let (is_new, pending) = {
            let mut state = self.state.lock();
            let now = state.now()?;
            let capacity = Capacity {
                live_intents: self.limits.live_intents,
                check_space: &|| self.state.check_space(),
            };
            let is_new = state.requests.closed(&transfer)?.is_none();
            let effects = state.begin_closing(&transfer, &evidence, now, &capacity)?;
            (is_new, self.state.commit(&state, effects))
        };
        if is_new {
            self.audit.note_request(Kind::REQUEST, "closed", RequestDigest::of(&transfer));
        }

        pending.durable().await?;
        let mut state = self.state.lock();
        let now = state.now()?;
        Ok(Closing { commitment: state.closing_commitment(&*self.local, &transfer, now)?.into() })
    }

    /// Refunds the reservation of a request that no possible signer has signed or will sign.
    pub(crate) async fn refund(&self, call: &v1::Refund) -> Result<Kept, NodeRefusal> {
        if call.waivers.len() > MAX_PROOFS {
            return Err(NodeRefusal::malformed("too many waivers"));
        }
        let intent = RequestDigest::read(&call.intent_digest)?;

        let pending = {
            let mut state = self.state.lock();
            let now = state.now()?;
            match state.limits.refund(intent, &call.waivers, now)? {
                Refund::Unchanged(kept) => return Ok(kept),
                Refund::Granted(effects) => self.state.commit(&state, effects),
            }
        };

        pending.durable().await?;
        tracing::info!(request = %intent, "quota reservation refunded");
        self.audit.note_request(Kind::BOOKING, "given-back", intent);
        Ok(Kept::default())
    }

    /// Stops signing a request and queues the row that says so; `None` if that is durable already.
    fn queue_non_signing(
        &self,
        subject: &NonSigningSubject,
        sharing: &v1::Sharing,
    ) -> Result<Option<(LedgerRow, Pending)>, NodeRefusal> {
        let mut state = self.state.lock();
        let now = state.now()?;
        let capacity = Capacity {
            live_intents: self.limits.live_intents,
            check_space: &|| self.state.check_space(),
        };
        let begun = state.begin_non_signing(subject, sharing, now, &capacity)?;
        Ok(begun.map(|(row, effects)| (row, self.state.commit(&state, effects))))
    }

    /// Reports how much is reserved on some limit counters.
    pub(crate) fn usage(&self, call: &QuotaQuery) -> Result<v1::Reservations, NodeRefusal> {
        if call.meters.len() > MAX_COUNTERS {
            return Err(NodeRefusal::malformed("too many meters"));
        }
        let mut state = self.state.lock();
        let now = state.now()?;
        state.limits.usage(call, now)
    }

    /// Moves finished requests from the ledger to the archive.
    pub(crate) async fn archive_finished_requests(&self) -> Result<(), NodeRefusal> {
        // One at a time: each run reads the totals that the previous one wrote.
        let Ok(_guard) = self.archiving.try_lock() else {
            return Ok(());
        };
        for _ in 0..MAX_ARCHIVE_BATCHES {
            if !self.archive_batch().await? {
                break;
            }
        }
        Ok(())
    }

    /// Archives one batch. Returns false if there is nothing left to do.
    async fn archive_batch(&self) -> Result<bool, NodeRefusal> {
        let (finished, archive, now) = {
            let state = self.state.lock();
            let archive = state.limits.ledger().archive();
            // Retry a failed write first.
            let finished = if archive.unwritten().is_empty() {
                state.limits.ledger().finished(ARCHIVE_BATCH_SIZE)
            } else {
                Vec::new()
            };
            (finished, archive.clone(), state.last_witnessed_time())
        };
        if finished.is_empty() && archive.unwritten().is_empty() {
            return Ok(false);
        }

        // Read without the lock: nothing else changes these records.
        let changed = archive.with(&finished, now)?;
        let pending = {
            let mut state = self.state.lock();
            let changes = state.limits.archive(finished.len(), changed);
            self.state.commit(&state, changes)
        };

        pending.durable().await?;
        self.state.lock().limits.mark_archived();
        Ok(true)
    }
}

fn read_round_ends(rounds: &[RoundEvidence]) -> Result<BTreeMap<u8, RoundEnd>, NodeRefusal> {
    if rounds.len() > usize::from(MAX_ROUNDS) {
        return Err(NodeRefusal::malformed("too many rounds"));
    }
    let read = |evidence: &RoundEvidence| {
        let round = u8::try_from(evidence.round).map_err(NodeRefusal::malformed)?;
        Ok((round, RoundEnd::decode(&evidence.end).map_err(NodeRefusal::malformed)?))
    };
    rounds.iter().map(read).collect()
}
