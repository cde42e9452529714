//! The node's decision state: governance, keys, limits and requests.
//!
//! Everything here is synchronous and deterministic. The time is an argument, stored rows are read
//! through [`rows::Lookup`], and rows to write are returned as [`Effects`]. The caller holds one
//! lock around [`State`], so a check and its debit are one step, and queues the effects before it
//! unlocks.

pub(crate) mod authorize;
pub(crate) mod effects;
pub(crate) mod governance;
pub(crate) mod identity;
pub(crate) mod keyring;
pub(crate) mod limits;
pub(crate) mod requests;
mod retention;
pub(crate) mod rows;

use std::sync::Arc;

use quorate_core::id::NodeId;
use quorate_policy::intent::SignedIntent;
use quorate_policy::transaction::Memory;

use self::effects::{Capacity, Effects};
use self::governance::Governance;
use self::governance::decision::Decision;
use self::keyring::Keyring;
use self::limits::LimitState;
use self::requests::Requests;
use self::requests::intents::SeenIntent;
use self::requests::sync::wire::{KeyPage, KeyQuery};
use self::retention::expired_rows;
use crate::clock::Now;
use crate::engine::state::identity::LocalNode;
use crate::failure::Refusal;

/// The state that decides whether this node signs. `S` is opaque; see
/// [`ShareHandle`](crate::engine::state::keyring::ShareHandle).
pub(crate) struct State<S> {
    local: Arc<LocalNode>,
    pub(crate) governance: Governance,
    pub(crate) keyring: Keyring<S>,
    pub(crate) limits: LimitState,
    pub(crate) requests: Requests,
    /// Cache of decoded transactions that need many signatures.
    decoded: Memory,
}

impl<S> State<S> {
    pub(crate) fn new(
        local: Arc<LocalNode>,
        governance: Governance,
        keyring: Keyring<S>,
        limits: LimitState,
        requests: Requests,
    ) -> Self {
        Self { local, governance, keyring, limits, requests, decoded: Memory::default() }
    }

    /// Puts a governance decision into force, including the quota holders that it names.
    pub(crate) fn apply_decision(&mut self, decision: &Decision) {
        self.governance.apply(decision);
        self.limits.update_holders(&self.governance);
    }

    /// Records the announcement of a request; see [`Requests::admit`].
    pub(crate) fn admit(
        &mut self,
        signed: &SignedIntent,
        now: Now,
        capacity: &Capacity<'_>,
    ) -> Result<(SeenIntent, Effects), Refusal> {
        self.requests.admit(&self.governance, &self.limits, now, signed, capacity)
    }

    /// Withdraws a request. There are no effects if it is unknown or already withdrawn.
    pub(crate) fn withdraw(&mut self, digest: [u8; 32]) -> Result<Effects, Refusal> {
        self.requests.withdraw(&self.limits, digest)
    }

    /// Returns whether this node knows every idempotency key that is still remembered.
    pub(crate) fn knows_all_keys(&self, now: Now) -> bool {
        self.requests.knows_all_keys(&self.governance, &self.limits, now)
    }

    /// Returns whether this node can confirm that no other request has this one's idempotency key,
    /// or that of a transfer in it.
    pub(crate) fn is_key_unique(&self, signed: &SignedIntent, seen: &SeenIntent, now: Now) -> bool {
        self.knows_all_keys(now)
            && self.requests.is_key_bound_to(seen)
            && self.requests.are_transfer_keys_bound(signed)
    }

    /// Returns whether a page of a peer's idempotency keys is still wanted. After the sync it is
    /// not: a malicious peer could hold it back, and then use it to block new requests.
    pub(crate) fn expects_key_page(&self, node: u16, page: &KeyPage<'_>, now: Now) -> bool {
        self.requests.expects_page(&self.limits, node, page, now) && !self.knows_all_keys(now)
    }

    /// Returns the peers to ask for idempotency keys, each with its next query; `None` if no sync
    /// is due.
    pub(crate) fn plan_key_sync(&mut self, now: Now) -> Option<Vec<(NodeId, KeyQuery)>> {
        // The policy names the nodes to copy from.
        self.governance.check_caught_up().ok()?;
        self.requests.plan_sync(&self.governance, &self.limits, now)
    }

    /// The challenge for peers' attestations while this node may not sign; otherwise empty.
    pub(crate) fn open_challenge(&self) -> Vec<u8> {
        let is_open =
            self.governance.base().is_some() || self.keyring.values().any(|held| held.unconfirmed);
        if is_open { self.keyring.challenge().to_vec() } else { Vec::new() }
    }

    /// Records the time before which this node's spending is unknown.
    pub(crate) fn settle(&mut self, before_ms: u64) {
        if self.keyring.settle(before_ms) {
            self.limits.mark_lost_before(before_ms);
        }
    }

    /// Forgets expired requests, and removes the stored rows that are no longer needed.
    pub(crate) fn expire(&mut self, now: Now) -> Effects {
        self.requests.expire(now);
        self.limits.compact(now);
        expired_rows(now.witnessed_ms, self.governance.key_retention_ms(now)).into()
    }
}
