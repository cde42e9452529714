//! [`State`], from which the node decides whether to sign, and the operations that span its parts.
//!
//! An idempotency key must serve only one request, so several operations ask whether this node
//! *knows all keys*. A new or restored node does not, until the *key sync* has copied the earlier
//! keys from its peers. The *quota holders* are the nodes that enforce the rolling limits and
//! record these keys.
//!
//! An operation that returns [`Effects`] has changed only memory. The caller stores the rows.

use std::sync::Arc;

use quorate_clock::Now;
use quorate_core::id::NodeId;
use quorate_policy::intent::SignedIntent;
use quorate_policy::transaction::Memory;
use quorate_proto::v1::{CopyCursor, CopyPage, HistoryQuery, SigningCapacity, TransferHistory};

use crate::effects::{Capacity, Effects};
use crate::governance::Governance;
use crate::governance::decision::Decision;
use crate::id::RequestDigest;
use crate::identity::LocalNode;
use crate::keyring::Keyring;
use crate::limits::LimitState;
use crate::refusal::NodeRefusal;
use crate::requests::Requests;
use crate::requests::intents::SeenIntent;
use crate::requests::sync::wire::{KeyPage, KeyQuery};
use crate::retention::expired_rows;
use crate::time::{NowExt as _, WallTime, WitnessedTime};

/// The state that decides whether this node signs. `S` is the node's secret share type; see
/// [`ShareHandle`](crate::keyring::ShareHandle).
pub struct State<S> {
    pub(super) local: Arc<LocalNode>,
    /// The policy, freezes and their replication.
    pub governance: Governance,
    /// The known keys and active shares.
    pub keyring: Keyring<S>,
    /// The ledger and the quota holders.
    pub limits: LimitState,
    /// First-seen times, idempotency keys and the conflict keys of transfers.
    pub requests: Requests,
    /// Cache of decoded transactions that need many signatures.
    pub(super) decoded: Memory,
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
    pub fn apply_decision(&mut self, decision: &Decision) {
        self.governance.apply(decision);
        self.limits.update_holders(&self.governance);
    }

    /// Closes each replaced list of quota holders whose members have all moved on.
    pub fn close_holder_lists(&mut self, now: Now) -> Effects {
        self.limits.close_holder_lists(&self.governance, now)
    }

    /// Records when this node first saw a request, and binds the request's idempotency key.
    pub fn admit(
        &mut self,
        signed: &SignedIntent,
        now: Now,
        capacity: &Capacity<'_>,
    ) -> Result<(SeenIntent, Effects), NodeRefusal> {
        self.requests.admit(&self.governance, &self.limits, now, signed, capacity)
    }

    /// Withdraws a request. There are no effects if it is unknown or already withdrawn.
    pub fn withdraw(&mut self, digest: RequestDigest) -> Result<Effects, NodeRefusal> {
        self.requests.withdraw(&self.limits, digest)
    }

    /// Returns whether this node knows every idempotency key that is still remembered.
    pub fn knows_all_keys(&self, now: Now) -> bool {
        self.requests.knows_all_keys(&self.governance, &self.limits, now)
    }

    /// Returns the facts beyond its status that decide whether this node can take part in a
    /// payment.
    pub fn capacity(&self, now: Now) -> SigningCapacity {
        SigningCapacity {
            awaits_certificate: self.governance.check_no_due_tightening(now).is_err(),
            knows_all_keys: self.knows_all_keys(now),
            quota_since_ms: self.limits.quota_since(now).map_or(0, WallTime::as_ms),
            holder_list_ends: self.limits.holder_list_ends(now),
            ..SigningCapacity::default()
        }
    }

    /// Returns what this node has kept under a transfer's idempotency key.
    pub fn history(&self, query: &HistoryQuery, now: Now) -> Result<TransferHistory, NodeRefusal> {
        let mut history = self.requests.history(&self.limits, query, now)?;
        history.is_complete &= self.knows_all_keys(now);
        Ok(history)
    }

    /// Returns one page of the transfers and attempts that this node has seen after a cursor.
    pub fn copies_after(&self, cursor: CopyCursor, now: Now) -> Result<CopyPage, NodeRefusal> {
        let mut page = self.requests.copies_after(&self.limits, cursor, now)?;
        page.is_complete &= self.knows_all_keys(now);
        if let Ok(policy) = self.governance.active(&now) {
            page.policy_version = policy.document().version();
        }
        Ok(page)
    }

    /// Returns whether this node can confirm that no other request has this one's idempotency key,
    /// or that of a transfer in it.
    pub fn is_key_unique(&self, signed: &SignedIntent, seen: &SeenIntent, now: Now) -> bool {
        (self.knows_all_keys(now) || self.acknowledges_as_former_holder(signed, now))
            && self.requests.is_key_bound_to(seen)
            && self.requests.are_transfer_keys_bound(signed)
    }

    /// Returns whether a page of a peer's idempotency keys is still wanted. After the sync it is
    /// not: a malicious peer could hold it back, and then use it to block new requests.
    pub fn expects_key_page(&self, node: u16, page: &KeyPage<'_>, now: Now) -> bool {
        self.requests.expects_page(&self.limits, node, page, now) && !self.knows_all_keys(now)
    }

    /// Returns the peers to ask for idempotency keys, each with its next query; `None` if no sync
    /// is due.
    pub fn plan_key_sync(&mut self, now: Now) -> Option<Vec<(NodeId, KeyQuery)>> {
        // The policy names the nodes to copy from.
        self.governance.check_caught_up().ok()?;
        self.requests.plan_sync(&self.governance, &self.limits, now)
    }

    /// Returns the random challenge that peers must sign to confirm a new or restored node's state.
    /// It is empty once nothing awaits confirmation.
    pub fn open_challenge(&self) -> Vec<u8> {
        let is_catching_up = self.governance.base().is_some();
        let is_open = is_catching_up || self.keyring.values().any(|key| key.unconfirmed);
        if is_open { self.keyring.challenge().to_vec() } else { Vec::new() }
    }

    /// Records the time at which a restored node was first cleared to sign. A backup contains no
    /// spending, so everything before that time is unknown. Later calls change nothing.
    pub fn settle(&mut self, cleared_at: WitnessedTime) {
        if self.keyring.settle(cleared_at) {
            self.limits.mark_lost_before(cleared_at);
        }
    }

    /// Forgets expired requests, and removes the stored rows that are no longer needed.
    pub fn expire(&mut self, now: Now) -> Effects {
        self.requests.expire(now);
        self.limits.compact(now);
        expired_rows(now.witnessed_time(), self.governance.key_retention(now)).into()
    }
}
