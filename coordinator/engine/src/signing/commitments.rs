//! Fetches FROST nonce commitments from the nodes, ahead of need or for a waiting signature.

use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_core::id::Purpose;
use quorate_proto::{
    batch::MAX_CALLS,
    convert::reshare::{sharing_of, sharing_to_wire},
    v1::{self, coordinator_frame, node_frame},
};

use super::{Signing, pools::PooledCommitment};
use crate::{
    keys::Key,
    links::{CallError, Link},
    tasks::join_all,
};

/// Maximum commitments per call, so that they fit under one batch signature and into one answer.
const PREPARE_MAX: usize = MAX_CALLS;

impl Signing {
    /// Fills the pools of the best-ranked signers up to `count` commitments. After a failure each
    /// task asks for its own.
    pub(super) async fn gather_commitments(&self, key: &Key, ranked: &[Arc<Link>], count: usize) {
        let fetches = ranked.iter().take(key.threshold()).map(|link| async move {
            let missing = count.saturating_sub(self.pools.depth(key, link));
            if missing > 0 {
                self.fetch_into_pool(key, link, missing).await;
            }
        });
        join_all(fetches).await;
    }

    /// Prefetches commitments for a request that is waiting for approvals.
    pub(crate) fn prefetch_commitments(self: &Arc<Self>, key: &Arc<Key>) {
        self.pools.want(key);
        for link in self.members(key) {
            self.refill(key, &link);
        }
    }

    /// Fetches commitments in the background if the pool of a key in use runs low.
    pub(crate) fn refill(self: &Arc<Self>, key: &Arc<Key>, link: &Arc<Link>) {
        // The nodes maintain the ECDSA pools among themselves.
        if matches!(key.package.purpose(), Purpose::Ecdsa | Purpose::EcdsaRaw) {
            return;
        }
        if key.package.index_of(&link.node()).is_none() {
            return;
        }

        let Some(count) =
            self.pools.begin_fill(key, link, self.config.nonces_low, self.config.nonces_high)
        else {
            return;
        };
        let signing = Arc::clone(self);
        let key = Arc::clone(key);
        let link = Arc::clone(link);
        self.tasks.spawn(async move {
            signing.fetch_into_pool(&key, &link, count.min(PREPARE_MAX)).await;
            signing.pools.end_fill(&key, &link);
        });
    }

    async fn fetch_into_pool(&self, key: &Key, link: &Link, count: usize) {
        match self.fetch(key, link, count).await {
            Ok(envelopes) => self.pool_commitments(key, link, envelopes).await,
            Err(error) => {
                tracing::debug!(node = link.index(), %error, "failed to fetch nonce commitments");
            }
        }
    }

    /// Fetches a commitment for a waiting signature. It bypasses the pool, where another request
    /// could take it.
    pub(super) async fn fetch_one(
        &self,
        key: &Key,
        link: &Link,
    ) -> Result<PooledCommitment, CallError> {
        let envelope = self.fetch(key, link, 1).await?.into_iter().next();
        envelope
            .and_then(|envelope| PooledCommitment::open(self.links.roster(), key, link, envelope))
            .ok_or(CallError::WrongKind)
    }

    /// Asks a node for commitments.
    async fn fetch(&self, key: &Key, link: &Link, count: usize) -> Result<Vec<Bytes>, CallError> {
        let prepare = coordinator_frame::Body::Prepare(v1::Prepare {
            key_id: Bytes::copy_from_slice(key.id().as_bytes()),
            epoch: key.package.epoch().0,
            count: u32::try_from(count).unwrap_or(u32::MAX),
            sharing: Some(sharing_to_wire(sharing_of(&key.package))),
        });
        let node_frame::Body::Commitments(answer) =
            link.call_or_mark_silent(prepare, self.config.answer_timeout).await?
        else {
            return Err(CallError::WrongKind);
        };
        Ok(answer.envelopes)
    }

    /// Verifies commitments and adds them to the pool, yielding to other tasks now and then.
    pub(super) async fn pool_commitments(&self, key: &Key, link: &Link, envelopes: Vec<Bytes>) {
        for envelope in envelopes.into_iter().take(PREPARE_MAX) {
            let Some(commitment) = PooledCommitment::open(self.links.roster(), key, link, envelope)
            else {
                tracing::warn!(
                    node = link.index(),
                    "dropped a nonce commitment that does not verify"
                );
                return;
            };
            self.pools.add(key, link, commitment, self.config.nonces_high);
            tokio::task::consume_budget().await;
        }
    }
}
