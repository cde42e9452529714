//! Scheduled refreshes, by the policy's interval or after an import. They need no approvers: the
//! coordinator starts them when they are due, and every node checks them against its own policy and
//! clock. An overdue refresh raises an alert.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use prost::bytes::Bytes;
use quorate_core::id::{KeyId, NodeId};
use quorate_policy::governance::{SCHEDULED_ATTEMPTS, refresh_every};
use quorate_proto::{
    states::{OperationStage, OperationState, Stateful as _},
    v1::{self, FailureCode},
};
use tokio_util::sync::CancellationToken;

use super::{
    OperationId, SCHEDULED,
    reshares::{Pairs, ReshareAuthority},
};
use crate::{clock, engine::key_lifecycle::KeyLifecycle, keys::Key};

/// Minimum grace period, in milliseconds. A refresh is overdue once it is late by this and by a
/// tenth of its interval.
const GRACE_MS: u64 = 30_000;
/// Minimum delay after a failed scheduled refresh, in milliseconds.
const PAUSE_MS: u64 = 60_000;

/// The refresh schedule of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine::key_lifecycle) struct RefreshSchedule {
    pub(in crate::engine::key_lifecycle) every_ms: u64,
    pub(in crate::engine::key_lifecycle) due_ms: u64,
    pub(in crate::engine::key_lifecycle) overdue: bool,
}

impl RefreshSchedule {
    fn new(every_ms: u64, since_ms: u64, now_ms: u64) -> Self {
        let due_ms = since_ms.saturating_add(every_ms);
        let grace_ms = (every_ms / 10).max(GRACE_MS);
        Self { every_ms, due_ms, overdue: now_ms > due_ms.saturating_add(grace_ms) }
    }
}

/// A scheduled refresh that is stored and has not started.
struct QueuedRefresh {
    id: OperationId,
    key: KeyId,
    stop: CancellationToken,
}

/// Returns whether a key still has the shares that its dealer made.
fn is_imported_sharing(key: &Key) -> bool {
    key.row.imported && key.package.epoch().0 == 0
}

/// Returns whether a key was aborted before its first attempt, as `skip_key` does.
fn was_skipped(key: &v1::OrderKey) -> bool {
    key.attempt == 0
        && key.failure.as_ref().is_some_and(|failure| failure.code() == FailureCode::Aborted)
}

/// Sorts refreshes so that the key which failed most recently is last. A key that always fails then
/// cannot starve the others. A skip does not count: it would restore the order of the failed pass.
fn sort_by_last_failure(refreshes: &mut [QueuedRefresh], history: &[v1::OrderKey]) {
    let mut last_failures: BTreeMap<&[u8], u64> = BTreeMap::new();
    for key in history {
        if key.is(OperationStage::Failed) && !was_skipped(key) {
            let last_ms = last_failures.entry(key.key_id.as_ref()).or_default();
            *last_ms = key.ended_ms.max(*last_ms);
        }
    }

    refreshes.sort_by_key(|refresh| last_failures.get(refresh.key.as_bytes().as_slice()).copied());
}

impl KeyLifecycle {
    /// Returns a key's refresh schedule: at once for an imported key, otherwise by the policy in
    /// force. Returns `None` if the policy has no interval for the key.
    pub(in crate::engine::key_lifecycle) fn refresh_schedule(
        &self,
        key: &Key,
        now_ms: u64,
    ) -> Option<RefreshSchedule> {
        if key.ended {
            return None;
        }
        if is_imported_sharing(key) {
            return Some(RefreshSchedule::new(0, key.since_ms, now_ms));
        }

        let policy = self.governance.policy_at(now_ms).ok()?;
        let every = refresh_every(policy.document(), key.id().as_bytes())?;
        Some(RefreshSchedule::new(every.as_ms(), key.since_ms, now_ms))
    }

    /// Starts the refreshes that are due and possible, and raises an alert for overdue ones.
    pub(super) async fn start_due_refreshes(self: &Arc<Self>) {
        let now_ms = clock::now_ms();
        let busy = self.operations.busy();
        let mut committees: BTreeMap<BTreeSet<NodeId>, Vec<QueuedRefresh>> = BTreeMap::new();
        for key in self.keys.all() {
            let Some(schedule) = self.refresh_schedule(&key, now_ms) else {
                continue;
            };
            self.alert_if_overdue(&key, schedule).await;
            if now_ms < schedule.due_ms
                || busy.contains_key(&key.id())
                || !self.can_refresh(&key, now_ms)
            {
                continue;
            }

            let Some(refresh) = self.queue_refresh(&key, now_ms).await else {
                continue;
            };
            if key.package.purpose().needs_pairs() {
                let committee = key.package.nodes().values().copied().collect();
                committees.entry(committee).or_default().push(refresh);
            } else {
                self.spawn_refresh(refresh);
            }
        }

        for mut refreshes in committees.into_values() {
            let statuses = self.operations.statuses().into_values();
            let history: Vec<v1::OrderKey> = statuses.flat_map(|status| status.keys).collect();
            sort_by_last_failure(&mut refreshes, &history);
            self.tasks.spawn(Arc::clone(self).refresh_committee(refreshes));
        }
    }

    /// Refreshes the due ECDSA keys of one committee. The first renews the pair setups, and the
    /// others wait for it, because nodes refuse to keep the old ones. If it fails, they are
    /// skipped: trying each would keep them busy and delay the replacement of an absent node.
    async fn refresh_committee(self: Arc<Self>, refreshes: Vec<QueuedRefresh>) {
        let mut refreshes = refreshes.into_iter();
        let Some(first) = refreshes.next() else {
            return;
        };
        let is_renewed = self.run_refresh(first, Pairs::Create).await;

        for refresh in refreshes {
            if is_renewed {
                self.spawn_refresh(refresh);
            } else if !self.stopping.is_cancelled() {
                self.skip_key(&refresh.id, &refresh.key).await;
                self.finish_operation(&refresh.id).await;
            }
        }
    }

    /// Starts a refresh that renews no pair setups.
    fn spawn_refresh(self: &Arc<Self>, refresh: QueuedRefresh) {
        let lifecycle = Arc::clone(self);
        self.tasks.spawn(async move { lifecycle.run_refresh(refresh, Pairs::Reuse).await });
    }

    /// Runs a refresh to its end. Returns whether the shares were replaced.
    async fn run_refresh(self: &Arc<Self>, refresh: QueuedRefresh, pairs: Pairs) -> bool {
        let QueuedRefresh { id, key, stop } = refresh;
        let authority = ReshareAuthority::Scheduled(pairs);
        let is_done = self.run_key(&id, &key, &authority, pairs, &stop).await;
        self.finish_operation(&id).await;
        is_done
    }

    /// Returns whether all members are connected, an attempt is left, and no scheduled refresh of
    /// this sharing has failed recently.
    fn can_refresh(&self, key: &Key, now_ms: u64) -> bool {
        let key_id = key.id();
        let epoch = key.package.epoch().0.saturating_add(1);
        let is_same_refresh = |other: &v1::OrderKey| {
            other.key_id.as_ref() == key_id.as_bytes() && other.epoch == epoch
        };
        let is_recent_try = |status: &v1::OrderStatus| {
            status.kind == SCHEDULED
                && status.keys.iter().any(is_same_refresh)
                && status.updated_ms.saturating_add(PAUSE_MS) > now_ms
        };

        self.links.connected_members(&key.package).len() == key.package.nodes().len()
            && self.next_attempt(&key_id, epoch) <= SCHEDULED_ATTEMPTS
            && !self.operations.statuses().values().any(is_recent_try)
    }

    /// Raises an alert when a refresh becomes overdue.
    async fn alert_if_overdue(&self, key: &Key, schedule: RefreshSchedule) {
        let key_id = key.id();
        if !schedule.overdue {
            self.operations.overdue.lock().remove(&key_id);
            return;
        }
        if !self.operations.overdue.lock().insert(key_id) {
            return;
        }

        tracing::error!(key = %key.row.name, due_ms = schedule.due_ms, "alert: the refresh of a key is overdue");
        let detail = serde_json::json!({
            "what": "refresh overdue",
            "key": hex::encode(key_id),
            "name": key.row.name,
            "due_ms": schedule.due_ms,
        });
        if let Err(error) = self.store.note("alert", None, detail, clock::now_ms()).await {
            tracing::error!(%error, "failed to store an alert");
        }
    }

    /// Stores and claims the operation of a due refresh.
    async fn queue_refresh(&self, key: &Key, now_ms: u64) -> Option<QueuedRefresh> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).ok()?;
        let id = OperationId::from_bytes(random);

        let key_id = key.id();
        let reason = if is_imported_sharing(key) {
            "which a dealer brought"
        } else {
            "as the policy's refresh_every says"
        };
        let queued = v1::OrderKey {
            key_id: Bytes::copy_from_slice(key_id.as_bytes()),
            name: key.row.name.clone(),
            epoch: key.package.epoch().0.saturating_add(1),
            stage: OperationStage::Queued.to_string(),
            ..Default::default()
        };

        let status = v1::OrderStatus {
            request_id: Bytes::copy_from_slice(id.as_bytes()),
            kind: SCHEDULED.to_owned(),
            state: OperationState::Running.to_string(),
            lines: vec![format!("refresh the shares of key {}, {reason}", key.row.name)],
            keys: vec![queued],
            total: 1,
            created_ms: now_ms,
            updated_ms: now_ms,
            ..Default::default()
        };

        self.track_operation(id, None, status);
        if let Err(error) = self.store_operation(&id).await {
            tracing::error!(%error, "failed to store a scheduled refresh");
            self.operations.table().remove(&id);
            return None;
        }
        tracing::info!(key = %key.row.name, "a refresh is due");

        let (_, stop) = self.operations.claim(&id)?;
        Some(QueuedRefresh { id, key: key_id, stop })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(key: u8, attempt: u32, code: FailureCode, ended_ms: u64) -> v1::OrderKey {
        v1::OrderKey {
            key_id: Bytes::copy_from_slice(&[key; 32]),
            attempt,
            stage: OperationStage::Failed.to_string(),
            failure: Some(v1::Failure::new(code, "the refresh failed")),
            ended_ms,
            ..Default::default()
        }
    }

    fn order_after(history: &[v1::OrderKey]) -> [u8; 3] {
        let mut refreshes = [1, 2, 3].map(|key| QueuedRefresh {
            id: OperationId::from_bytes([key; 32]),
            key: KeyId::from_bytes([key; 32]),
            stop: CancellationToken::new(),
        });
        sort_by_last_failure(&mut refreshes, history);
        refreshes.map(|refresh| refresh.key.as_bytes()[0])
    }

    #[test]
    fn a_key_that_failed_is_last_in_the_next_pass() {
        let skipped = |key, ended_ms| failed(key, 0, FailureCode::Aborted, ended_ms);
        assert_eq!(order_after(&[]), [1, 2, 3]);

        // A key can fail before its first attempt, so it may never use up its attempts.
        let mut history =
            vec![failed(1, 0, FailureCode::Version, 10), skipped(2, 11), skipped(3, 12)];
        assert_eq!(order_after(&history), [2, 3, 1]);

        history.extend([failed(2, 1, FailureCode::Aborted, 20), skipped(3, 21), skipped(1, 22)]);
        assert_eq!(order_after(&history), [3, 1, 2]);

        // Operations are listed by their random ids, not by time.
        history.insert(0, failed(1, 0, FailureCode::Version, 30));
        assert_eq!(order_after(&history), [3, 2, 1]);
    }

    #[test]
    fn a_refresh_is_due_after_its_interval_and_overdue_a_while_later() {
        let day = 86_400_000;
        let at = |now_ms| RefreshSchedule::new(day, 1_000, now_ms);
        assert_eq!(at(0).due_ms, day + 1_000);
        assert!(!at(day + 1_000).overdue);
        assert!(!at(day + day / 10 + 1_000).overdue);
        assert!(at(day + day / 10 + 1_001).overdue);
        assert!(
            !RefreshSchedule::new(10_000, 0, 40_000).overdue
                && RefreshSchedule::new(10_000, 0, 40_001).overdue
        );
    }
}
