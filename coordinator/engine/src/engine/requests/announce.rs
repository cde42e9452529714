//! Announces requests to the nodes, collects their acknowledgements, and withdraws requests.
//!
//! A node that gets an announcement binds the request's idempotency key and, for an attempt, its
//! conflict keys. It answers with a signed first-seen acknowledgement (`Receipt` on the wire).
//!
//! To *bind* a key is to record what it is used for and to refuse any conflicting use. An *attempt*
//! is the relayer's request to sign a transaction for transfers. *Quota holders* are the nodes that
//! enforce the rolling limits. A *quorum* is a majority of them, or more under a strict rule. The
//! type `Key` is unrelated to these keys: it is the signing key.
//!
//! # Invariants
//!
//! 1. **A request is signed only if a quorum of quota holders has bound its keys**, by signing or
//!    by acknowledging it. Any two quorums intersect, so no key serves two conflicting requests. The
//!    nodes enforce this; the coordinator only collects the acknowledgements that they will demand.
//! 2. **An acknowledgement is stored only if the node that sent it signed it for this request.**
//! 3. **A node's first stored acknowledgement stays**, and is in the store before it is in memory.
//!    Announcing twice is therefore harmless.
//!
//! A transfer needs acknowledgements from a majority before any attempt is made; see
//! [`super::transfers::announce`].

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    store::{Record, RequestId},
    transfer_machine::kind_of,
};
use quorate_policy::{
    evaluate::{Approved, entry::obligations},
    payload::PayloadKind,
    transfers::rounds::acknowledgement_quorum,
};
use quorate_proto::{
    cause::Cause,
    link::FirstSeenAcknowledgement,
    v1::{self, coordinator_frame, node_frame},
};

use super::Requests;
use crate::{
    clock,
    engine::deadlines::{AT_ONCE, Wake},
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// Timeout for a node to store an announcement.
pub(super) const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns whether a node's acknowledgement of a request is stored.
pub(super) fn has_acknowledged(link: &Link, record: &Record) -> bool {
    record.receipts.contains_key(&link.index())
}

impl Requests {
    /// Announces a request to every connected node. The others are told when they connect.
    pub(super) fn announce(self: &Arc<Self>, record: &Arc<Record>) {
        for link in self.links.all() {
            self.announce_to(&link, record);
        }
    }

    /// Announces a request to one node, unless that node has already acknowledged it, and then
    /// forwards its approvals.
    pub(super) fn announce_to(self: &Arc<Self>, link: &Arc<Link>, record: &Arc<Record>) {
        if kind_of(record) == Some(PayloadKind::Transfer) {
            // A transfer is announced to all nodes at once, because their answers form one tally.
            self.deadlines.add(AT_ONCE, Wake::Announcement(record.id));
        } else if has_acknowledged(link, record) {
            self.forward_approvals(record);
        } else {
            let requests = Arc::clone(self);
            let link = Arc::clone(link);
            let record = Arc::clone(record);
            self.tasks.spawn(async move {
                requests.collect_acknowledgement(&link, &record).await;
                // An approval may have arrived meanwhile, which the node refused as unknown.
                if let Some(record) = requests.peek(record.id) {
                    requests.forward_approvals(&record);
                }
            });
        }
    }

    /// Collects the acknowledgements that a request still needs to be signed (invariant 1), and
    /// returns the request with them. The `reserving` holders will sign it or acknowledge it with
    /// their reservation proofs.
    pub(super) async fn collect_acknowledgements(
        &self,
        record: &Arc<Record>,
        key: &Key,
        approved: &Approved,
        reserving: &BTreeSet<u16>,
    ) -> Arc<Record> {
        let mut links = self.links.all();
        links.retain(|link| !has_acknowledged(link, record));

        // A try may have failed for want of one. A reserving holder can give an invalid one, so
        // none is counted on again. An attempt also needs a quorum of each earlier set of quota
        // holders since its transfers were created, so then every node is asked.
        let has_failed = self.has_failed_before(record.id);
        let is_failed_attempt = has_failed && obligations(approved).is_some();
        if !is_failed_attempt {
            let counted_on = if has_failed { &BTreeSet::new() } else { reserving };
            if self.has_acknowledgement_quorum(record, key, approved, counted_on) {
                return Arc::clone(record);
            }
            let history = self.governance.quota_holders();
            let now_ms = clock::now_ms();
            links.retain(|link| {
                history.sets(now_ms, now_ms).any(|list| list.contains(&link.index()))
            });
        }

        join_all(links.iter().map(|link| self.collect_acknowledgement(link, record))).await;
        self.peek(record.id).unwrap_or_else(|| Arc::clone(record))
    }

    /// Returns whether the quorum is certain with any signers, once the `expected` nodes have
    /// acknowledged the request too.
    pub(super) fn has_acknowledgement_quorum(
        &self,
        record: &Record,
        key: &Key,
        approved: &Approved,
        expected: &BTreeSet<u16>,
    ) -> bool {
        let threshold = key.package.params().threshold().max(self.cluster.threshold);
        let is_strict = obligations(approved).is_some_and(|obligations| obligations.is_strict);
        let is_counted =
            |node: &&u16| record.receipts.contains_key(*node) || expected.contains(*node);
        let has_quorum = |holders: &BTreeSet<u16>| {
            let quorum = acknowledgement_quorum(holders.len(), threshold, is_strict);
            let acknowledged = holders.iter().filter(is_counted).count();
            // The two counts cannot be added, because the signers may be the nodes that acknowledged.
            acknowledged >= quorum || self.fewest_holders_among_signers(key, holders) >= quorum
        };

        // Signers demand a quorum of each list that is still open, too.
        let now_ms = clock::now_ms();
        let history = self.governance.quota_holders();
        history.sets(now_ms, now_ms).all(has_quorum)
    }

    /// Returns the number of quota holders that every set of signers of this key includes.
    fn fewest_holders_among_signers(&self, key: &Key, holders: &BTreeSet<u16>) -> usize {
        let members = key.package.nodes().values();
        let members = members.filter_map(|node| self.links.roster().index(node));
        let non_holders = members.filter(|index| !holders.contains(&index.get())).count();
        key.threshold().saturating_sub(non_holders)
    }

    /// Announces a request to a node, and stores its acknowledgement if it gives one.
    async fn collect_acknowledgement(&self, link: &Link, record: &Record) {
        if let Ok(acknowledgement) = self.request_acknowledgement(link, record).await {
            self.store_acknowledgement(link, record.id, acknowledgement).await;
        }
    }

    /// Announces a request to a node, and returns its verified acknowledgement.
    ///
    /// # Errors
    /// The cause of the node's refusal; [`Cause::Unspecified`] for any other failure.
    pub(super) async fn request_acknowledgement(
        &self,
        link: &Link,
        record: &Record,
    ) -> Result<Bytes, Cause> {
        let id = record.id;
        let signed_intent = record.status.signed_intent.clone();
        let announce = v1::Announce { signed_intent, ..v1::Announce::default() };
        match link.call(coordinator_frame::Body::Announce(announce), ANNOUNCE_TIMEOUT).await {
            // A node repeats its first acknowledgement, and a stored one has been verified.
            Ok(node_frame::Body::Receipt(answer))
                if record.receipts.get(&link.index()) == Some(&answer.signed_receipt) =>
            {
                Ok(answer.signed_receipt)
            }
            Ok(node_frame::Body::Receipt(answer)) => {
                self.verify_acknowledgement(link, id, answer).ok_or(Cause::Unspecified)
            }
            Ok(_) => {
                tracing::warn!(node = link.index(), "unexpected response type to an announcement");
                Err(Cause::Unspecified)
            }
            Err(CallError::Gone) => Err(Cause::Unspecified),
            Err(error) => {
                tracing::warn!(request = %id, node = link.index(), %error, "failed to announce the request");
                match error {
                    CallError::Refused(_, cause) => Err(cause),
                    _ => Err(Cause::Unspecified),
                }
            }
        }
    }

    /// Handles an unsolicited first-seen acknowledgement.
    pub(in crate::engine) fn on_acknowledgement(
        self: &Arc<Self>,
        link: &Arc<Link>,
        acknowledgement: v1::Receipt,
    ) {
        let Some((_, intent)) = FirstSeenAcknowledgement::about(&acknowledgement.signed_receipt)
        else {
            return;
        };
        let id = RequestId::from_bytes(intent);
        if self.peek(id).is_none() {
            return;
        }

        let requests = Arc::clone(self);
        let link = Arc::clone(link);
        self.tasks.spawn(async move {
            if let Some(bytes) = requests.verify_acknowledgement(&link, id, acknowledgement) {
                requests.store_acknowledgement(&link, id, bytes).await;
            }
        });
    }

    /// Returns an acknowledgement if this node signed it for this request (invariant 2).
    pub(super) fn verify_acknowledgement(
        &self,
        link: &Link,
        id: RequestId,
        acknowledgement: v1::Receipt,
    ) -> Option<Bytes> {
        let bytes = acknowledgement.signed_receipt;
        let cluster = self.cluster.cluster_id.as_str();
        let member = self.links.roster().get(&link.node());
        let verified = member.and_then(|member| {
            FirstSeenAcknowledgement::decode_time(&bytes, cluster, &member.identity)
        });
        if let Some(verified) = verified
            && verified.intent == *id.as_bytes()
            && verified.node_id == *link.node().as_bytes()
        {
            return Some(bytes);
        }

        tracing::warn!(request = %id, node = link.index(), "dropped an invalid first-seen acknowledgement");
        None
    }

    /// Stores a verified acknowledgement, then adds it to the live request (invariant 3).
    pub(super) async fn store_acknowledgement(&self, link: &Link, id: RequestId, bytes: Bytes) {
        if let Err(error) =
            self.store.add_receipt(id, link.index(), bytes.clone(), clock::now_ms()).await
        {
            tracing::warn!(request = %id, node = link.index(), %error, "failed to store a first-seen acknowledgement");
            return;
        }
        if let Some(live) = self.live().get_mut(&id) {
            let mut record = Record::clone(&live.record);
            record.receipts.entry(link.index()).or_insert(bytes);
            live.record = Arc::new(record);
        }
    }

    /// Tells the nodes that a request will not be signed.
    pub(super) fn withdraw(&self, record: &Record, reason: &str) {
        for link in self.links.all() {
            let withdraw = v1::Withdraw {
                intent_digest: record.status.request_id.clone(),
                reason: reason.to_owned(),
            };
            // A node that misses this drops the request when it expires.
            let _undelivered = link.tell(coordinator_frame::Body::Withdraw(withdraw));
        }
    }
}
