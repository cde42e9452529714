//! Collects the reservation proofs (`Voucher` on the wire) that a set of signers needs.
//!
//! Every holder of a request's plan reserves its quota share. Signers do so as they sign, and count
//! on each other for it. The other holders are asked first, and prove it. If one of them fails, the
//! shares are too small for the rest, so nobody is asked to sign and the request is divided again.
//!
//! A plan is *tight* if too little quota would be left after the failure of a few holders.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::bookings::Plan;
use quorate_policy::{
    limit_counter::{CountedQuantity, LimitCounter},
    quota_share::QuotaShare,
};
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    link::{FirstSeenAcknowledgement, ReservationProof},
    v1::{self, Failure, FailureCode, node_frame},
};
use tokio::sync::OnceCell;

use super::{Observations, Signing, SigningJob, tally::Tally};
use crate::{
    clock,
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// Delays before retrying a node whose clock is behind.
const CLOCK_PAUSES_MS: [u64; 5] = [50, 100, 200, 400, 800];

/// The most by which a proof's date may differ from this host's clock, in milliseconds. Signers allow
/// five minutes, and refuse a call with a proof beyond that.
const MAX_PROOF_SKEW_MS: u64 = 4 * 60_000;

/// The name of the wait for proofs among a signature's timings.
pub(super) const PROOFS_TIMING: &str = "vouchers";

/// The answers of a plan's holders. Each is asked at most once, whichever signatures need its proof.
#[derive(Debug)]
pub(crate) struct ProofAnswers(BTreeMap<u16, OnceCell<Result<v1::Receipt, CallError>>>);

impl ProofAnswers {
    pub(crate) fn of(plan: &Plan) -> Self {
        Self(plan.holders().into_iter().map(|node| (node, OnceCell::new())).collect())
    }
}

/// The statements of other nodes that one set of signers is shown.
pub(super) struct SignerEvidence {
    proofs: Vec<(u16, Bytes)>,
    /// The job's acknowledgements, and those that came with the proofs.
    pub(super) acknowledgements: Vec<Bytes>,
}

impl SignerEvidence {
    /// Records the wait for the proofs among a signature's timings, if there are any.
    pub(super) fn record_wait(&self, timings_us: &mut BTreeMap<String, u64>, wait_us: u64) {
        if !self.proofs.is_empty() {
            timings_us.entry(PROOFS_TIMING.into()).or_insert(wait_us);
        }
    }

    /// Returns the reservation proofs to send to a signer: all but its own.
    pub(super) fn proofs_for(&self, signer: u16) -> Vec<Bytes> {
        let others = self.proofs.iter().filter(|(node, _)| *node != signer);
        others.map(|(_, proof)| proof.clone()).collect()
    }
}

/// Returns the quota shares that a node must reserve.
fn parts_of(plan: &Plan, node: u16) -> Vec<v1::Part> {
    let parts = plan.divisions.iter().filter_map(|division| {
        Some(v1::Part {
            part: Bytes::copy_from_slice(&division.parts.get(&node)?.to_be_bytes()),
            meter: Some(counter_to_wire(&division.meter)),
        })
    });
    parts.collect()
}

/// Converts a limit counter to its wire type.
pub(crate) fn counter_to_wire(counter: &LimitCounter) -> v1::Meter {
    v1::Meter {
        scope: counter.scope().to_owned(),
        window_ms: counter.window().as_ms(),
        requests: counter.counted() == CountedQuantity::Requests,
    }
}

impl Signing {
    /// Returns the proofs that these signers need, or `None` if a holder gives none.
    pub(super) async fn collect_proofs(
        &self,
        job: &SigningJob,
        signers: &[u16],
    ) -> Option<SignerEvidence> {
        // A signer without a share of its own signs only if the proofs alone cover the request. And if
        // the plan is tight, a signer that fails must not strand the others' released shares:
        // before its proof they are refundable, and after it another node can sign.
        let all_prove = job.plan.is_tight
            || job.plan.follows_holder_change
            || !signers.iter().all(|signer| job.plan.reserves_everywhere(*signer));
        let provers = job.proofs.0.iter().filter(|(node, _)| all_prove || !signers.contains(node));
        let answers = provers.map(|(node, answer)| async move {
            (*node, answer.get_or_init(|| self.request_proof(job, *node, &job.plan)).await)
        });

        let mut evidence =
            SignerEvidence { proofs: Vec::new(), acknowledgements: job.acknowledgements.clone() };
        for (node, answer) in join_all(answers).await {
            let v1::Receipt { signed_receipt, voucher } = answer.as_ref().ok()?;
            evidence.proofs.push((node, voucher.clone()));
            // The signers verify it. Only its size could harm the call.
            if job.needs_acknowledgements
                && FirstSeenAcknowledgement::about(signed_receipt).is_some()
            {
                evidence.acknowledgements.push(signed_receipt.clone());
            }
        }
        Some(evidence)
    }

    /// Asks every holder of the plan to prove a share of zero. A holder that fails only after the
    /// others have reserved leaves them with less quota, until it agrees to a refund.
    ///
    /// # Errors
    /// The observations about the holders, if one of them fails.
    pub(super) async fn probe_holders(&self, job: &SigningJob) -> Result<(), Observations> {
        let mut empty = job.plan.clone();
        for share in empty.divisions.iter_mut().flat_map(|division| division.parts.values_mut()) {
            *share = QuotaShare::ZERO;
        }

        let empty = &empty;
        let probes = job.proofs.0.iter().map(|(node, answer)| async move {
            match self.request_proof(job, *node, empty).await {
                Ok(receipt) => ReservationProof::decode(&receipt.voucher),
                Err(error) => {
                    // `observe_proofs` reports it as this holder's answer.
                    answer.get_or_init(|| async { Err(error) }).await;
                    None
                }
            }
        });
        let proofs = join_all(probes).await;
        if proofs.iter().all(Option::is_some) {
            return Ok(());
        }

        // A proof states everything that its node has reserved for the request, also in earlier runs.
        let mut observations = self.observe_proofs(job);
        if proofs.iter().flatten().all(|proof| proof.parts.is_empty()) {
            observations.refused = job.plan.holders();
        }
        Err(observations)
    }

    /// Returns the observations about the holders that were asked for a proof.
    pub(super) fn observe_proofs(&self, job: &SigningJob) -> Observations {
        let mut tally = Tally::default();
        let mut disconnected = BTreeMap::new();
        for (&node, answer) in &job.proofs.0 {
            match (answer.get(), self.links.get(node)) {
                (None, _) => {}
                (Some(Ok(_)), _) => tally.record_contribution(node),
                (Some(Err(error)), Some(link)) => tally.record_failure(&link, error),
                (Some(Err(error)), None) => {
                    disconnected
                        .insert(node, Failure::new(FailureCode::TimedOut, error.to_string()));
                }
            }
        }

        let Tally { observations, refusals: mut unproven } = tally;
        unproven.append(&mut disconnected);
        Observations { unproven, ..observations }
    }

    /// Asks one node to reserve its shares of a plan, and returns its answer if that has a valid proof.
    async fn request_proof(
        &self,
        job: &SigningJob,
        node: u16,
        plan: &Plan,
    ) -> Result<v1::Receipt, CallError> {
        let link = self.links.get(node).ok_or(CallError::Gone)?;
        let is_member = job.key.package.index_of(&link.node()).is_some();
        let announce = v1::Announce {
            signed_intent: job.signed_intent.clone(),
            approvals: job.approvals.clone(),
            receipts: job.acknowledgements.clone(),
            replaced: job.replaced.clone(),
            sharing: Some(sharing_to_wire(sharing_of(&job.key.package))),
            parts: parts_of(plan, node),
            key: (!is_member).then(|| self.record_of(&job.key)),
        };

        let error = match self.announce_with_retries(&link, announce).await {
            Ok(answer) if self.is_valid_proof(job, plan, &link, &answer.voucher) => {
                return Ok(answer);
            }
            Ok(_) => CallError::WrongKind,
            Err(error) => error,
        };
        tracing::info!(request = %job.id, node, %error, "no valid reservation proof from this node");
        if error.is_refusal(FailureCode::NeedCertificate) {
            self.record_missing_certificate(node, &job.key);
        }
        Err(error)
    }

    /// Sends a reservation request, with retries for a node whose clock is slightly behind, so that
    /// a delay has not ended for it yet.
    async fn announce_with_retries(
        &self,
        link: &Link,
        announce: v1::Announce,
    ) -> Result<v1::Receipt, CallError> {
        let begun = Instant::now();
        // A node must not hold the request up by giving each of these answers late.
        let mut pauses = CLOCK_PAUSES_MS
            .into_iter()
            .take_while(|_| begun.elapsed() < self.config.answer_timeout);
        loop {
            match link.call_to_reserve(announce.clone(), self.config.answer_timeout).await {
                Ok(node_frame::Body::Receipt(acknowledgement)) => return Ok(acknowledgement),
                Ok(_) => return Err(CallError::WrongKind),
                Err(error) => match pauses.next() {
                    Some(pause_ms) if error.is_refusal(FailureCode::NotYet) => {
                        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                    }
                    _ => return Err(error),
                },
            }
        }
    }

    /// Returns whether the signers will count a proof: it is recent, signed by this node, for this
    /// request and sharing, and states the node's share of every limit that bounds the request.
    fn is_valid_proof(&self, job: &SigningJob, plan: &Plan, link: &Link, bytes: &[u8]) -> bool {
        let Some(proof) = ReservationProof::decode(bytes) else {
            return false;
        };
        let identity = self.links.roster().get(&link.node());
        let is_signed = identity.is_some_and(|member| {
            let digest = proof.digest(self.links.cluster_id());
            member.identity.verify(&digest, &proof.signature)
        });

        let divisions = &plan.divisions;
        let mut bounding = divisions
            .iter()
            .filter(|division| !job.approved.counted().contains_key(&division.meter));
        let covers = bounding.all(|division| {
            let asked = division.parts.get(&link.index()).copied();
            asked.unwrap_or(QuotaShare::ZERO) <= proof.part(&division.meter.digest())
        });

        proof.intent == *job.id.as_bytes()
            && proof.node_id == *link.node().as_bytes()
            && proof.key_id == *job.key.package.key_id().as_bytes()
            && proof.sharing == job.key.epoch_and_attempt()
            && proof.given_ms.abs_diff(clock::now_ms()) <= MAX_PROOF_SKEW_MS
            && proof.parts.len() <= divisions.len()
            && covers
            && is_signed
    }

    /// Returns a key's public package with the confirmations of the connected members.
    pub(crate) fn record_of(&self, key: &Key) -> v1::KeyRecord {
        let key_id = key.id();
        let confirmations = self.links.all().into_iter().filter_map(|link| {
            let status = link.status()?;
            let state =
                status.keys.iter().find(|state| state.key_id.as_ref() == key_id.as_bytes())?;
            let signature = state.confirmation.clone();
            if signature.is_empty() {
                return None;
            }
            Some(v1::Confirmation { node: link.index().into(), signature })
        });
        v1::KeyRecord {
            name: key.row.name.clone(),
            package: key.package.encode().into(),
            confirmations: confirmations.collect(),
        }
    }
}
