//! The requests that this node knows: when it first saw each, and which idempotency key each has.
//!
//! The coordinator *announces* a request (an *intent*) to start its delay. The node *binds* the
//! request's idempotency key, so that no other request can use it, and answers with a signed
//! *acknowledgement* of the time. A node that missed the announcement takes the time from the
//! acknowledgements of others.
//!
//! A *raw* request carries a transaction. The other kinds are transfers, the attempts that pay
//! them, and retries. A request is *live* until it expires.

pub(crate) mod attempts;
mod bindings;
mod copies;
mod copy_index;
pub mod history;
pub mod idempotency;
pub mod intents;
pub mod sync;

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::intent::SignedIntent;
use quorate_policy::payload::PayloadKind;
use quorate_proto::cause::Cause;
use quorate_proto::link::FirstSeenAcknowledgement;
use quorate_proto::v1::FailureCode;

use self::copies::transfer_copy;
use self::idempotency::bind_key;
use self::intents::{IntentRecord, Intents, SeenApproval, SeenIntent, intent_row};
use self::sync::{KeyBindings, KeySyncProgress};
use crate::effects::{Capacity, Effects, PeerTimes};
use crate::governance::{Governance, wallet_of};
use crate::id::{IdempotencyKey, RequestDigest};
use crate::identity::LocalNode;
use crate::limits::LimitState;
use crate::refusal::NodeRefusal;
use crate::rows::Lookup;
use crate::time::{IntentExt as _, MAX_SKEW, NowExt as _, WallTime};

/// The multiple of `limits.live_intents` up to which transfers, attempts and retries are admitted.
/// That limit suits requests that wait, but every transfer is announced and stays until it expires.
/// They are counted apart from raw requests.
const TRANSFER_CAPACITY_FACTOR: u64 = 100;

/// The live requests, and the idempotency keys of all remembered ones.
pub struct Requests {
    local: Arc<LocalNode>,
    intents: Intents,
    sync: KeySyncProgress,
    /// The idempotency keys copied from a peer that are not durable here yet.
    incoming: KeyBindings,
    disk: Arc<dyn Lookup>,
    /// The time at which the store began to keep the [`history`]; `None` if it always has.
    upgraded_at: Option<WallTime>,
}

impl Requests {
    pub(crate) fn new(local: Arc<LocalNode>, intents: Intents, disk: Arc<dyn Lookup>) -> Self {
        Self {
            local,
            intents,
            sync: KeySyncProgress::default(),
            incoming: KeyBindings::new(),
            disk,
            upgraded_at: None,
        }
    }

    /// The requests that have not expired.
    pub const fn intents(&self) -> &Intents {
        &self.intents
    }

    pub(crate) fn expire(&mut self, now: Now) {
        self.intents.expire(now.certain_time());
    }

    /// Forgets an announcement whose row could not be written.
    pub fn forget(&mut self, intent: &RequestDigest) {
        self.intents.forget(intent);
    }

    /// Records the number of times that a request has been taken over by another coordinator.
    pub fn note_turn(&mut self, intent: RequestDigest, turn: u32) {
        self.intents.note_turn(intent, turn);
    }

    /// Builds the row stored with the first signature share of an intent that was never announced
    /// here. It binds the idempotency key and starts delays at `first_seen`, as an announcement
    /// would. Returns `None` for an announced intent.
    ///
    /// # Errors
    /// `Conflict` if another intent has the idempotency key. Otherwise a coordinator could get both
    /// signed by announcing neither.
    pub(super) fn unannounced(
        &mut self,
        limits: &LimitState,
        now: Now,
        signed: &SignedIntent,
        first_seen: WallTime,
    ) -> Result<Option<SeenIntent>, NodeRefusal> {
        let digest = RequestDigest::of(signed);
        self.intents.expire(now.certain_time());
        if let Some(seen) = self.intents.get(&digest) {
            self.check_key_not_blocked(seen)?;
            return Ok(None);
        }

        Ok(Some(SeenIntent {
            intent: digest,
            first_seen,
            witnessed_at: now.to_witnessed(first_seen),
            expires_at: signed.intent().expires_at(),
            key: self.key_for_new_request(limits, now, signed)?,
            is_raw: PayloadKind::of(&signed.intent().raw_tx).is_none(),
        }))
    }

    /// Returns the idempotency key of a new request. Refuses if another request has the key, or if
    /// this node may have seen and forgotten the request.
    fn key_for_new_request(
        &self,
        limits: &LimitState,
        now: Now,
        signed: &SignedIntent,
    ) -> Result<IdempotencyKey, NodeRefusal> {
        let intent = signed.intent();
        if now.forgotten.may_have(intent.created_ms, intent.expires_ms) {
            let message = "the request had expired before this node's clock was set back, and may have been withdrawn";
            let hint = "other nodes may still sign it; check this node's clock";
            return Err(NodeRefusal::new(FailureCode::Denied, message, hint));
        }
        self.unused_key(limits, signed)
    }

    /// Records the first announcement of a request. A known request has no effects, except that an
    /// attempt's bindings are written again: a copied idempotency key does not show that they are
    /// durable.
    pub(crate) fn admit(
        &mut self,
        governance: &Governance,
        limits: &LimitState,
        now: Now,
        signed: &SignedIntent,
        capacity: &Capacity<'_>,
    ) -> Result<(SeenIntent, Effects), NodeRefusal> {
        let intent = signed.intent();
        let digest = RequestDigest::of(signed);
        if intent.expires_at() <= now.wall_time() {
            return Err(NodeRefusal::denied("the intent has expired"));
        }
        governance.check_origin(&self.local, now, signed)?;
        let active = governance.active(&now)?;
        wallet_of(active.document(), intent)?;

        self.intents.expire(now.certain_time());
        let payload = PayloadKind::of(&intent.raw_tx);
        if payload == Some(PayloadKind::Transfer) {
            self.check_not_stopped(limits, signed)?;
        }
        let attempt = self.check_attempt(limits, now, signed)?;

        if let Some(seen) = self.intents.get(&digest).cloned() {
            self.check_key_not_blocked(&seen)?;
            return Ok((seen, self.bind_attempt(limits, attempt, false).into()));
        }

        let key = self.key_for_new_request(limits, now, signed)?;
        let factor = if payload.is_some() { TRANSFER_CAPACITY_FACTOR } else { 1 };
        let live = u64::try_from(self.intents.count(payload.is_none())).unwrap_or(u64::MAX);
        if live >= capacity.live_intents.saturating_mul(factor) {
            return Err(NodeRefusal::unavailable(
                "too many live intents",
                "wait until some expire, or raise limits.live_intents",
            ));
        }
        (capacity.check_space)()?;

        let seen = SeenIntent {
            intent: digest,
            first_seen: now.wall_time(),
            witnessed_at: now.witnessed_time(),
            expires_at: intent.expires_at(),
            key,
            is_raw: payload.is_none(),
        };
        let mut rows = self.bind(limits, digest, Some(seen.clone())).into_rows();
        rows.extend(self.bind_attempt(limits, attempt, false));
        if payload == Some(PayloadKind::Transfer) {
            rows.push(transfer_copy(signed));
        }
        Ok((seen, rows.into()))
    }

    /// Withdraws a request. There are no effects if it is unknown or already withdrawn. A transfer
    /// gets no further attempts, but those that are signed can still pay.
    pub(crate) fn withdraw(
        &mut self,
        limits: &LimitState,
        digest: RequestDigest,
    ) -> Result<Effects, NodeRefusal> {
        if limits.ledger().may_be_signed(&digest) {
            let message = "a share for this request may have left; it cannot be withdrawn";
            return Err(NodeRefusal::new(
                FailureCode::Conflict,
                message,
                "wait for the request to expire",
            )
            .with_cause(Cause::MayBeSigned));
        }
        if self.intents.get(&digest).is_none() || self.intents.withdrawn(&digest) {
            return Ok(Effects::default());
        }

        let record = IntentRecord::Withdrawn(digest);
        let rows = vec![intent_row(&record)];
        self.intents.record(record);
        Ok(rows.into())
    }

    /// Records a request if it is `unannounced`, and returns the rows that bind its idempotency
    /// key.
    pub(super) fn bind(
        &mut self,
        limits: &LimitState,
        digest: RequestDigest,
        unannounced: Option<SeenIntent>,
    ) -> Effects {
        let mut rows = Vec::new();
        // A known request's row is rewritten, to record that a share may have been released.
        let known = self.intents.get(&digest).cloned();
        if let Some(seen) = unannounced.clone().or(known) {
            rows.push(bind_key(&seen, self.may_be_signed(limits, digest.into())));
        }

        if let Some(seen) = unannounced {
            let record = IntentRecord::Announced(seen);
            rows.push(intent_row(&record));
            self.intents.record(record);
        }
        rows.into()
    }

    /// Records the time of a verified approval.
    pub(super) fn record_approval(&mut self, seen: SeenApproval) -> Effects {
        let record = IntentRecord::Approved(seen);
        let rows = vec![intent_row(&record)];
        self.intents.record(record);
        rows.into()
    }

    /// Returns the time at which this node first saw a request or an approval. It is derived from
    /// the witnessed time, so that setting the wall clock shortens no delay.
    pub(super) fn own_first_seen(&self, now: Now, digest: &[u8; 32]) -> Option<WallTime> {
        let request = RequestDigest::from_bytes(*digest);
        let of_request = self.intents.get(&request).map(|seen| seen.witnessed_at);
        let of_approval = || self.intents.approval(digest).map(|seen| seen.witnessed_at);
        of_request.or_else(of_approval).map(|time| now.to_wall(time))
    }

    /// Returns the latest first-seen time in `threshold` acknowledgements by distinct committee
    /// members that are not `retired`. At most `threshold - 1` of them are dishonest, so it is not
    /// earlier than an honest one.
    pub(super) fn acknowledged_time(
        &self,
        now: Now,
        digest: &[u8; 32],
        acknowledgements: &[Bytes],
        public: &PublicKeyPackage,
        retired: &[NodeId],
        peer_times: &mut PeerTimes,
    ) -> Option<WallTime> {
        let threshold = public.params().threshold();
        let local = &self.local;
        let cluster = local.cluster.cluster_id.as_str();

        let mut times: BTreeMap<NodeId, WallTime> = BTreeMap::new();
        for bytes in acknowledgements {
            let Some((node, intent)) = FirstSeenAcknowledgement::about(bytes) else { continue };
            let node = NodeId::from_bytes(node);
            if intent != *digest || public.index_of(&node).is_none() || retired.contains(&node) {
                continue;
            }
            let Some(member) = local.roster.get(&node) else { continue };
            let verified = FirstSeenAcknowledgement::decode_time(bytes, cluster, &member.identity);
            let Some(acknowledgement) = verified else { continue };

            let first_seen = WallTime::from_ms(acknowledgement.first_seen_ms);
            let latest = times.entry(node).or_insert(first_seen);
            *latest = first_seen.max(*latest);
            peer_times.push((node, first_seen));
        }

        // A clock that was set ahead would overstate how long the request has waited.
        let is_certain = now.wall_time() - now.certain_time() <= MAX_SKEW;
        if !is_certain || times.len() < usize::from(threshold) {
            return None;
        }

        // With surplus acknowledgements, use the earliest `threshold`, which any honest caller
        // could have presented.
        let mut earliest: Vec<WallTime> = times.into_values().collect();
        earliest.sort_unstable();
        earliest.get(usize::from(threshold).saturating_sub(1)).copied()
    }
}
