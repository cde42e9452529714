//! Collects reservation proofs (`Voucher` on the wire) before signing, if a request exceeds its
//! signers' remaining quota. Nodes with more quota reserve shares of it and sign a proof.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prost::bytes::Bytes;
use quorate_coordinator_store::{log, store::bookings::Plan};
use quorate_policy::quota_share::QuotaShare;
use quorate_proto::{
    convert::reshare::{sharing_of, sharing_to_wire},
    link::ReservationProof,
    v1::{self, FailureCode, coordinator_frame, node_frame},
};

use super::{SILENT_MS, Signing, SigningJob, reserves_nothing};
use crate::{
    clock,
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// Delays before retrying a node whose clock is behind.
const CLOCK_PAUSES_MS: [u64; 5] = [50, 100, 200, 400, 800];

fn is_early(error: &CallError) -> bool {
    matches!(error, CallError::Refused(failure, _) if failure.code() == FailureCode::NotYet)
}

/// The nodes that gave no reservation proof.
#[derive(Debug, Default)]
pub(crate) struct MissingProofs {
    /// Nodes that refused and reserved nothing.
    pub(crate) refused: BTreeSet<u16>,
    /// The refusing nodes that have no remaining quota.
    pub(crate) full: BTreeSet<u16>,
    /// Nodes that failed for other reasons. An immediate retry for this request is pointless.
    pub(crate) others: BTreeSet<u16>,
    /// The reason of each failure.
    pub(crate) reasons: Vec<String>,
}

/// Returns the quota shares that each node must reserve.
fn by_node(plan: &Plan) -> BTreeMap<u16, Vec<v1::Part>> {
    let mut all: BTreeMap<u16, Vec<v1::Part>> = BTreeMap::new();
    for division in &plan.divisions {
        for (node, part) in &division.parts {
            all.entry(*node).or_default().push(v1::Part {
                meter: Some(counter_to_wire(&division.meter)),
                part: Bytes::copy_from_slice(&part.to_be_bytes()),
            });
        }
    }
    all
}

/// Converts a limit counter to its wire type.
pub(crate) fn counter_to_wire(meter: &quorate_policy::limit_counter::LimitCounter) -> v1::Meter {
    v1::Meter {
        scope: meter.scope().to_owned(),
        window_ms: meter.window().as_ms(),
        requests: meter.counted() == quorate_policy::limit_counter::CountedQuantity::Requests,
    }
}

impl Signing {
    /// Asks all nodes of a plan concurrently to reserve their quota shares.
    ///
    /// # Errors
    /// [`MissingProofs`] unless every node returns a proof. The others' reservations still count
    /// for a later attempt at the same request.
    pub(crate) async fn collect_reservation_proofs(
        &self,
        job: &SigningJob,
    ) -> Result<BTreeMap<u16, Bytes>, MissingProofs> {
        if !job.plan.vouched {
            return Ok(BTreeMap::new());
        }

        let asked = by_node(&job.plan).into_iter().map(|(node, parts)| {
            let link = self.links.get(node);
            async move {
                let answer = match &link {
                    Some(link) => self.request_reservation(job, link, parts).await,
                    None => Err(CallError::Gone),
                };
                (node, link, answer)
            }
        });

        let (mut proofs, mut missing) = (BTreeMap::new(), MissingProofs::default());
        for (node, link, answer) in join_all(asked).await {
            match answer {
                Ok(Some(proof)) => {
                    proofs.insert(node, proof);
                }
                Ok(None) => {
                    missing.others.insert(node);
                    let reason = format!("node {node} gave no reservation proof");
                    missing.reasons.push(reason);
                }
                Err(error) => {
                    log::info!(request = %job.id, node, %error, "no reservation proof from this node");
                    missing.reasons.push(format!("node {node}: {error}"));
                    self.record_refusal(&mut missing, (node, link.as_deref()), &job.key, &error);
                }
            }
        }
        if missing.reasons.is_empty() { Ok(proofs) } else { Err(missing) }
    }

    fn record_refusal(
        &self,
        missing: &mut MissingProofs,
        (node, link): (u16, Option<&Link>),
        key: &Key,
        error: &CallError,
    ) {
        if matches!(error, CallError::Refused(failure, _) if reserves_nothing(failure.code())) {
            missing.refused.insert(node);
        }

        match error {
            CallError::Refused(failure, _) if failure.code() == FailureCode::Limit => {
                missing.full.insert(node);
                return;
            }
            CallError::Refused(failure, _) if failure.code() == FailureCode::NeedCertificate => {
                self.record_missing_certificate(node, key);
            }
            CallError::Refused(..) => {}
            CallError::Busy
            | CallError::Gone
            | CallError::TimedOut
            | CallError::WrongKind
            | CallError::OtherVersion(_) => {
                if let Some(link) = link {
                    link.deprioritise(clock::now_ms().saturating_add(SILENT_MS));
                }
            }
        }
        missing.others.insert(node);
    }

    /// Asks one node to reserve. Returns `None` if its answer has no valid proof.
    async fn request_reservation(
        &self,
        job: &SigningJob,
        link: &Arc<Link>,
        parts: Vec<v1::Part>,
    ) -> Result<Option<Bytes>, CallError> {
        let is_member = job.key.package.index_of(&link.node()).is_some();
        let announce = v1::Announce {
            signed_intent: job.signed_intent.clone(),
            approvals: job.approvals.clone(),
            receipts: job.receipts.clone(),
            replaced: job.replaced.clone(),
            sharing: Some(sharing_to_wire(sharing_of(&job.key.package))),
            parts,
            key: (!is_member).then(|| self.record_of(&job.key)),
        };

        let acknowledgement = self.announce_with_retries(link, announce).await?;
        let holds = self.is_valid_proof(job, link, &acknowledgement.voucher);
        if !holds {
            log::warn!(request = %job.id, node = link.index(), "dropped an invalid reservation proof");
        }
        Ok(holds.then_some(acknowledgement.voucher))
    }

    /// Sends a reservation request, with retries for a node whose clock is slightly behind, so that
    /// a delay has not ended for it yet.
    async fn announce_with_retries(
        &self,
        link: &Link,
        announce: v1::Announce,
    ) -> Result<v1::Receipt, CallError> {
        let mut pauses = CLOCK_PAUSES_MS.into_iter();
        loop {
            let body = coordinator_frame::Body::Announce(announce.clone());
            match link.call_or_mark_silent(body, self.config.answer_timeout).await {
                Ok(node_frame::Body::Receipt(acknowledgement)) => return Ok(acknowledgement),
                Ok(_) => return Err(CallError::WrongKind),
                Err(error) => match pauses.next() {
                    Some(pause_ms) if is_early(&error) => {
                        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                    }
                    _ => return Err(error),
                },
            }
        }
    }

    /// Returns whether a proof is signed by this node, is for this request and sharing, and covers
    /// everything the node was asked to reserve.
    fn is_valid_proof(&self, job: &SigningJob, link: &Link, bytes: &[u8]) -> bool {
        let Some(proof) = ReservationProof::decode(bytes) else {
            return false;
        };
        let package = &job.key.package;
        let identity = self.links.roster().get(&link.node());
        let is_signed = identity.is_some_and(|member| {
            let digest = proof.digest(self.links.cluster_id());
            member.identity.verify(&digest, &proof.signature)
        });
        let covers = job.plan.divisions.iter().all(|division| {
            let asked = division.parts.get(&link.index()).copied();
            asked.unwrap_or(QuotaShare::ZERO) <= proof.part(&division.meter.digest())
        });
        proof.intent == *job.id.as_bytes()
            && proof.node_id == *link.node().as_bytes()
            && proof.key_id == *package.key_id().as_bytes()
            && proof.sharing == job.key.epoch_and_attempt()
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
            (!signature.is_empty())
                .then(|| v1::Confirmation { node: link.index().into(), signature })
        });
        v1::KeyRecord {
            name: key.row.name.clone(),
            package: key.package.encode().into(),
            confirmations: confirmations.collect(),
        }
    }
}
