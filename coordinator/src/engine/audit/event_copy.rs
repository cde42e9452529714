//! Copies the store's audit trail into the log, row by row and each row once.
//!
//! The trail is written in the same transaction as what it tells of, and has the steps of all coordinators of a database. With each entry the
//! log keeps the number and the hash of its row, so after a crash the copy goes on exactly where the log ends.

use quorate_audit::{Kind, Log, Query};

use super::{Audit, entries::Sources};
use crate::store::{EventRow, StoreError};

/// Rows that are read at one time.
const BATCH: u32 = 256;

/// How far the copy has come.
#[derive(Default)]
pub(super) struct Copied {
    /// The mark of the log that was found not to be of this trail, and the row after which the two part.
    parted: Option<(u128, u64)>,
    is_failing: bool,
}

#[derive(Debug, thiserror::Error)]
enum Halt {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Log(#[from] quorate_audit::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// The number of a row, then the beginning of its hash.
fn mark(row: &EventRow) -> u128 {
    let hash = row.hash.first_chunk().copied().unwrap_or_default();
    (u128::from(row.seq) << 64) | u128::from(u64::from_be_bytes(hash))
}

fn number(mark: u128) -> u64 {
    u64::try_from(mark >> 64).unwrap_or(u64::MAX)
}

/// What an entry keeps of the hash of its row.
pub(super) fn short_hash(row: &EventRow) -> String {
    hex::encode(row.hash.first_chunk::<8>().copied().unwrap_or_default())
}

/// Blocks.
fn has(log: &Log, row: &EventRow) -> Result<bool, quorate_audit::Error> {
    let mut query = Query::default();
    query.since_ms = Some(row.at_ms);
    query.until_ms = Some(row.at_ms.saturating_add(1));
    let hash = short_hash(row);
    for record in log.reader()?.search(query) {
        if record?.entry.text("trail_hash") == Some(hash.as_str()) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Audit {
    /// Copies all rows that are there. False if it could not; the next call goes on.
    pub(super) async fn copy_trail(&self) -> bool {
        let Some(log) = self.recorder.log() else {
            return true;
        };
        let mut copied = self.copied.lock().await;
        let outcome = self.copy_rows(log, &mut copied).await;
        if let Err(error) = &outcome
            && !copied.is_failing
        {
            tracing::error!(%error, "the audit log falls behind the trail in the store; it catches up by itself");
        }
        copied.is_failing = outcome.is_err();
        outcome.is_ok()
    }

    /// Whether the log has, on disk, all that the trail has: only then may the store let go of anything.
    pub(in crate::engine) async fn trail_is_copied(&self) -> bool {
        self.copy_trail().await && self.recorder.flush().await.is_ok()
    }

    async fn copy_rows(&self, log: &Log, copied: &mut Copied) -> Result<(), Halt> {
        loop {
            let (after, rows) = self.next_rows(log, copied).await?;
            let missed = rows.first().map(|first| first.seq.saturating_sub(1));
            if let Some(until) = missed.filter(|until| after > 0 && *until > after) {
                let entry = self
                    .recorder
                    .entry(Kind::LOSS, "trail-archived")
                    .with("reason", "rows were archived before this log had them")
                    .with("after", after)
                    .with("until", until);
                self.recorder.note_folded(entry);
            }
            let mut sources = Sources::new(&*self.store);
            for row in &rows {
                let entry = sources.entry(row).await?;
                if log.append_marked(entry.clone(), mark(row)).is_err() {
                    // A long trail is read faster than it is written.
                    log.flush().await?;
                    drop(log.append_marked(entry, mark(row))?);
                }
            }
            if u32::try_from(rows.len()).is_ok_and(|count| count < BATCH.saturating_sub(1)) {
                return Ok(());
            }
        }
    }

    /// The last row that the log has of this trail, and rows that follow it.
    async fn next_rows(
        &self,
        log: &Log,
        copied: &mut Copied,
    ) -> Result<(u64, Vec<EventRow>), Halt> {
        let after = match (log.mark(), copied.parted) {
            (None, _) => 0,
            (Some(last), Some((parted, after))) if parted == last => after,
            (Some(last), _) => {
                // With the last one that was copied, to see that it is still the same trail.
                let after = number(last);
                let mut rows = self.store.events(after.saturating_sub(1), BATCH).await?;
                let is_same = |first: &EventRow| first.seq > after || mark(first) == last;
                if rows.first().is_some_and(is_same) {
                    rows.retain(|row| row.seq > after);
                    return Ok((after, rows));
                }
                let common = self.last_common_row(log, after).await?;
                self.note_other_trail(after, common);
                copied.parted = Some((last, common));
                common
            }
        };
        Ok((after, self.store.events(after, BATCH).await?))
    }

    /// Of a store that was lost or put back: the last row that the log has, below one that it has not. Zero for none.
    async fn last_common_row(&self, log: &Log, differs: u64) -> Result<u64, Halt> {
        log.flush().await?;
        let first = self.store.events(0, 1).await?;
        let archived = first.first().map_or(0, |first| first.seq.saturating_sub(1));
        let (mut common, mut differs) = (archived, differs);
        while differs.saturating_sub(common) > 1 {
            let middle = common.midpoint(differs);
            let row = self.store.events(middle.saturating_sub(1), 1).await?.pop();
            let log = log.clone();
            let look = move || row.map_or(Ok(false), |row| has(&log, &row));
            if tokio::task::spawn_blocking(look).await?? {
                common = middle;
            } else {
                differs = middle;
            }
        }
        Ok(common)
    }

    fn note_other_trail(&self, copied: u64, common: u64) {
        let reason = "the trail in the store does not continue the one in this log: the store was lost, put back or edited";
        tracing::error!(copied, common, "alert: {reason}");
        let entry = self
            .recorder
            .entry(Kind::EVIDENCE, "trail-replaced")
            .with("reason", reason)
            .with("copied", copied)
            .with("common", common);
        self.recorder.note(entry);
    }
}
