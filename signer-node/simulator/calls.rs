//! The calls about signing and limits. Each runs the methods of the real state in the engine's
//! order, and returns the rows to write instead of writing them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_core::keys::PublicKeyPackage;
use quorate_node_state::authorize::{Authorization, Candidate, SigningEvidence};
use quorate_node_state::effects::{Effects, PeerTimes};
use quorate_node_state::id::RequestDigest;
use quorate_node_state::keyring::known_key::position_of;
use quorate_node_state::limits::ledger::check::LimitRole;
use quorate_node_state::limits::ledger::row::ProofScope;
use quorate_node_state::limits::proofs::VerifiedProofs;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::amount::Amount;
use quorate_policy::intent::SignedIntent;
use quorate_policy::ledger::window_start;
use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::statement::SignedStatement;
use quorate_proto::link::{self, ReservationProof};
use quorate_proto::v1;
use tonic::codegen::Bytes;

use super::state_node::StateNode;
use crate::clock::Now;
use crate::engine::active_share::ActiveShare;
use crate::engine::identity::NodeIdentity;

/// The name of every simulated key.
pub(crate) const KEY_NAME: &str = "hot";

/// A request as a coordinator presents it.
pub(crate) struct PaymentCall<'a> {
    pub(crate) intent: &'a SignedIntent,
    pub(crate) approvals: &'a [SignedStatement],
    pub(crate) sharing: v1::Sharing,
}

impl PaymentCall<'_> {
    /// Returns the evidence without the intent and the approvals, which are passed decoded.
    const fn evidence(&self) -> SigningEvidence<'_> {
        SigningEvidence {
            approvals: &[],
            acknowledgements: &[],
            epoch: self.sharing.epoch,
            sharing: Some(&self.sharing),
            replaced: &[],
            turn: 0,
        }
    }
}

/// Returns the record of a key for nodes that do not know it, confirmed by these nodes.
pub(crate) fn key_record(
    package: &PublicKeyPackage,
    confirming: &[Arc<NodeIdentity>],
) -> v1::KeyRecord {
    let confirmation = |local: &Arc<NodeIdentity>| {
        let cluster_id = local.cluster.cluster_id.as_str();
        let digest = link::KeyRecord { cluster_id, name: KEY_NAME, package }.digest();
        let signature = local.identity.sign(&digest).to_vec().into();
        v1::Confirmation { node: local.index.get().into(), signature }
    };
    v1::KeyRecord {
        name: KEY_NAME.to_owned(),
        package: package.encode().into(),
        confirmations: confirming.iter().map(confirmation).collect(),
    }
}

/// Returns the numbers that the cluster file gives to nodes, which the simulator counts from 0.
pub(crate) fn node_numbers(nodes: &[usize]) -> BTreeSet<u16> {
    nodes.iter().map(|node| *node as u16 + 1).collect()
}

impl StateNode {
    /// Returns the share that may sign for a call.
    pub(crate) fn share_for(
        &self,
        call: &PaymentCall<'_>,
    ) -> Result<Arc<ActiveShare>, NodeRefusal> {
        self.state.key_for(call.intent, &call.evidence())
    }

    /// Verifies other nodes' reservation proofs.
    pub(crate) fn open_proofs(
        &self,
        call: &PaymentCall<'_>,
        public: &PublicKeyPackage,
        proofs: &[Bytes],
        now: Now,
    ) -> Result<VerifiedProofs, NodeRefusal> {
        self.state.limits.verify_proofs(now, call.intent, public, proofs, &mut PeerTimes::new())
    }

    /// Evaluates a request for this node's role in it. Nothing is reserved yet.
    pub(crate) fn authorize(
        &mut self,
        call: &PaymentCall<'_>,
        public: &PublicKeyPackage,
        role: LimitRole<'_>,
        now: Now,
    ) -> Result<Authorization, NodeRefusal> {
        let (signed, approvals, evidence) = (call.intent, call.approvals, &call.evidence());
        let candidate = Candidate { signed, approvals, evidence, public, role };
        self.state.authorize(candidate, now, &mut PeerTimes::new())
    }

    /// Reserves quota that signers can rely on. The proof may be sent once the effects are durable.
    pub(crate) fn reserve_for_signers(
        &mut self,
        call: &PaymentCall<'_>,
        record: &v1::KeyRecord,
        quota_shares: &BTreeMap<LimitCounter, QuotaShare>,
        now: Now,
    ) -> Result<(ReservationProof, Effects), NodeRefusal> {
        let public =
            self.state.public_key_of(now, call.intent, Some(&call.sharing), Some(record))?;
        let authorization =
            self.authorize(call, &public, LimitRole::ProofIssuer(quota_shares), now)?;
        let key = public.key_id();
        let position = position_of(&public);
        let proof_scope =
            ProofScope { key, position, members: self.state.possible_signers(now, &public) };
        let (approved, effects) =
            self.state.reserve(authorization, &[], Some(proof_scope), Vec::new());
        Ok((self.state.limits.sign_proof(&*self.local, now, &approved, position), effects))
    }

    /// Computes the most that this node can reserve for a request, from the usage that it reports.
    pub(crate) fn remaining_quota(
        &self,
        request: &RequestDigest,
        limit_counter: &LimitCounter,
        limit: u64,
        now: Now,
    ) -> QuotaShare {
        let limits = &self.state.limits;
        let (scope, window_ms) = (limit_counter.scope().to_owned(), limit_counter.window().as_ms());
        let query =
            v1::QuotaQuery { meters: vec![v1::Meter { scope, window_ms, requests: false }] };
        let usage = limits.usage(&query, now).expect("a valid query");
        let start_ms = window_start(now.wall_ms, limit_counter.window());
        if start_ms < usage.since_ms {
            return QuotaShare::ZERO;
        }
        let sums = usage.meters[0].sums.iter();
        let sums = sums.map(|sum| QuotaShare::from_be_bytes(sum.part.as_ref().try_into().unwrap()));
        let mut used = sums.fold(QuotaShare::ZERO, QuotaShare::saturating_add);
        // A new reservation for the request replaces its earlier one.
        if limits.ledger().reserved_at(request).is_some_and(|time| time.as_ms() >= start_ms) {
            used = used.saturating_sub(limits.ledger().reserved(request, limit_counter));
        }
        let holders = limits.quota_holders().most(start_ms, now.witnessed_ms);
        QuotaShare::of(Amount::from_u64(limit), holders).saturating_sub(used)
    }
}
