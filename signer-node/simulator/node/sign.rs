//! Signing and reservations at a node. The real state decides; a share or a proof is sent once its
//! rows are durable.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::frost::{self, Commitment, Nonces, Package, SigningRequest, Tweak, wire};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, KeyId, PartyIndex, Purpose, RequestId};
use quorate_core::keys::{PublicKeyPackage, Sharing};
use quorate_node_state::effects::Effects;
use quorate_node_state::id::RequestDigest;
use quorate_node_state::limits::ledger::check::LimitRole;
use quorate_node_state::limits::ledger::row::share_key;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::SignedIntent;
use quorate_policy::transaction;
use quorate_proto::convert::reshare::sharing_to_wire;
use quorate_proto::v1::{self, FailureCode};
use tonic::codegen::Bytes;

use super::{AfterSync, Context, Node, NodeEffect, NodeEvent, Released};
use crate::engine::active_share::ActiveShare;
use crate::engine::active_share::{CommitmentRequest, EnvelopeForm::Single};
use crate::release::package_digest;
use crate::simulator::bug::Bug;
use crate::simulator::calls::{PaymentCall, node_numbers};
use crate::simulator::cluster::Cluster;
use crate::simulator::state_node::UNLIMITED;
use crate::simulator::treasury::{LIMIT, limit_counter};
use crate::simulator::wire::{Body, ReserveCall, SignCall};

/// An authorised and debited signature share whose rows are being written.
pub(super) struct PendingShare {
    approved: Box<Approved>,
    nonces: Nonces,
    key: Arc<ActiveShare>,
    package: Package,
    attempt: u32,
}

/// Builds the FROST signing request for a task of an approved intent.
pub(crate) fn signing_request(purpose: Purpose, task: &transaction::Task) -> SigningRequest {
    let tweak = match task.tweak {
        transaction::Tweak::None => Tweak::None,
        transaction::Tweak::TaprootKeyPath => Tweak::TaprootKeyPath { merkle_root: None },
    };
    let path = DerivationPath::new(task.path.clone()).unwrap();
    let request = SigningRequest::new(purpose, task.message.clone(), tweak);
    request.unwrap().with_path(path)
}

impl Node {
    pub(super) fn on_announce(&mut self, intent: &SignedIntent) {
        let (real, now) = self.real();
        let admitted = real.state.admit(intent, now, &UNLIMITED).ok();
        if let Some((seen, rows)) = admitted.filter(|(_, rows)| !rows.is_empty()) {
            self.commit(rows, AfterSync::Announced(seen.intent));
        }
    }

    pub(super) fn on_prepare(
        &mut self,
        key: KeyId,
        digest: RequestDigest,
        context: &mut Context<'_>,
    ) {
        let (boot_ms, memory) = (self.now_ms, self.memory());
        let (local, keyring) = (&memory.real.local, &memory.real.state.keyring);
        let epoch = keyring.get(&key).map_or(0, |known| known.lineage.active().epoch().0);
        if let Ok(share) = keyring.signing_share(&key, epoch, None) {
            let request =
                CommitmentRequest { count: 1, limit: usize::MAX, nonce_resets: 0, form: Single };
            let list = share.commitments(
                &local.identity,
                &memory.boot,
                boot_ms,
                request,
                &mut memory.nonces,
            );
            context.tell(Body::Commitments { key, digest, list: list.expect("fresh nonces") });
        }
    }

    /// Reports the remaining quota for a request.
    pub(super) fn on_quota_query(&mut self, digest: RequestDigest, context: &mut Context<'_>) {
        let (real, now) = self.real();
        let remaining = real.remaining_quota(&digest, &limit_counter(), LIMIT, now);
        context.tell(Body::RemainingQuota { digest, remaining });
    }

    pub(super) fn on_reserve(&mut self, call: &ReserveCall, context: &mut Context<'_>) {
        let digest = RequestDigest::of(&call.intent);
        let sharing = wire_sharing(call.sharing);
        let payment = PaymentCall { intent: &call.intent, approvals: &call.approvals, sharing };
        let (real, now) = self.real();
        match real.reserve_for_signers(
            &payment,
            &call.record,
            &[(limit_counter(), call.quota_share)].into(),
            now,
        ) {
            Ok((proof, rows)) => {
                let body = Body::Proof { digest, proof: proof.encode() };
                if self.bug == Bug::ProvesBeforeSync {
                    context.tell(body);
                    self.commit(rows, AfterSync::Nothing);
                } else {
                    self.commit(rows, AfterSync::Tell(Box::new(body)));
                }
            }
            // Report the remaining quota, so that the coordinator can use other nodes.
            Err(refusal) if lacks_quota(&refusal) => self.on_quota_query(digest, context),
            Err(refusal) => context.say(format!("reservation refused: {refusal}")),
        }
    }

    pub(super) fn on_sign(&mut self, call: &SignCall, context: &mut Context<'_>) {
        match self.decide(call) {
            Ok((pending, rows)) if self.bug == Bug::SignsBeforeSync => {
                self.commit(rows, AfterSync::Nothing);
                self.on_debited(pending, true, context);
            }
            Ok((pending, rows)) => {
                self.commit(rows, AfterSync::Release(Box::new(pending)));
            }
            Err(refusal) => {
                let code = refusal.code();
                if matches!(code, FailureCode::NeedCertificate | FailureCode::StaleSharing) {
                    self.report_sharing(call.key, context);
                }
                context.tell(refused(RequestDigest::of(&call.intent), call.attempt, &refusal));
            }
        }
    }

    /// Authorises a share, spends its nonces and debits it.
    fn decide(&mut self, call: &SignCall) -> Result<(PendingShare, Effects), NodeRefusal> {
        let (cluster, boot_ms) = (Rc::clone(&self.cluster), self.now_ms);
        let sharing = wire_sharing(call.sharing);
        let payment = PaymentCall { intent: &call.intent, approvals: &call.approvals, sharing };
        let (real, now) = self.real();
        let key = real.share_for(&payment)?;
        let public = key.share.public();
        let proofs: Vec<Bytes> = call.proofs.iter().cloned().map(Bytes::from).collect();
        let proofs = real.open_proofs(&payment, public, &proofs, now)?;
        let commitments = open_commitments(&cluster, public, &call.commitments)?;
        let signers = cluster.places(commitments.keys().map(|index| public.nodes()[index]));
        let signers = node_numbers(&Vec::from_iter(signers));
        let role = LimitRole::Signer { signers: &signers, proofs: &proofs };
        let authorization = real.authorize(&payment, public, role, now)?;
        let request = signing_request(public.purpose(), &authorization.approved().tasks()[0]);
        let package =
            Package::new(public, commitments, &request).map_err(NodeRefusal::malformed)?;
        let digest = package_digest(0, &package);
        if real.state.limits.ledger().released(&RequestDigest::of(&call.intent), &digest) {
            return Err(NodeRefusal::stale("share already released"));
        }
        let own = package.commitment(key.share.index());
        let nonces = own.and_then(|commitment| key.take(&commitment, boot_ms, 0));
        let nonces = nonces.ok_or_else(|| NodeRefusal::stale("nonces not found"))?;
        let (approved, rows) = real.state.reserve(authorization, &[digest], None, Vec::new());
        Ok((PendingShare { approved, nonces, key, package, attempt: call.attempt }, rows))
    }

    /// Releases the signature share if its debit is durable.
    pub(super) fn on_debited(
        &mut self,
        pending: PendingShare,
        is_durable: bool,
        context: &mut Context<'_>,
    ) {
        let digest = RequestDigest::of_approved(&pending.approved);
        let attempt = pending.attempt;
        let result = if is_durable {
            self.release(pending, context)
        } else {
            Err(NodeRefusal::unavailable("the write failed", "free space on this node"))
        };
        context.tell(match result {
            Ok(envelope) => Body::Share { digest, attempt, envelope },
            Err(refusal) => refused(digest, attempt, &refusal),
        });
    }

    fn release(
        &mut self,
        pending: PendingShare,
        context: &mut Context<'_>,
    ) -> Result<Vec<u8>, NodeRefusal> {
        let PendingShare { approved, nonces, key, package, attempt } = pending;
        let (real, now) = self.real();
        real.state.check_unchanged(&approved, &key, now)?;
        let digest = RequestDigest::of_approved(&approved);
        let public = key.share.public();
        let share = frost::sign(nonces, &key.share, &package).map_err(NodeRefusal::internal)?;
        let package_digest = package_digest(0, &package);
        context.out.push(NodeEffect::NodeEvent(NodeEvent::Released(Released {
            key: package.key_id(),
            digest,
            row: share_key(&digest, &package_digest),
            package: package_digest,
            commitment: package.commitment(key.share.index()).unwrap().encode(),
            signers: package.signers().values().copied().collect(),
            epoch: package.epoch().0,
            attempt: public.attempt().0,
        })));
        let request = RequestId::from_bytes(*digest.as_bytes());
        wire::seal_share(&self.identity, &package, request, Attempt(attempt), &share)
            .map_err(NodeRefusal::internal)
    }
}

fn wire_sharing(sharing: Sharing) -> v1::Sharing {
    sharing_to_wire((sharing.epoch, sharing.attempt, sharing.id))
}

/// Returns whether a call would succeed if more quota holders had reserved the request. A limit
/// per transaction has the same code, but no quota.
fn lacks_quota(refusal: &NodeRefusal) -> bool {
    refusal.code() == FailureCode::Limit
        && refusal.failure().reasons.iter().all(|why| why.contains("quota"))
}

fn refused(digest: RequestDigest, attempt: u32, refusal: &NodeRefusal) -> Body {
    use FailureCode::{Conflict, Denied, Limit, NotYet};
    let lacks_quota = lacks_quota(refusal);
    let is_final = !lacks_quota && matches!(refusal.code(), Conflict | Denied | Limit | NotYet);
    let why = format!("{refusal} {:?}", refusal.failure().reasons);
    Body::Refused { digest, attempt, why, is_final, lacks_quota }
}

fn open_commitments(
    cluster: &Cluster,
    public: &PublicKeyPackage,
    envelopes: &[Vec<u8>],
) -> Result<BTreeMap<PartyIndex, Commitment>, NodeRefusal> {
    let roster = cluster.roster_of(public);
    let mut commitments = BTreeMap::new();
    for bytes in envelopes {
        let opened = wire::open_commitment(&roster, public, bytes);
        let opened = opened.map_err(NodeRefusal::malformed)?;
        commitments.insert(opened.index, opened.commitment);
    }
    Ok(commitments)
}
