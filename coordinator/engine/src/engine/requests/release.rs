//! Ends a try to sign with a release, a retry or a failure, and records any misbehaviour of nodes.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    ids::request_id_of,
    state::{Event, State},
    store::{EvidenceRow, Move, Record, Release, RequestId, StoreError},
};
use quorate_policy::transfers::initiator::embedded_intents;
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{self, Failure, FailureCode},
};

use super::{Requests, sign::TryOutcome};
use crate::{
    clock,
    engine::deadlines::{AT_ONCE, Wake},
    signing::{Culprit, Signed, SigningJob},
};

pub(super) fn no_longer_allowed(reasons: Vec<v1::Reason>) -> Failure {
    Failure::new(FailureCode::Denied, "the policy no longer allows it")
        .hint("see the reasons")
        .reasons(reasons.into_iter().map(|reason| reason.message))
}

/// Returns the failure shown for a request that is only waiting for nodes.
pub(super) fn too_few_nodes() -> Failure {
    Failure::new(FailureCode::Unavailable, "too few nodes are connected")
        .hint("the request continues once enough nodes reconnect")
}

impl Requests {
    /// Stores all signatures and the signed transaction in one transaction, then publishes them.
    pub(super) async fn release(
        self: &Arc<Self>,
        record: &Record,
        job: &SigningJob,
        signed: Signed,
    ) -> TryOutcome {
        let mut timings_us = signed.timings_us;
        if let Some(live) = self.live().get(&job.id) {
            if let Some(reserve_us) = live.reserve_us {
                timings_us.insert("reserve".to_owned(), reserve_us);
            }
            if let Some(arrived) = live.arrived {
                timings_us.insert("total".to_owned(), clock::micros_since(arrived));
            }
        }

        let keys = PackageKeys(&job.key.package);
        let signed_tx = match job.approved.assemble(&keys, &signed.signatures) {
            Ok(signed_tx) => signed_tx,
            Err(error) => {
                let failure = Failure::new(FailureCode::Internal, error.to_string());
                let failure = failure.hint("nodes have sent their shares, so treat the payment as signed; please report this error");
                return self.fail(record, failure).await;
            }
        };

        let release = Release {
            signatures: signed.signatures.into_iter().map(Bytes::from).collect(),
            signed_tx: signed_tx.into(),
            signers: signed.signers,
            timings_us,
        };
        let step = Move { release: Some(release), ..Move::plain(Event::Release, clock::now_ms()) };

        match self.store.advance(job.id, step).await {
            Ok(record) => {
                let record = self.update(record);
                self.released.add(&record);
                // The closing has taken the attempt's transfers back, but they may now be bumped.
                if job.approved.closes_ms().is_some_and(|end_ms| end_ms <= clock::now_ms()) {
                    for transfer in embedded_intents(job.approved.intent()) {
                        self.deadlines.add(AT_ONCE, Wake::Request(request_id_of(&transfer)));
                    }
                }
                tracing::info!(request = %record.id, wallet = record.status.wallet, signers = ?record.status.signers, "signature released");
                TryOutcome::Ended
            }
            // No signature has left the coordinator. The same bytes are signed again with fresh
            // nonces.
            Err(error) => self.on_transition_error(job.id, error).await,
        }
    }

    /// Requests a retry, or ends the request if it has expired.
    pub(super) async fn retry_or_expire(
        self: &Arc<Self>,
        record: &Record,
        mut failure: Failure,
    ) -> TryOutcome {
        if clock::now_ms() < record.expires_ms {
            return TryOutcome::Retry(failure);
        }

        if record.state == State::Reserved {
            let step = Move::plain(Event::Expire, clock::now_ms());
            return match self.store.advance(record.id, step).await {
                Ok(record) => {
                    let record = self.update(record);
                    self.withdraw(&record, "expired");
                    TryOutcome::Ended
                }
                Err(error) => self.on_transition_error(record.id, error).await,
            };
        }

        failure.set_code(FailureCode::TimedOut);
        failure.message =
            format!("the request expired while it was being signed: {}", failure.message);
        failure.hint =
            "nodes may have sent their shares; treat the payment as signed until the chain can no longer confirm it"
                .into();
        self.fail(record, failure).await
    }

    /// Ends a request with a failure, and starts the refund of its quota.
    pub(super) async fn fail(self: &Arc<Self>, record: &Record, failure: Failure) -> TryOutcome {
        tracing::warn!(request = %record.id, code = ?failure.code(), reason = failure.message, "request failed");
        let is_security_abort = failure.code() == FailureCode::SecurityAbort;
        match self.store.advance(record.id, Move::failed(failure, clock::now_ms())).await {
            Ok(record) => {
                self.update(record);
                let requests = Arc::clone(self);
                self.tasks.spawn(async move { requests.refund_outstanding().await });
                TryOutcome::Ended
            }
            // Never retried automatically. A restart retries the request only if this failure was
            // never stored.
            Err(error) if is_security_abort && !matches!(error, StoreError::WrongState { .. }) => {
                tracing::error!(%error, "failed to store a security abort");
                TryOutcome::Ended
            }
            Err(error) => self.on_transition_error(record.id, error).await,
        }
    }

    /// Handles a failed transition. If the stored state has already moved on, for example because a
    /// write reported as failed did succeed, it is reloaded. Anything else is retried.
    pub(super) async fn on_transition_error(&self, id: RequestId, error: StoreError) -> TryOutcome {
        match error {
            StoreError::WrongState { .. } => {
                self.refresh(id).await;
                TryOutcome::Ended
            }
            StoreError::Elsewhere => TryOutcome::OwnedByPeer,
            error => TryOutcome::Retry(from_store(error)),
        }
    }

    /// Records the signer sets whose shares combined to an invalid signature.
    pub(super) async fn report_unexplained(&self, request: RequestId, sets: Vec<Vec<u16>>) {
        for nodes in sets {
            tracing::error!(request = %request, ?nodes, "alert: a signature does not verify");
            if let Err(error) =
                self.store.count_failure(nodes, Some(request), clock::now_ms()).await
            {
                tracing::error!(%error, "failed to record an invalid signature");
            }
        }
    }

    /// Records that nodes answered with a security abort, whether or not signing succeeded.
    pub(super) async fn raise_alarm(&self, request: RequestId, nodes: &[u16]) {
        if nodes.is_empty() {
            return;
        }
        tracing::error!(request = %request, ?nodes, "alert: security abort");
        let detail = serde_json::json!({ "what": "security abort", "nodes": nodes });
        if let Err(error) = self.store.note("alert", Some(request), detail, clock::now_ms()).await {
            tracing::error!(%error, "failed to store an alert");
        }
    }

    /// Records the faults and evidence of nodes that broke the protocol.
    pub(super) async fn record_culprits(&self, request: RequestId, culprits: Vec<Culprit>) {
        for culprit in culprits {
            tracing::error!(node = culprit.index, fault = culprit.fault, request = %request, "alert: a node broke the protocol");
            if !culprit.evidence.is_empty() {
                self.key_lifecycle.record_evidence(None, Some(request), culprit.evidence).await;
                continue;
            }
            let row = EvidenceRow {
                node: culprit.index,
                at_ms: clock::now_ms(),
                request: Some(request),
                evidence: culprit.evidence,
                fault: culprit.fault,
            };
            if let Err(error) = self.store.add_evidence(row).await {
                tracing::error!(%error, "failed to store evidence");
            }
        }
    }
}
