//! Announces requests to the nodes, collects their first-seen acknowledgements (`Receipt` on the
//! wire), and withdraws requests.

use std::{sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_policy::{
    evaluate::Approved,
    internal::transfers::{PayloadKind, acknowledgement_quorum, obligations},
};
use quorate_proto::{
    internal::cause::Cause,
    link::Receipt,
    v1::{self, coordinator_frame, node_frame},
};

use super::Requests;
use crate::{
    clock,
    engine::deadlines::Wake,
    keys::Key,
    links::{CallError, Link},
    store::{Record, RequestId, transfers::kind_of},
};

/// Timeout for a node to store an announcement.
pub(super) const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(5);

impl Requests {
    /// Announces a request to every connected node. The others are told when they connect.
    pub(super) fn announce(self: &Arc<Self>, record: &Arc<Record>) {
        for link in self.links.all() {
            self.announce_to(&link, record);
        }
    }

    /// Announces a request to one node, unless that node has already acknowledged it.
    pub(super) fn announce_to(self: &Arc<Self>, link: &Arc<Link>, record: &Arc<Record>) {
        if kind_of(record) == Some(PayloadKind::Transfer) {
            // The answers of all nodes are counted together.
            self.deadlines.add(0, Wake::Announcement(record.id));
        } else if !record.receipts.contains_key(&link.index()) {
            let (requests, link, record) = (Arc::clone(self), Arc::clone(link), Arc::clone(record));
            self.tasks.spawn(async move { requests.collect_acknowledgement(&link, &record).await });
        }
    }

    async fn collect_acknowledgement(&self, link: &Link, record: &Record) {
        if let Ok(receipt) = self.request_acknowledgement(link, record).await {
            self.store_acknowledgement(link, record.id, receipt).await;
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
        let (id, signed_intent) = (record.id, record.status.signed_intent.clone());
        let announce = v1::Announce { signed_intent, ..v1::Announce::default() };
        match link.call(coordinator_frame::Body::Announce(announce), ANNOUNCE_TIMEOUT).await {
            Ok(node_frame::Body::Receipt(receipt)) => {
                return self.verify_acknowledgement(link, id, receipt).ok_or(Cause::Unspecified);
            }
            Ok(_) => {
                tracing::warn!(node = link.index(), "unexpected response type to an announcement");
            }
            Err(CallError::Gone) => {}
            Err(error) => {
                tracing::warn!(request = %id, node = link.index(), %error, "failed to announce the request");
                if let CallError::Refused(_, cause) = error {
                    return Err(cause);
                }
            }
        }
        Err(Cause::Unspecified)
    }

    /// Announces a request to more quota holders if its signers and acknowledgements so far are
    /// too few. A majority must record its idempotency key, and a strict rule can demand more for
    /// an attempt's conflict keys.
    pub(super) async fn collect_acknowledgements(
        &self,
        record: &Arc<Record>,
        key: &Key,
        approved: &Approved,
    ) -> Arc<Record> {
        let keepers = self.governance.quota_holders();
        let Some(keepers) = keepers.at(clock::now_ms()) else {
            return Arc::clone(record);
        };
        let members = key.package.nodes().values();
        let members = members.filter_map(|node| self.links.roster().index(node));
        let others = members.filter(|index| !keepers.contains(&index.get()));
        let threshold = usize::from(key.package.params().threshold());
        let signers = threshold.saturating_sub(others.count());
        let receipts = record.receipts.keys().filter(|node| keepers.contains(node));
        let noted = signers.max(receipts.count());
        let obligations = obligations(approved);
        let highest = key.package.params().threshold().max(self.cluster.threshold);
        let is_strict = obligations.is_some_and(|it| it.is_strict);
        // Nodes also count the quota holders of when a transfer was made, so a retry asks all.
        let asks_all =
            obligations.is_some() && self.live().get(&record.id).is_some_and(|live| live.tries > 0);
        if !asks_all && noted >= acknowledgement_quorum(keepers.len(), highest, is_strict) {
            return Arc::clone(record);
        }
        let links = self.links.all().into_iter();
        let silent = links.filter(|link| {
            (asks_all || keepers.contains(&link.index()))
                && !record.receipts.contains_key(&link.index())
        });
        let asked =
            silent.map(|link| async move { self.collect_acknowledgement(&link, record).await });
        futures_util::future::join_all(asked).await;
        self.peek(record.id).unwrap_or_else(|| Arc::clone(record))
    }

    /// Returns an acknowledgement if it is for this request and validly signed by this node.
    fn verify_acknowledgement(
        &self,
        link: &Link,
        id: RequestId,
        receipt: v1::Receipt,
    ) -> Option<Bytes> {
        let bytes = receipt.signed_receipt;
        let cluster = self.cluster.cluster_id.as_str();
        let member = self.links.roster().get(&link.node());
        let receipt =
            member.and_then(|member| Receipt::decode_time(&bytes, cluster, &member.identity));
        let valid = receipt.is_some_and(|receipt| {
            receipt.intent == *id.as_bytes() && receipt.node_id == *link.node().as_bytes()
        });
        if !valid {
            tracing::warn!(request = %id, node = link.index(), "dropped an invalid first-seen acknowledgement");
        }
        valid.then_some(bytes)
    }

    /// Stores a verified acknowledgement.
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
            let _unheard = link.tell(coordinator_frame::Body::Withdraw(withdraw));
        }
    }

    /// Handles an unsolicited first-seen acknowledgement.
    pub(in crate::engine) fn on_acknowledgement(
        self: &Arc<Self>,
        link: &Arc<Link>,
        receipt: v1::Receipt,
    ) {
        let Some((_, intent)) = Receipt::about(&receipt.signed_receipt) else {
            return;
        };
        let (requests, link) = (Arc::clone(self), Arc::clone(link));
        let id = RequestId::from_bytes(intent);
        if self.peek(id).is_some() {
            self.tasks.spawn(async move {
                if let Some(receipt) = requests.verify_acknowledgement(&link, id, receipt) {
                    requests.store_acknowledgement(&link, id, receipt).await;
                }
            });
        }
    }
}
