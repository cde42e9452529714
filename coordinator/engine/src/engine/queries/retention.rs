//! Keeps the store small: old requests and events are written to archive files, flushed, and then
//! deleted from the store.
//!
//! A crash in between leaves a row in both places. It is then archived again as an identical line,
//! so duplicate lines can be ignored.

use std::{sync::Arc, time::Duration};

use quorate_coordinator_store::store::{EventRow, Record, StoreError};

use self::files::Archive;
use super::Queries;
use crate::clock;

mod files;
mod lines;

/// Interval between retention passes.
const INTERVAL: Duration = Duration::from_secs(600);
/// Delay between batches while work remains, to give callers priority.
const BATCH_DELAY: Duration = Duration::from_millis(200);
/// Maximum lines per batch.
const BATCH_LINES: u32 = 256;
/// Maximum bytes of the rows from which a batch is built.
const BATCH_BYTES: usize = 4 << 20;
/// Maximum requests deleted in one store transaction, which blocks callers' transactions.
const STEP: u8 = 32;

impl Queries {
    /// Archives and deletes old rows until shutdown.
    pub(in crate::engine) async fn run_retention(self: Arc<Self>) {
        let archive = Archive::new(&self.config.retention.archive);
        loop {
            let pause = match self.archive_batch(&archive).await {
                Ok(true) => BATCH_DELAY,
                Ok(false) => INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "archiving failed; will retry");
                    INTERVAL
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.stopping.cancelled() => return,
            }
        }
    }

    /// Runs one batch and returns whether more work may remain. Does nothing while the clock is not
    /// trusted.
    async fn archive_batch(&self, archive: &Archive) -> Result<bool, StoreError> {
        if clock::check_trusted().is_err()
            || !self.store.leads()
            || !self.audit.events_are_copied().await
        {
            return Ok(false);
        }

        let now_ms = clock::now_ms();
        let has_archived_requests = self.archive_finished_requests(archive, now_ms).await?;
        let has_archived_events = self.archive_events(archive, now_ms).await?;
        let expired_keys = self.expire_idempotency_keys(now_ms).await?;
        Ok(has_archived_requests || has_archived_events || expired_keys > 0)
    }

    /// Deletes archived requests whose idempotency keys have outlived the policy's retention
    /// period. Returns their number.
    async fn expire_idempotency_keys(&self, now_ms: u64) -> Result<usize, StoreError> {
        let Ok(policy) = self.governance.policy_at(now_ms) else {
            return Ok(0);
        };
        let before_ms = now_ms.saturating_sub(policy.document().names().as_ms());
        self.store.forget_archived(before_ms, STEP.into(), now_ms).await
    }

    async fn archive_finished_requests(
        &self,
        archive: &Archive,
        now_ms: u64,
    ) -> Result<bool, StoreError> {
        let before_ms = now_ms.saturating_sub(self.config.retention.requests_ms);
        let mut ended = self.store.ended(before_ms, BATCH_LINES, BATCH_BYTES).await?;
        let line = |record: &Record| (record.status.created_ms, lines::request(record));
        archive.add("requests", ended.iter().map(line)).await?;

        let mut archived = 0_usize;
        while !ended.is_empty() {
            let later = ended.split_off(ended.len().min(STEP.into()));
            archived = archived.saturating_add(self.store.archive(ended, now_ms).await?);
            ended = later;
        }
        if archived > 0 {
            tracing::info!(archived, "finished requests were archived");
        }
        Ok(archived > 0)
    }

    async fn archive_events(&self, archive: &Archive, now_ms: u64) -> Result<bool, StoreError> {
        let before_ms = now_ms.saturating_sub(self.config.retention.events_ms);
        let mut rows = self.store.events(0, BATCH_LINES).await?;
        let due = rows.iter().take_while(|row| row.at_ms < before_ms).count();
        rows.truncate(due);

        let line = |row: &EventRow| (row.at_ms, lines::event(row));
        archive.add("events", rows.iter().map(line)).await?;
        let Some(last) = rows.pop() else {
            return Ok(false);
        };
        self.store.cut_trail(last, now_ms).await?;
        Ok(true)
    }
}
