//! Submission of requests, and dry runs.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    state::State,
    store::{Decision, RequestId, versions::ConflictQuery},
};
use quorate_policy::{
    governance::Installed,
    intent::{Intent, SignedIntent},
    payload::PayloadKind,
    wallet_selector::wallet_id,
};
use quorate_proto::v1::{self, Failure};

use super::{Requests, release::too_few_nodes, transfers::check_recipient};
use crate::{
    clock,
    engine::conflicts,
    error::SubmitError,
    intake::{self, Intake, IntentForm, Stage, budgets::QueueAccess},
};

/// Builds the result of a dry run: the status that the request would have after submission.
fn dry_run_status(
    intake: &Intake,
    policy: &Installed,
    decision: Decision,
    now_ms: u64,
) -> v1::RequestStatus {
    let intent = intake.signed.intent();
    let (state, reasons, needs) = match decision {
        Decision::Deny(reasons) => (State::Denied, reasons, None),
        // A transfer that needs only its relayer.
        Decision::Wait(reasons, _) if reasons.is_empty() => (State::Approved, reasons, None),
        Decision::Wait(reasons, needs) => (State::Announced, reasons, Some(needs)),
        Decision::Approve(..) => (State::Approved, Vec::new(), None),
    };

    v1::RequestStatus {
        request_id: Bytes::copy_from_slice(intake.id.as_bytes()),
        state: state.wire().into(),
        wallet: wallet_id(&intent.wallet).to_owned(),
        idempotency_key: intent.idempotency_key.clone(),
        signed_intent: intake.bytes.clone(),
        reasons,
        needs,
        created_ms: now_ms,
        updated_ms: now_ms,
        intent_lines: intake.lines.clone(),
        policy_hash: Bytes::copy_from_slice(policy.hash().as_bytes()),
        ..Default::default()
    }
}

impl Requests {
    /// Submits an intent. If it needs no approval, waits briefly for the signature.
    ///
    /// An initiator's idempotency key stands for one intent and one outcome, permanently. A denied
    /// submission stays denied, even if the cause was a full limit window, so a retry needs a new
    /// key. Only a freeze leaves the key unused.
    ///
    /// # Errors
    /// Those of [`Self::read_intake`]; `CONFLICT` for a used idempotency key; `LIMIT` if too many
    /// requests are live; `UNAVAILABLE` if too many are being signed.
    pub(crate) async fn submit(
        self: &Arc<Self>,
        bytes: Bytes,
    ) -> Result<v1::RequestStatus, SubmitError> {
        self.check_accepting()?;
        let arrived = Instant::now();
        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;

        let mut intake = match self.read_intake(&policy, bytes.clone()) {
            Ok(intake) => intake,
            // The same bytes always get the same answer, even if the policy would now refuse them.
            Err(failure) => {
                return self.earlier_submission(&bytes).await.ok_or_else(|| failure.into());
            }
        };

        // Transfers and retries are not signed themselves.
        let mut signing_slot = None;
        if matches!(intake.kind, None | Some(PayloadKind::Attempt)) {
            match self.load.admit(self.config.limits.signing_requests) {
                Ok(guard) => signing_slot = Some(guard),
                Err(busy) => {
                    return match self.earlier_submission(&bytes).await {
                        // A denial may be outdated: one during a freeze is evaluated again.
                        Some(earlier) if earlier.state() != v1::RequestState::Denied => Ok(earlier),
                        _ => Err(busy.into()),
                    };
                }
            }
        }

        self.load_embedded(&mut intake).await?;
        let evaluator = self.evaluator(&policy, &intake, Stage::New, self.nodes(&intake));
        let decided = if intake.kind.is_some() {
            self.submit_payload(&policy, &intake, evaluator, now_ms).await?
        } else {
            let row = intake.row(&policy, self.live_bound(None));
            self.store.submit(row, evaluator, self.reach(&intake.key), now_ms).await?
        };

        let is_new = decided.changed;
        let key = Arc::clone(&intake.key);
        let is_transfer = intake.kind == Some(PayloadKind::Transfer);
        let mut record = self.apply_decision(decided, Some((arrived, intake)));
        drop(signing_slot);

        // The first answer must not promise that a payment goes on which is about to be held.
        if is_new && record.state == State::Announced && self.is_held_or_due(&record).await {
            Box::pin(self.reevaluate(record.id)).await;
            record = self.record(record.id).await?;
        }

        // A request that is signed at once is logged when it ends.
        if is_new && record.state != State::Signing {
            tracing::info!(request = %record.id, wallet = record.status.wallet, state = %record.state, "request accepted");
            if record.state == State::Announced {
                self.signing.prefetch_commitments(&key);
                if is_transfer {
                    Box::pin(self.announce_new_transfer(record.id)).await;
                } else {
                    self.announce(&record);
                }
            }
        }

        if is_transfer && record.state == State::Announced {
            if !is_new {
                // The store's answer to its first submission may have been lost.
                self.load_request(record.id).await?;
            }
            return Ok(self.status_after_closing(&*self.record(record.id).await?).await?);
        }
        if matches!(record.state, State::Reserved | State::Signing) {
            return Ok(self.await_signature(record.id, self.config.limits.submit_wait).await?);
        }
        Ok(record.status.clone())
    }

    /// Checks that new requests are accepted.
    ///
    /// # Errors
    /// `UNAVAILABLE` at shutdown, and while the clock is not trusted.
    pub(in crate::engine) fn check_accepting(&self) -> Result<(), Failure> {
        if self.is_draining() {
            let failure =
                Failure::new(v1::FailureCode::Unavailable, "the coordinator is shutting down");
            return Err(failure.hint("send the same bytes again in a moment"));
        }
        clock::check_trusted()
    }

    /// Returns the status of an earlier submission of exactly these bytes, if any.
    async fn earlier_submission(&self, bytes: &[u8]) -> Option<v1::RequestStatus> {
        let signed = SignedIntent::decode(bytes).ok()?;
        let record = self.record(RequestId::from_bytes(signed.digest())).await.ok()?;
        if record.status.signed_intent.as_ref() != bytes {
            return None;
        }
        Some(record.status.clone())
    }

    /// Waits until a request is no longer being signed, for at most `timeout`.
    async fn await_signature(
        &self,
        id: RequestId,
        timeout: Duration,
    ) -> Result<v1::RequestStatus, Failure> {
        let mut status = self.watch(id).await?;
        let busy = |status: &v1::RequestStatus| {
            matches!(status.state(), v1::RequestState::Reserved | v1::RequestState::Signing)
        };
        // The latest status is the answer, however the wait ended.
        drop(tokio::time::timeout(timeout, status.wait_for(|status| !busy(status))).await);
        let latest = status.borrow().clone();
        Ok(latest)
    }

    /// Evaluates an intent as a dry run, without storing anything.
    pub(crate) async fn explain(&self, bytes: Bytes) -> Result<v1::RequestStatus, Failure> {
        self.dry_run(bytes, IntentForm::Signed).await
    }

    /// Like [`Self::explain`], for a transfer that its initiator has yet to authorise.
    pub(crate) async fn explain_draft(&self, draft: &Intent) -> Result<v1::RequestStatus, Failure> {
        const NO_SIGNATURE: [u8; 64] = [0; 64];
        let mut bytes = draft.encode();
        bytes.extend(NO_SIGNATURE);
        self.dry_run(bytes.into(), IntentForm::Draft).await
    }

    async fn dry_run(&self, bytes: Bytes, form: IntentForm) -> Result<v1::RequestStatus, Failure> {
        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;
        let cluster_id = self.cluster.cluster_id.as_str();
        let mut intake = intake::read(cluster_id, &policy, self.key_lifecycle.keys(), bytes, form)?;
        check_recipient(&policy, &intake)?;
        self.load_embedded(&mut intake).await?;

        let queue = self.queue_access(&policy, &intake).map(QueueAccess::for_dry_run);
        let evaluator =
            self.evaluator_with_queue(&policy, &intake, Stage::New, self.nodes(&intake), queue);
        let evaluation =
            self.store.weigh(intake.id, evaluator, now_ms).await.map_err(from_store)?;

        let mut status = dry_run_status(&intake, &policy, evaluation.decision, now_ms);
        if status.state() == v1::RequestState::Approved && !self.signing.has_quorum(&intake.key) {
            status.failure = Some(too_few_nodes());
        }
        if conflicts::ended_unsigned(&status) {
            let query = ConflictQuery::DryRun(intake.id, intake.conflict_keys);
            let found = conflicts::find(&self.store, query).await.map_err(from_store)?;
            conflicts::annotate(&mut status, &found);
        }
        Ok(status)
    }
}
