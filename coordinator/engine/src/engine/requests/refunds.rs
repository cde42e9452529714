//! Refunds the quota of requests that ended without a signature after nodes had been asked to sign.
//!
//! Any node may have released a signature share, so every member of the key must first give a
//! non-signing commitment (`Waiver` on the wire). A quota holder that does not know the members
//! requires one from every other node. A disconnected node is asked again when it reconnects.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    store::{RequestId, StoreError},
    transfer_machine::closing_run::NonSigningOutcome,
};
use quorate_proto::{
    cause::Cause,
    convert::reshare::{sharing_of, sharing_to_wire},
    link::NonSigningCommitment,
    non_signing::NonSigningSubject,
    v1::{self, FailureCode, coordinator_frame, node_frame},
};

use super::{Requests, decode_stored_intent};
use crate::{
    clock,
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// Timeout for a node to store its commitment or a refund.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(5);

impl Requests {
    /// Removes expired reservations, queries those of the nodes, and retries outstanding refunds.
    pub(super) async fn reconcile_quota(self: Arc<Self>) {
        if let Err(error) = self.store.forget(clock::now_ms()).await {
            tracing::warn!(%error, "failed to remove expired quota reservations");
        }
        // A node that did not answer a signing request may or may not have reserved quota.
        self.refresh_quota_usage(&self.limit_counters()).await;
        self.refund_outstanding().await;
    }

    /// Makes every refund that is possible now.
    pub(super) async fn refund_outstanding(&self) {
        let _one_at_a_time = self.refunding.lock().await;
        let unrefunded = match self.store.owed(clock::now_ms()).await {
            Ok(unrefunded) => unrefunded,
            Err(error) => {
                tracing::warn!(%error, "failed to read outstanding refunds");
                return;
            }
        };
        for id in unrefunded {
            if let Err(error) = self.refund(id).await {
                tracing::warn!(request = %id, %error, "failed to refund a request's quota");
            }
        }
    }

    async fn refund(&self, id: RequestId) -> Result<(), StoreError> {
        let signed = decode_stored_intent(&self.store.request(id).await?)?;
        let Some(key) = self.key_lifecycle.keys().of_intent(&signed) else {
            return Ok(());
        };

        let subject = NonSigningSubject { signed, round: None };
        match self.collect_non_signing_commitments(&key, &subject).await {
            NonSigningOutcome::Unknown => Ok(()),
            NonSigningOutcome::MayBeSigned { refusals } => {
                let node = refusals.keys().next();
                tracing::warn!(request = %id, node, "a failed request may have been signed; its quota stays reserved");
                self.store.keep(id, clock::now_ms()).await
            }
            NonSigningOutcome::Committed(commitments) => {
                let reserved_until_ms = self.broadcast_refund(id, commitments).await;
                let complete = self.store.give_back(id, reserved_until_ms, clock::now_ms()).await?;
                self.feed.notify();
                tracing::info!(request = %id, complete, "refunded the quota of a failed request");
                Ok(())
            }
        }
    }

    /// Asks every node for a non-signing commitment. Asks none while a member of the key is
    /// disconnected.
    pub(super) async fn collect_non_signing_commitments(
        &self,
        key: &Key,
        subject: &NonSigningSubject,
    ) -> NonSigningOutcome {
        let is_member = |link: &Link| key.package.index_of(&link.node()).is_some();
        if !key.package.nodes().values().all(|node| self.links.by_node(node).is_some()) {
            return NonSigningOutcome::Unknown;
        }

        let links = self.links.all();
        let id = RequestId::from_bytes(subject.id());
        let asked = links.iter().map(|link| async move {
            let sharing = sharing_to_wire(sharing_of(&key.package));
            (link, link.request_non_signing_commitment(subject, sharing, NODE_TIMEOUT).await)
        });

        // A node without the key objects to the end of a round only if it may have signed in it.
        let objects = |link: &Link, cause| {
            subject.round.is_none() || is_member(link) || cause == Cause::MayBeSigned
        };
        let mut commitments = Vec::with_capacity(links.len());
        let mut refusals = BTreeMap::new();
        let mut is_member_missing = false;
        for (link, answer) in join_all(asked).await {
            match answer {
                Ok(commitment) if self.is_non_signing_commitment(id, key, link, &commitment) => {
                    commitments.push(commitment);
                }
                Ok(_) => {
                    tracing::warn!(request = %id, node = link.index(), "dropped an invalid non-signing commitment");
                    is_member_missing |= is_member(link);
                }
                Err(CallError::Refused(failure, cause))
                    if failure.code() == FailureCode::Conflict && objects(link, cause) =>
                {
                    refusals.insert(link.index(), cause);
                }
                Err(error) => {
                    tracing::info!(request = %id, node = link.index(), %error, "no non-signing commitment from this node");
                    is_member_missing |= is_member(link);
                }
            }
        }

        if !refusals.is_empty() {
            NonSigningOutcome::MayBeSigned { refusals }
        } else if is_member_missing {
            NonSigningOutcome::Unknown
        } else {
            NonSigningOutcome::Committed(commitments)
        }
    }

    /// Returns whether a commitment is signed by this node, for this request and the key's active
    /// sharing.
    fn is_non_signing_commitment(
        &self,
        id: RequestId,
        key: &Key,
        link: &Link,
        commitment: &[u8],
    ) -> bool {
        let Some(commitment) = NonSigningCommitment::decode(commitment) else {
            return false;
        };
        let member = self.links.roster().get(&link.node());
        let is_signed = member.is_some_and(|member| {
            let digest = commitment.digest(self.links.cluster_id());
            member.identity.verify(&digest, &commitment.signature)
        });
        commitment.intent == *id.as_bytes()
            && commitment.node_id == *link.node().as_bytes()
            && commitment.key_id == *key.id().as_bytes()
            && commitment.sharing == key.epoch_and_attempt()
            && is_signed
    }

    /// Sends all commitments to every connected node. Returns until when each still holds a
    /// reservation; zero for none.
    async fn broadcast_refund(&self, id: RequestId, commitments: Vec<Bytes>) -> BTreeMap<u16, u64> {
        let refund = v1::Refund {
            intent_digest: Bytes::copy_from_slice(id.as_bytes()),
            waivers: commitments,
        };
        let links = self.links.all();
        let asked = links.iter().map(|link| {
            let body = coordinator_frame::Body::Refund(refund.clone());
            async move { (link.index(), link.call(body, NODE_TIMEOUT).await) }
        });

        let mut reserved_until_ms = BTreeMap::new();
        for (node, answer) in join_all(asked).await {
            match answer {
                Ok(node_frame::Body::Kept(answer)) => {
                    reserved_until_ms.insert(node, answer.until_ms);
                }
                Ok(_) => tracing::warn!(request = %id, node, "unexpected response type"),
                Err(error) => {
                    tracing::warn!(request = %id, node, %error, "refund failed; the node keeps its reservation for now");
                }
            }
        }
        reserved_until_ms
    }
}
