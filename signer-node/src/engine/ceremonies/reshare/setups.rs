//! Decides whether a reshare may keep or replace this node's pair setups.
//!
//! A failed check can leak a bit of a pair setup's secrets, so it *poisons* the pair: that setup is
//! never used again.
//!
//! A stolen setup exposes every share that later signs with it. The coordinator must therefore not
//! be able to keep a setup that is due for renewal, nor to replace a poisoned one.

use quorate_core::id::{KeyId, NodeId};
use quorate_core::reshare::{Certificate, Request};
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::WallTime;
use quorate_policy::statement::Plan;
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_proto::v1::FailureCode;

use super::Resharer;
use crate::engine::shared::LockedState;

/// The authority under which a node permits a reshare.
pub(super) enum ReshareAuthority {
    /// A key operation whose statements were all signed at `signed_at` or later.
    Approved { plan: Plan, signed_at: WallTime },
    /// The policy's interval. Only setups that were made after `cutoff` may be kept.
    Scheduled { cutoff: WallTime },
    /// An import. Its dealer knows the shares, but no setup.
    Import,
}

impl Resharer {
    /// Checks that the authority allows the request's effect on this node's pair setups.
    pub(super) fn check_setups(
        &self,
        state: &LockedState,
        request: &Request,
        authority: &ReshareAuthority,
    ) -> Result<(), NodeRefusal> {
        let me = self.local.node;
        if !request.active().purpose().needs_pairs() || !request.is_member(&me) {
            return Ok(());
        }

        let peers: Vec<NodeId> = request.roster().nodes().filter(|node| *node != me).collect();
        for peer in &peers {
            self.check_ban(peer, request, authority)?;
        }
        if request.fresh_pairs() {
            return Ok(());
        }

        match authority {
            ReshareAuthority::Approved { plan, .. } => check_first_key(state, request, plan),
            ReshareAuthority::Scheduled { cutoff } => self.check_age(&peers, *cutoff),
            ReshareAuthority::Import => Ok(()),
        }
    }

    /// Checks that a poisoned pair gets a new setup only by [`PairSetups::Fresh`], signed after the
    /// failure, so that the approvers could know of it.
    fn check_ban(
        &self,
        peer: &NodeId,
        request: &Request,
        authority: &ReshareAuthority,
    ) -> Result<(), NodeRefusal> {
        let pairs = self.pairs.read();
        let is_approved = matches!(authority, ReshareAuthority::Approved { .. });
        // A pair without any stored setup (generation 0) needs approvers. Only a restored store has
        // such a pair with a fellow member, and it may have forgotten that the pair was poisoned.
        if !is_approved && pairs.last_generation(peer) == 0 {
            return Err(self.pairs.unknown_after_restore(peer));
        }

        let Some((poison, _)) = pairs.poison_of(peer) else {
            return Ok(());
        };
        let is_lifted = matches!(authority, ReshareAuthority::Approved { plan, signed_at }
            if plan.pair_setups == PairSetups::Fresh && *signed_at >= poison.detected_at);
        // A failure that is not durable yet has not been reported to anyone.
        if is_lifted && request.fresh_pairs() && poison.stored {
            return Ok(());
        }
        Err(self.pairs.refusal_for(poison))
    }

    /// Checks that the setups with these peers were all made after `cutoff`.
    fn check_age(&self, peers: &[NodeId], cutoff: WallTime) -> Result<(), NodeRefusal> {
        let pairs = self.pairs.read();
        if peers.iter().all(|peer| pairs.is_renewed_after(peer, cutoff)) {
            return Ok(());
        }
        Err(NodeRefusal::new(
            FailureCode::Stale,
            "the scheduled refresh keeps pair setups that are due for renewal",
            "wait for the coordinator to schedule it again, or run `quorate key refresh`",
        ))
    }
}

/// Checks that a plan's first key has renewed the setups that its other keys keep. The coordinator
/// could otherwise skip that key.
fn check_first_key(state: &LockedState, request: &Request, plan: &Plan) -> Result<(), NodeRefusal> {
    if plan.pair_setups == PairSetups::Kept || !PairSetups::are_used_by_first_key(plan) {
        return Ok(());
    }

    // The id alone proves no renewal, because the coordinator chooses that of a scheduled refresh.
    let is_renewal = |certified: &Request| {
        certified.request_id() == request.request_id()
            && certified.roster() == request.roster()
            && certified.fresh_pairs()
            && certified.active().purpose().needs_pairs()
    };
    let first =
        plan.keys.first().and_then(|first| state.keyring.get(&KeyId::from_bytes(first.key.key)));
    let chain = first.into_iter().flat_map(|held| held.lineage.chain());
    if chain.map(Certificate::request).any(is_renewal) {
        return Ok(());
    }
    Err(NodeRefusal::new(
        FailureCode::Conflict,
        "the first key of the operation has not renewed the pair setups at this node",
        "complete the reshare of that key first",
    ))
}
