//! Submission of requests, and dry runs.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use quorate_coordinator_store::{
    failure::from_store,
    log,
    state::State,
    store::{RequestId, versions::ConflictQuery},
};
use quorate_policy::payload::PayloadKind;
use quorate_proto::v1::{self, Failure};

use super::{Requests, release};
use crate::{
    clock,
    engine::conflicts,
    error::SubmitError,
    intake::{self, Stage, budgets::QueueAccess},
};

impl Requests {
    /// Submits an intent. If it needs no approval, waits briefly for the signature.
    ///
    /// An initiator's idempotency key stands for one intent and one outcome, permanently. A denied
    /// submission stays denied, even if the cause was a full limit window, so a retry needs a new
    /// key. Only a freeze leaves the key unused.
    ///
    /// # Errors
    /// Those of [`intake::read`]; `CONFLICT` for a used idempotency key; `LIMIT` if too many
    /// requests are live; `UNAVAILABLE` if too many are being signed.
    pub(crate) async fn submit(
        self: &Arc<Self>,
        bytes: prost::bytes::Bytes,
    ) -> Result<v1::RequestStatus, SubmitError> {
        self.check_accepting()?;
        let arrived = Instant::now();
        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;

        let cluster_id = self.cluster.cluster_id.as_str();
        let mut intake =
            match intake::read(cluster_id, &policy, self.key_lifecycle.keys(), bytes.clone()) {
                Ok(intake) => intake,
                // The same bytes always get the same answer, even if the policy would now refuse
                // them.
                Err(failure) => {
                    return self.earlier_submission(&bytes).await.ok_or_else(|| failure.into());
                }
            };

        // Transfers and retries are not signed themselves.
        let is_signed = matches!(intake.kind, None | Some(PayloadKind::Attempt));
        let load = is_signed.then(|| self.load.admit(self.config.limits.signing_requests));
        let load = match load.transpose() {
            Ok(load) => load,
            // A denial may be outdated: one during a freeze is evaluated again.
            Err(busy) => {
                let earlier = self.earlier_submission(&bytes).await;
                return earlier
                    .filter(|it| it.state() != v1::RequestState::Denied)
                    .ok_or_else(|| busy.into());
            }
        };

        self.load_embedded(&mut intake).await?;
        let evaluator = self.evaluator(&policy, &intake, Stage::New, self.nodes(&intake));
        let decided = if intake.kind.is_some() {
            self.submit_payload(&policy, &intake, evaluator, now_ms).await?
        } else {
            let row = intake.row(&policy, self.live_bound(None));
            let decided = self.store.submit(row, evaluator, self.reach(&intake.key), now_ms);
            decided.await?
        };

        let (fresh, key) = (decided.changed, Arc::clone(&intake.key));
        let is_transfer = intake.kind == Some(PayloadKind::Transfer);
        let record = self.apply_decision(decided, Some((arrived, intake)));
        drop(load);

        // A request that is signed at once is logged when it ends.
        if fresh && record.state != State::Signing {
            log::info!(request = %record.id, wallet = record.status.wallet, state = %record.state, "request accepted");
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
            if !fresh {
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
        if self.draining.load(Ordering::Relaxed) {
            let failure =
                Failure::new(v1::FailureCode::Unavailable, "the coordinator is shutting down");
            return Err(failure.hint("send the same bytes again in a moment"));
        }
        clock::check_trusted()
    }

    /// Returns the status of an earlier submission of exactly these bytes, if any.
    async fn earlier_submission(&self, bytes: &[u8]) -> Option<v1::RequestStatus> {
        let signed = quorate_policy::intent::SignedIntent::decode(bytes).ok()?;
        let id = RequestId::from_bytes(signed.digest());
        let record = self.record(id).await.ok()?;
        let same = record.status.signed_intent.as_ref() == bytes;
        same.then(|| record.status.clone())
    }

    /// Waits until a request is no longer being signed, for at most `patience`.
    async fn await_signature(
        &self,
        id: RequestId,
        patience: Duration,
    ) -> Result<v1::RequestStatus, Failure> {
        let mut status = self.watch(id).await?;
        let busy = |status: &v1::RequestStatus| {
            matches!(status.state(), v1::RequestState::Reserved | v1::RequestState::Signing)
        };
        // The latest status is the answer, however the wait ended.
        drop(tokio::time::timeout(patience, status.wait_for(|status| !busy(status))).await);
        let latest = status.borrow().clone();
        Ok(latest)
    }

    /// Evaluates an intent as a dry run, without storing anything.
    ///
    /// # Errors
    /// Those of [`intake::read`].
    pub(crate) async fn explain(
        &self,
        bytes: prost::bytes::Bytes,
    ) -> Result<v1::RequestStatus, Failure> {
        let now_ms = clock::now_ms();
        let policy = self.governance.policy_at(now_ms)?;
        let mut intake = intake::read(
            self.cluster.cluster_id.as_str(),
            &policy,
            self.key_lifecycle.keys(),
            bytes,
        )?;
        self.load_embedded(&mut intake).await?;
        let queue = self.queue_access(&policy, &intake).map(QueueAccess::for_dry_run);
        let evaluator =
            self.evaluator_with_queue(&policy, &intake, Stage::New, self.nodes(&intake), queue);
        let evaluation =
            self.store.weigh(intake.id, evaluator, now_ms).await.map_err(from_store)?;
        let mut status = release::dry_run_status(&intake, &policy, evaluation.decision, now_ms);
        if status.state() == v1::RequestState::Approved && !self.signing.has_quorum(&intake.key) {
            status.failure = Some(release::too_few_nodes());
        }
        let query = ConflictQuery::DryRun(intake.id, intake.conflict_keys);
        self.warn_in_dry_run(&mut status, query).await?;
        Ok(status)
    }

    /// Adds the warning about conflicting requests to the result of a dry run.
    async fn warn_in_dry_run(
        &self,
        status: &mut v1::RequestStatus,
        query: ConflictQuery,
    ) -> Result<(), Failure> {
        if conflicts::ended_unsigned(status) {
            conflicts::annotate(
                status,
                &conflicts::find(&self.store, query).await.map_err(from_store)?,
            );
        }
        Ok(())
    }
}
