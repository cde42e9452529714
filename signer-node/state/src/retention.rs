//! Retention of stored rows. Obsolete rows are removed in small steps while the node runs, so that
//! a start reads only live data.
//!
//! | table | rows removed | when |
//! |---|---|---|
//! | ledger | a request's rows; the same transaction adds its spending to the totals of its scopes | a day after it has expired |
//! | intents | announcements; bindings of attempts | after 32 days: no intent lives as long |
//! | names | idempotency keys; the history of transfers | as the policy sets; after a year by default |
//! | entries | ids of spent pool entries; copies of transfers and attempts | after 31 days: entries live only in memory, and the id of the run that created one is in the replay log; no transfer lives as long |
//! | totals | scopes without spending | after 367 days: no window is longer |
//! | replay | none: a run must never repeat; its rows are only looked up | |
//!
//! Ages use witnessed time, which cannot be set: a clock set ahead must not make a node forget its
//! spending.

use crate::limits::ledger::{ENTRY_RETENTION_MS, MAX_WINDOW_MS};
use crate::rows::{Change, Table};

/// Longer than any intent lives (30 days), in milliseconds.
pub(super) const INTENT_RETENTION_MS: u64 = 31 * 86_400_000;

/// Also covers the day after a transfer's expiry, in which it can still get a non-signing
/// commitment.
const BINDING_RETENTION_MS: u64 = INTENT_RETENTION_MS + ENTRY_RETENTION_MS;

/// Returns the time for which idempotency keys are kept under a policy's retention, in milliseconds.
pub(super) fn kept_keys_ms(key_retention_ms: u64) -> u64 {
    key_retention_ms.max(INTENT_RETENTION_MS)
}

/// Returns the changes that remove the rows that have expired at a witnessed time, in milliseconds.
pub(super) fn expired_rows(now_ms: u64, key_retention_ms: u64) -> Vec<Change> {
    let kept = [
        (Table::Names, kept_keys_ms(key_retention_ms)),
        (Table::Intents, BINDING_RETENTION_MS),
        (Table::Entries, INTENT_RETENTION_MS),
        (Table::Totals, MAX_WINDOW_MS),
    ];
    let expire = kept.into_iter().filter_map(|(table, kept_ms)| {
        let before_ms = now_ms.checked_sub(kept_ms)?;
        Some(Change::Expire { table, before_ms })
    });
    expire.collect()
}
