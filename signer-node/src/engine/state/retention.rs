//! Keeps the store short while the node runs: what is over leaves in small steps, so that a start reads what is live.
//!
//! | table | what leaves | when |
//! |---|---|---|
//! | ledger | the rows of a request; what it spent goes into the totals of its scopes in the same transaction | a day after it has expired |
//! | intents | announcements | after 31 days: no intent lives longer |
//! | names | what requests were called | when the policy says, a year if it says nothing |
//! | entries | names of spent pool entries | after 31 days: entries live in memory only, and a run that makes one has its name in the replay log |
//! | totals | scopes in which nothing was spent | after 367 days: no window is longer |
//! | replay | nothing: a run is never repeated; its rows are only looked up | |
//!
//! Ages are witnessed time, which nobody can set: a clock set ahead must not make a node forget what it spent.

use super::limits::ledger::LONGEST_MS;
use crate::store::{Change, Table};

/// Longer than any intent lives (30 days), in milliseconds.
const INTENTS_KEPT_MS: u64 = 31 * 86_400_000;

/// What has had its time at a moment, witnessed milliseconds.
pub(super) fn expired_rows(now_ms: u64, key_retention_ms: u64) -> Vec<Change> {
    let kept = [
        (Table::Names, key_retention_ms.max(INTENTS_KEPT_MS)),
        (Table::Intents, INTENTS_KEPT_MS),
        (Table::Entries, INTENTS_KEPT_MS),
        (Table::Totals, LONGEST_MS),
    ];
    let expire = kept.into_iter().filter_map(|(table, kept_ms)| {
        let before_ms = now_ms.checked_sub(kept_ms)?;
        Some(Change::Expire { table, before_ms })
    });
    expire.collect()
}
