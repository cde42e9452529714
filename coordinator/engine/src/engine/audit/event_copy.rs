//! Copies the store's event table into the audit log, each row exactly once.
//!
//! An event is written in the same transaction as the change it describes, and the table has the
//! events of all coordinators that share the database. Each log entry carries the number and hash
//! of its row, so after a crash the copy resumes exactly where the log ends.
//!
//! A row's *mark* packs that number and hash. The log keeps the mark of the last copied row.

use quorate_audit::{Kind, Log, Query};
use quorate_coordinator_store::store::{EventRow, StoreError};

use super::{Audit, entries::EntryBuilder};

/// Rows read per query.
const BATCH: u32 = 256;

/// Progress of the copy.
#[derive(Default)]
pub(super) struct CopyProgress {
    divergence: Option<Divergence>,
    is_failing: bool,
}

/// The point at which a replaced event table stops matching the log.
#[derive(Clone, Copy)]
struct Divergence {
    /// The log's mark that did not match.
    mark: u128,
    /// The last row that both share.
    common_row: u64,
}

#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Log(#[from] quorate_audit::Error),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// Packs a row's number and the first 8 bytes of its hash.
fn mark(row: &EventRow) -> u128 {
    let hash = row.hash.first_chunk().copied().unwrap_or_default();
    (u128::from(row.seq) << 64) | u128::from(u64::from_be_bytes(hash))
}

fn row_number(mark: u128) -> u64 {
    u64::try_from(mark >> 64).unwrap_or(u64::MAX)
}

/// Returns the hash prefix that an entry stores for its row.
pub(super) fn short_hash(row: &EventRow) -> String {
    hex::encode(row.hash.first_chunk::<8>().copied().unwrap_or_default())
}

/// Returns whether the log has an entry for the row. Does blocking I/O.
fn has_entry(log: &Log, row: &EventRow) -> Result<bool, quorate_audit::Error> {
    let reader = log.reader()?;
    // Rows are copied in order, so the entry of a row this old is in the log's archive.
    if reader.archived_before_ms()?.is_some_and(|first_ms| row.at_ms <= first_ms) {
        return Ok(true);
    }

    let mut query = Query::default();
    query.since_ms = Some(row.at_ms);
    query.until_ms = Some(row.at_ms.saturating_add(1));
    let hash = short_hash(row);
    for record in reader.search(query) {
        if record?.entry.text("trail_hash") == Some(hash.as_str()) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Audit {
    /// Copies all outstanding rows. Returns false on failure; the next call resumes.
    pub(super) async fn copy_events(&self) -> bool {
        let Some(log) = self.recorder.log() else {
            return true;
        };
        let mut copied = self.copied.lock().await;
        let outcome = self.copy_rows(log, &mut copied).await;
        if let Err(error) = &outcome
            && !copied.is_failing
        {
            tracing::error!(%error, "failed to copy events to the audit log; will retry");
        }
        copied.is_failing = outcome.is_err();
        outcome.is_ok()
    }

    /// Returns whether every event is durably in the log. Only then may the store delete anything.
    pub(in crate::engine) async fn events_are_copied(&self) -> bool {
        self.copy_events().await && self.recorder.flush().await.is_ok()
    }

    async fn copy_rows(&self, log: &Log, copied: &mut CopyProgress) -> Result<(), CopyError> {
        loop {
            let (after, rows) = self.next_rows(log, copied).await?;
            if let Some(until) = rows.first().map(|first| first.seq.saturating_sub(1))
                && after > 0
                && until > after
            {
                let entry = self
                    .recorder
                    .entry(Kind::LOSS, "trail-archived")
                    .with("reason", "rows were archived before this log had them")
                    .with("after", after)
                    .with("until", until);
                self.recorder.note_folded(entry);
            }

            let mut sources = EntryBuilder::new(&self.store, &self.released, &self.config);
            for row in &rows {
                if log.append_marked(sources.entry(row).await?, mark(row)).is_err() {
                    // A long event table is read faster than the log can write it.
                    log.flush().await?;
                    drop(log.append_marked(sources.entry(row).await?, mark(row))?);
                }
            }
            if u32::try_from(rows.len()).is_ok_and(|count| count < BATCH.saturating_sub(1)) {
                return Ok(());
            }
        }
    }

    /// Returns the number of the last row copied from this event table, and the rows after it.
    async fn next_rows(
        &self,
        log: &Log,
        copied: &mut CopyProgress,
    ) -> Result<(u64, Vec<EventRow>), CopyError> {
        let after = match (log.mark(), copied.divergence) {
            (None, _) => 0,
            (Some(last), Some(divergence)) if divergence.mark == last => divergence.common_row,
            (Some(last), _) => {
                // Include the last copied row, to check that this is still the same table.
                let after = row_number(last);
                let mut rows = self.store.events(after.saturating_sub(1), BATCH).await?;
                let is_same = |first: &EventRow| first.seq > after || mark(first) == last;
                if rows.first().is_some_and(is_same) {
                    rows.retain(|row| row.seq > after);
                    return Ok((after, rows));
                }

                let common = self.last_common_row(log, after).await?;
                self.alert_event_table_replaced(after, common);
                copied.divergence = Some(Divergence { mark: last, common_row: common });
                common
            }
        };
        Ok((after, self.store.events(after, BATCH).await?))
    }

    /// Finds the last row before `differs` that the log has, after the store was lost or restored.
    /// Returns zero for none.
    async fn last_common_row(&self, log: &Log, mut differs: u64) -> Result<u64, CopyError> {
        log.flush().await?;
        let first = self.store.events(0, 1).await?;
        // The search starts at the last archived row.
        let mut common = first.first().map_or(0, |first| first.seq.saturating_sub(1));

        while differs.saturating_sub(common) > 1 {
            let middle = common.midpoint(differs);
            let row = self.store.events(middle.saturating_sub(1), 1).await?.pop();
            let log = log.clone();
            let is_logged = move || row.map_or(Ok(false), |row| has_entry(&log, &row));
            if tokio::task::spawn_blocking(is_logged).await?? {
                common = middle;
            } else {
                differs = middle;
            }
        }
        Ok(common)
    }

    fn alert_event_table_replaced(&self, copied: u64, common: u64) {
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
