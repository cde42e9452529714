//! Keeps the store small. What ended long ago is written into files and flushed to disk there; then it is taken out of the store.
//!
//! A crash in between leaves it in both places. It is written once more then, in the same words, so that of two equal lines one is enough.

use std::{sync::Arc, time::Duration};

use self::files::Archive;
use super::Queries;
use crate::{
    clock,
    store::{EventRow, Record, StoreError},
};

mod files;
mod lines;

/// How often the store is looked through.
const PAUSE: Duration = Duration::from_secs(600);
/// The pause while there is more to be done. Callers come first.
const BREATH: Duration = Duration::from_millis(200);
/// Lines written at one time, and the bytes of what they are made from.
const BATCH: (u32, usize) = (256, 4 << 20);
/// Requests that one step of the store takes out; the steps of callers wait for it.
const STEP: u8 = 32;

impl Queries {
    /// Archives and forgets until shutdown.
    pub(in crate::engine) async fn retain(self: Arc<Self>) {
        let archive = Archive::new(&self.config.retention.archive);
        loop {
            let pause = match self.retain_some(&archive).await {
                Ok(true) => BREATH,
                Ok(false) => PAUSE,
                Err(error) => {
                    tracing::warn!(%error, "what has ended stays in the store for now");
                    PAUSE
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = self.stopping.cancelled() => return,
            }
        }
    }

    /// Does a part of the work. Whether there may be more. While the time is not believed nothing is old.
    async fn retain_some(&self, archive: &Archive) -> Result<bool, StoreError> {
        if clock::believed().is_err() || !self.store.leads() || !self.audit.trail_is_copied().await
        {
            return Ok(false);
        }
        let (now_ms, keep) = (clock::now_ms(), &self.config.retention);
        let requests = now_ms.saturating_sub(keep.requests_ms);
        let requests = self.archive_requests(archive, requests, now_ms).await?;
        let events = now_ms.saturating_sub(keep.events_ms);
        let events = self.archive_events(archive, events, now_ms).await?;
        let forgotten = self.forget_names(now_ms).await?;
        Ok(requests || events || forgotten > 0)
    }

    /// Forgets archived requests whose idempotency keys have lived as long as the policy says. How many there were.
    async fn forget_names(&self, now_ms: u64) -> Result<usize, StoreError> {
        let Ok(policy) = self.governance.policy_at(now_ms) else {
            return Ok(0);
        };
        let before_ms = now_ms.saturating_sub(policy.document().names().as_ms());
        self.store.forget_archived(before_ms, STEP.into(), now_ms).await
    }

    async fn archive_requests(
        &self,
        archive: &Archive,
        before_ms: u64,
        now_ms: u64,
    ) -> Result<bool, StoreError> {
        let mut ended = self.store.ended(before_ms, BATCH.0, BATCH.1).await?;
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

    async fn archive_events(
        &self,
        archive: &Archive,
        before_ms: u64,
        now_ms: u64,
    ) -> Result<bool, StoreError> {
        let mut rows = self.store.events(0, BATCH.0).await?;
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
