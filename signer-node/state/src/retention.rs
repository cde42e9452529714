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
//! | replay | none: a run must never repeat, and a key's count of explanations never resets; its rows are only looked up | |
//!
//! Ages use witnessed time, which cannot be set: a clock set ahead must not make a node forget its
//! spending.
//!
//! An *intent* is a signed request. A *scope* is the wallet, asset or destination that a limit
//! applies to. A *binding* fixes the nonce or input that all attempts in one round of a transfer
//! must use. A *pool entry* is single-use ECDSA preprocessing material.

use crate::limits::ledger::{ENTRY_RETENTION, MAX_WINDOW};
use crate::rows::{Change, Table};
use crate::time::{TimeSpan, WitnessedTime};

/// A span that is longer than any request lives (30 days).
pub(super) const INTENT_RETENTION: TimeSpan = TimeSpan::from_days(31);

/// Returns how long idempotency keys are kept: as the policy sets, but always longer than a request
/// lives.
pub(super) fn effective_key_retention(policy_retention: TimeSpan) -> TimeSpan {
    policy_retention.max(INTENT_RETENTION)
}

/// Returns the changes that remove the expired rows.
pub(super) fn expired_rows(now: WitnessedTime, key_retention: TimeSpan) -> Vec<Change> {
    let retentions = [
        (Table::Names, effective_key_retention(key_retention)),
        // A transfer can still get a non-signing commitment on the day after its expiry.
        (Table::Intents, INTENT_RETENTION + ENTRY_RETENTION),
        (Table::Entries, INTENT_RETENTION),
        (Table::Totals, MAX_WINDOW),
    ];

    let mut changes = Vec::new();
    for (table, retention) in retentions {
        if let Some(cutoff) = now.checked_sub(retention) {
            changes.push(Change::Expire { table, before_ms: cutoff.as_ms() });
        }
    }
    changes
}
