//! Reservation proofs and non-signing commitments, which nodes exchange through an untrusted
//! coordinator.
//!
//! Each rolling limit is divided among the *quota holders*. A *reservation proof* is a holder's
//! signed statement that it has reserved some of its quota for a request, so that the signers can
//! count it. It is valid for one *sharing*, one split of the key into shares. A *non-signing
//! commitment* is a node's signed promise that it has not signed a request and never will.
//!
//! **A reservation is refunded only if nobody can have relied on its proof:** every member of that
//! sharing must have given a commitment.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::SignedIntent;
use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::time::format_utc;
use quorate_proto::link::{NonSigningCommitment, ReservationProof};
use quorate_proto::v1::{FailureCode, Kept};

use super::LimitState;
use super::ledger::row::{LedgerRow, ProofScope};
use super::ledger::{MAX_WINDOW, RefundStatus};
use crate::effects::{Effects, PeerTimes};
use crate::id::RequestDigest;
use crate::identity::IdentitySigner;
use crate::keyring::known_key::position_of;
use crate::keyring::record::SharingPosition;
use crate::refusal::NodeRefusal;
use crate::time::{MAX_SKEW, NowExt as _, TimeSpan, WallTime, WitnessedTime};

/// Validity of a reservation proof, by the verifier's clock.
const PROOF_VALIDITY: TimeSpan = TimeSpan::from_minutes(5);

/// Maximum number of proofs or commitments in one call: more than one per possible node.
pub const MAX_PROOFS: usize = 64;

/// The result of a request for a refund.
#[must_use]
pub enum Refund {
    /// Nothing changes; the answer says until when the reservation counts.
    Unchanged(Kept),
    /// The reservation is removed.
    Granted(Effects),
}

/// The reservation proofs of other nodes that came with a request.
#[derive(Clone, Debug, Default)]
pub struct VerifiedProofs {
    /// The valid proofs, each with its issuer's number.
    pub(crate) valid: Vec<(u16, ReservationProof)>,
    /// The reason against the first invalid proof.
    pub refusal: Option<NodeRefusal>,
}

impl VerifiedProofs {
    pub(crate) fn issuers(&self) -> impl Iterator<Item = u16> {
        self.valid.iter().map(|(node, _)| *node)
    }

    /// Returns the largest share that each node has proved on a counter.
    pub(crate) fn shares(&self, counter: &LimitCounter) -> BTreeMap<u16, QuotaShare> {
        let counter = counter.digest();
        let mut shares: BTreeMap<u16, QuotaShare> = BTreeMap::new();
        for (node, proof) in &self.valid {
            let share = shares.entry(*node).or_default();
            *share = proof.part(&counter).max(*share);
        }
        shares
    }
}

impl LimitState {
    /// Signs a proof of the request's current reservation.
    pub fn sign_proof(
        &self,
        signer: &dyn IdentitySigner,
        now: Now,
        approved: &Approved,
        position: SharingPosition,
    ) -> ReservationProof {
        let local = &self.local;
        let intent = RequestDigest::of_approved(approved);
        let counters = approved.metered().iter().map(|demand| &demand.meter);
        let mut quota_shares: Vec<([u8; 32], QuotaShare)> = counters
            .map(|counter| (counter.digest(), self.ledger.reserved(&intent, counter)))
            .filter(|(_, quota_share)| !quota_share.is_zero())
            .collect();
        quota_shares.sort_unstable_by_key(|(counter, _)| *counter);

        let mut proof = ReservationProof {
            intent: *intent.as_bytes(),
            node_id: *local.node.as_bytes(),
            key_id: approved.intent().key_id,
            sharing: position,
            given_ms: now.wall_ms,
            parts: quota_shares,
            signature: [0; 64],
        };
        let digest = proof.digest(local.cluster.cluster_id.as_str());
        proof.signature = signer.sign(&digest);
        proof
    }

    /// Verifies other nodes' reservation proofs for a request.
    pub fn verify_proofs(
        &self,
        now: Now,
        signed: &SignedIntent,
        public: &PublicKeyPackage,
        proofs: &[Bytes],
        peer_times: &mut PeerTimes,
    ) -> Result<VerifiedProofs, NodeRefusal> {
        if proofs.len() > MAX_PROOFS {
            return Err(NodeRefusal::malformed("too many reservation proofs"));
        }

        let digest = signed.digest();
        let mut verified = VerifiedProofs::default();
        for bytes in proofs {
            let proof = ReservationProof::decode(bytes)
                .ok_or_else(|| NodeRefusal::malformed("malformed reservation proof"))?;
            let is_for_request = proof.intent == digest
                && proof.key_id == *public.key_id().as_bytes()
                && proof.sharing == position_of(public);
            let refusal = match self.check_proof(now, &proof, peer_times) {
                // Before its restore, this node may have relied on the same reservation for a share
                // that it has forgotten. No other proof could be shown yet, so the call goes on.
                Ok(_) if self.may_have_missed(WallTime::from_ms(proof.given_ms), now) => continue,
                Ok(number) if is_for_request => {
                    verified.valid.push((number, proof));
                    continue;
                }
                Ok(number) => NodeRefusal::new(
                    FailureCode::Stale,
                    format!(
                        "the reservation proof of node {number} is for another request or sharing"
                    ),
                    "ask the node for a proof for this request",
                ),
                Err(refusal) => refusal,
            };
            verified.refusal.get_or_insert(refusal);
        }
        Ok(verified)
    }

    /// Checks that a reservation proof is fresh and signed by another quota holder. Returns that
    /// node's number.
    fn check_proof(
        &self,
        now: Now,
        proof: &ReservationProof,
        peer_times: &mut PeerTimes,
    ) -> Result<u16, NodeRefusal> {
        let local = &self.local;
        let node = NodeId::from_bytes(proof.node_id);
        let digest = proof.digest(local.cluster.cluster_id.as_str());
        let number = match local.roster.get(&node) {
            Some(issuer)
                if node != local.node && issuer.identity.verify(&digest, &proof.signature) =>
            {
                issuer.index.get()
            }
            _ => {
                return Err(NodeRefusal::malformed(
                    "reservation proof is not signed by another node",
                ));
            }
        };

        let holders = self.holders_at(now.witnessed_time());
        if !holders.is_some_and(|holders| holders.contains(&number)) {
            return Err(NodeRefusal::new(
                FailureCode::Denied,
                format!("node {number} issued a reservation proof but is not a quota holder"),
                "ask the nodes that the policy names",
            ));
        }

        let issued_at = WallTime::from_ms(proof.given_ms);
        peer_times.push((node, issued_at));

        // A proof must be recent. An old proof's reservation would leave the issuer's window long
        // before the payment does.
        let age = now.wall_time() - issued_at;
        let lead = issued_at - now.wall_time();
        if age > PROOF_VALIDITY || lead > MAX_SKEW {
            return Err(NodeRefusal::new(
                FailureCode::Stale,
                format!(
                    "the reservation proof of node {number} was issued at {}, and this node's time is {}",
                    format_utc(proof.given_ms),
                    format_utc(now.wall_ms)
                ),
                "ask the node again; if this persists, correct the clocks of both nodes",
            ));
        }
        Ok(number)
    }

    /// Removes a reservation if every possible signer has committed not to sign the request.
    pub fn refund(
        &mut self,
        intent: RequestDigest,
        commitments: &[Bytes],
        now: Now,
    ) -> Result<Refund, NodeRefusal> {
        let proof_scope = match self.ledger.refund_status(&intent) {
            RefundStatus::Nothing => return Ok(Refund::Unchanged(Kept::default())),
            RefundStatus::Stays => {
                let reserved_at = self.ledger.reserved_at(&intent).unwrap_or(WitnessedTime::ZERO);
                let counts_until = now.to_wall(reserved_at + MAX_WINDOW);
                return Ok(Refund::Unchanged(Kept { until_ms: counts_until.as_ms() }));
            }
            RefundStatus::Refundable(proof_scope) => proof_scope,
        };

        self.check_commitments(&intent, &proof_scope, commitments)?;
        let row = LedgerRow::Refunded { intent, number: self.ledger.next_number(&intent) };
        self.ledger.record(&row);
        Ok(Refund::Granted(vec![row.append()].into()))
    }

    /// Checks that every member of the sharing named in this node's proof has committed not to sign
    /// the request.
    fn check_commitments(
        &self,
        intent: &RequestDigest,
        proof_scope: &ProofScope,
        commitments: &[Bytes],
    ) -> Result<(), NodeRefusal> {
        let local = &self.local;
        // Any member without a commitment may have signed (specification, 9.4, rule 8).
        let mut missing = proof_scope.members.clone();
        for bytes in commitments {
            let commitment = NonSigningCommitment::decode(bytes)
                .ok_or_else(|| NodeRefusal::malformed("malformed non-signing commitment"))?;
            let digest = commitment.digest(local.cluster.cluster_id.as_str());
            let node = NodeId::from_bytes(commitment.node_id);
            let member = local.roster.get(&node);
            if !member.is_some_and(|member| member.identity.verify(&digest, &commitment.signature))
            {
                return Err(NodeRefusal::malformed(
                    "non-signing commitment has an invalid signature",
                ));
            }

            let is_for_request = commitment.intent == *intent.as_bytes()
                && commitment.key_id == *proof_scope.key.as_bytes()
                && commitment.sharing == proof_scope.position;
            if !is_for_request {
                return Err(NodeRefusal::new(
                    FailureCode::Stale,
                    "a non-signing commitment is for another request or sharing",
                    "ask the node for a commitment for this request",
                ));
            }
            missing.remove(&node);
        }

        if missing.is_empty() {
            return Ok(());
        }
        let missing: Vec<NodeId> = missing.into_iter().collect();
        Err(NodeRefusal::new(
            FailureCode::NotYet,
            format!("{} members have not committed not to sign the request", missing.len()),
            "ask them; the reservation stays until then",
        )
        .with_culprits(self.local.indices(&missing)))
    }
}
