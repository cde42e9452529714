//! Authorization at the current time: connects the decision state to the clock.
//!
//! The state crate has the rules but no clock. These methods read the trusted time, run a rule, and
//! pass the times that peers signed in the evidence back to the clock. `proofs` are other nodes'
//! signed quota reservations. A *nonce reset* drops all nonces when the node may be a clone resumed
//! from a VM snapshot.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::keys::PublicKeyPackage;
use quorate_node_state::State;
use quorate_node_state::authorize::{Authorization, Candidate, SigningEvidence};
use quorate_node_state::effects::PeerTimes;
use quorate_node_state::id::{RequestDigest, key_id_of};
use quorate_node_state::limits::ledger::check::LimitRole;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::chain::implementation;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::FailureCode;
use tonic::codegen::Bytes;

use super::LockedState;
use crate::clock::Now;
use crate::engine::active_share::ActiveShare;

impl LockedState {
    /// Authorises a request for this node as a signer, from its own state and the call's evidence.
    /// Used for every signature scheme.
    pub(crate) fn authorize_signer(
        &mut self,
        signed: &SignedIntent,
        evidence: &SigningEvidence<'_>,
        signers: &BTreeSet<u16>,
        proofs: &[Bytes],
    ) -> Result<(Arc<ActiveShare>, Authorization), NodeRefusal> {
        let key = self.key_for(signed, evidence)?;
        let public = key.share.public();
        let proofs = self.at_current_time(|state, now, peer_times| {
            state.limits.verify_proofs(now, signed, public, proofs, peer_times)
        })?;
        let role = LimitRole::Signer { signers, proofs: &proofs };
        let authorization = self.authorize_as(role, signed, evidence, public)?;
        self.requests.note_turn(RequestDigest::of(signed), evidence.turn);
        Ok((key, authorization))
    }

    /// Evaluates a request for this node's role in it. Nothing is debited yet.
    pub(crate) fn authorize_as(
        &mut self,
        role: LimitRole<'_>,
        signed: &SignedIntent,
        evidence: &SigningEvidence<'_>,
        public: &PublicKeyPackage,
    ) -> Result<Authorization, NodeRefusal> {
        let approvals = evidence.decode_approvals(signed)?;
        let candidate = Candidate { signed, approvals: &approvals, evidence, public, role };
        let authorization = self.at_current_time(|state, now, peer_times| {
            state.authorize(candidate, now, peer_times)
        })?;

        self.check_generated(authorization.approved())?;
        Ok(authorization)
    }

    /// Refuses an opaque message on a key that this node has imported. That key may be a child of a
    /// decoded wallet's, or the key of a wallet on other nodes.
    fn check_generated(&self, approved: &Approved) -> Result<(), NodeRefusal> {
        let is_opaque = !implementation(approved.chain().family()).decodes_effects();
        let key = self.keyring.get(&key_id_of(approved.intent()));
        if is_opaque && key.is_some_and(|key| self.ceremonies.is_imported(&key.request)) {
            let message = "the key of the opaque wallet was imported, so it may also hold funds";
            return Err(NodeRefusal::new(
                FailureCode::Denied,
                message,
                "generate a new key for it",
            ));
        }
        Ok(())
    }

    /// Rechecks an authorization after the disk write, so that no share is released after a freeze
    /// that was acknowledged during the wait.
    ///
    /// # Errors
    /// `Frozen`; `Denied` if the request has expired; `Stale` if another policy is in force,
    /// another sharing is active, or the nonce reset count exceeds `nonce_resets`. The debit stays.
    pub(crate) fn still_allowed(
        &mut self,
        approved: &Approved,
        key: &Arc<ActiveShare>,
        nonce_resets: u64,
    ) -> Result<(), NodeRefusal> {
        let now = self.now()?;
        if self.clones.nonce_resets() != nonce_resets {
            return Err(NodeRefusal::stale(
                "all nonces were dropped meanwhile, in case this node is a copy",
            ));
        }
        self.check_unchanged(approved, key, now)
    }

    /// Runs a decision at the current time. The times of peers that it verifies count for the clock
    /// even if it refuses.
    fn at_current_time<T>(
        &mut self,
        decide: impl FnOnce(&mut State<ActiveShare>, Now, &mut PeerTimes) -> Result<T, NodeRefusal>,
    ) -> Result<T, NodeRefusal> {
        let now = self.now()?;
        let mut peer_times = PeerTimes::new();
        let result = decide(&mut self.state, now, &mut peer_times);
        for (node, time) in peer_times {
            self.time.observe_peer_time(node, time);
        }
        result
    }
}
