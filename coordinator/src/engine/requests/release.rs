//! How a request that is being signed ends: with its signature, later, or without; and what is kept of what its nodes did.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_policy::governance::Installed;
use quorate_proto::{
    convert::wallet_keys::PackageKeys,
    v1::{self, Failure, FailureCode},
};

use super::{Requests, sign::Tried};
use crate::{
    clock,
    error::from_store,
    intake::Intake,
    signing::{Culprit, Job, Signed},
    state::{Event, State},
    store::{Decision, EvidenceRow, Move, Record, Release, RequestId, StoreError},
};

pub(super) fn no_verdict(reasons: Vec<v1::Reason>) -> Failure {
    Failure::new(FailureCode::Denied, "the policy no longer allows it")
        .hint("see the reasons")
        .reasons(reasons.into_iter().map(|reason| reason.message))
}

/// What a request says that is only waiting for nodes.
pub(super) fn too_few_nodes() -> Failure {
    Failure::new(FailureCode::Unavailable, "too few nodes are connected")
        .hint("it goes on as soon as enough nodes are back")
}

/// What a dry run shows: the request as it would be after submission.
pub(super) fn explained(
    intake: &Intake,
    policy: &Installed,
    decision: Decision,
    now_ms: u64,
) -> v1::RequestStatus {
    let intent = intake.signed.intent();
    let (state, reasons, needs) = match decision {
        Decision::Deny(reasons) => (State::Denied, reasons, None),
        Decision::Wait(reasons, needs) => (State::Announced, reasons, Some(needs)),
        Decision::Approve(..) => (State::Approved, Vec::new(), None),
    };
    v1::RequestStatus {
        request_id: Bytes::copy_from_slice(intake.id.as_bytes()),
        state: state.wire().into(),
        wallet: intent.wallet.clone(),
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
    /// Stores all signatures and what they make, in one step, then lets them be seen.
    pub(super) async fn release(
        self: &Arc<Self>,
        record: &Record,
        job: &Job,
        signed: Signed,
    ) -> Tried {
        let mut timings_us = signed.timings_us;
        if let Some(live) = self.live().get(&job.id) {
            timings_us.extend(live.reserve_us.map(|us| ("reserve".to_owned(), us)));
            timings_us.extend(
                live.arrived.map(|arrived| ("total".to_owned(), clock::micros_since(arrived))),
            );
        }
        let keys = PackageKeys(&job.key.package);
        let signed_tx = match job.approved.assemble(&keys, &signed.signatures) {
            Ok(signed_tx) => signed_tx,
            Err(error) => {
                let failure = Failure::new(FailureCode::Internal, error.to_string());
                let failure = failure.hint("nodes have sent their shares, so treat the payment as signed; please report this error");
                return self.give_up(record, failure).await;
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
                let record = self.put(record);
                tracing::info!(request = %record.id, signers = ?record.status.signers, "signature released");
                Tried::Ended
            }
            // No signature has left the coordinator. The same bytes are signed again with other nonces.
            Err(error) => self.not_moved(job.id, error).await,
        }
    }

    /// Waits for another try, or gives up if the request's time is over.
    pub(super) async fn later(self: &Arc<Self>, record: &Record, failure: Failure) -> Tried {
        if clock::now_ms() < record.expires_ms {
            return Tried::Again(failure);
        }
        if record.state == State::Reserved {
            return match self
                .store
                .advance(record.id, Move::plain(Event::Expire, clock::now_ms()))
                .await
            {
                Ok(record) => {
                    let record = self.put(record);
                    self.withdraw(&record, "expired");
                    Tried::Ended
                }
                Err(error) => self.not_moved(record.id, error).await,
            };
        }
        let mut failure = failure;
        failure.set_code(FailureCode::TimedOut);
        failure.message =
            format!("the request expired while it was being signed: {}", failure.message);
        failure.hint =
            "nodes may have sent their shares; treat the payment as signed until the chain can no longer confirm it"
                .into();
        self.give_up(record, failure).await
    }

    pub(super) async fn give_up(self: &Arc<Self>, record: &Record, failure: Failure) -> Tried {
        tracing::warn!(request = %record.id, code = ?failure.code(), reason = failure.message, "request failed");
        let alarm = failure.code() == FailureCode::SecurityAbort;
        match self.store.advance(record.id, Move::failed(failure, clock::now_ms())).await {
            Ok(record) => {
                self.put(record);
                let requests = Arc::clone(self);
                self.tasks.spawn(async move { requests.return_owed().await });
                Tried::Ended
            }
            // Not retried by itself: after a restart it would be tried anew only if this could never be stored.
            Err(error) if alarm && !matches!(error, StoreError::WrongState { .. }) => {
                tracing::error!(%error, "a security abort was not stored");
                Tried::Ended
            }
            Err(error) => self.not_moved(record.id, error).await,
        }
    }

    /// A step that did not happen. One that the store has got over already, since a write that was reported as failed had
    /// succeeded after all, is taken in; anything else is tried again.
    pub(super) async fn not_moved(&self, id: RequestId, error: StoreError) -> Tried {
        if matches!(error, StoreError::WrongState { .. }) {
            self.refresh(id).await;
            return Tried::Ended;
        }
        if error == StoreError::Elsewhere {
            return Tried::Elsewhere;
        }
        Tried::Again(from_store(error))
    }

    /// Stores that signers gave parts that made no valid signature.
    pub(super) async fn report_unexplained(&self, request: RequestId, sets: Vec<Vec<u16>>) {
        for nodes in sets {
            tracing::error!(request = %request, ?nodes, "alert: a signature does not verify");
            if let Err(error) =
                self.store.count_failure(nodes, Some(request), clock::now_ms()).await
            {
                tracing::error!(%error, "that a signature does not verify was not stored");
            }
        }
    }

    /// Stores that nodes refused with a security abort, signature or not.
    pub(super) async fn raise_alarm(&self, request: RequestId, nodes: &[u16]) {
        if nodes.is_empty() {
            return;
        }
        tracing::error!(request = %request, ?nodes, "alert: security abort");
        let detail = serde_json::json!({ "what": "security abort", "nodes": nodes });
        if let Err(error) = self.store.note("alert", Some(request), detail, clock::now_ms()).await {
            tracing::error!(%error, "an alert was not stored");
        }
    }

    /// Stores what is known against nodes that broke the protocol.
    pub(super) async fn accuse(&self, request: RequestId, culprits: Vec<Culprit>) {
        for culprit in culprits {
            tracing::error!(node = culprit.index, fault = culprit.fault, request = %request, "alert: a node broke the protocol");
            if !culprit.evidence.is_empty() {
                self.key_lifecycle.keep_evidence(None, Some(request), culprit.evidence).await;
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
                tracing::error!(%error, "evidence was not stored");
            }
        }
    }
}
