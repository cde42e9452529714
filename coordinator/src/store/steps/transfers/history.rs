//! Records since when this store has seen every attempt.
//!
//! A store that is new, or restored from a backup, lacks the attempts that were signed before. So
//! only the nodes can confirm that an older transfer is unsigned.

use super::{Database, StoreError, params, to_sql};

/// Makes the next start treat a copy of a store as restored.
pub(in crate::store) const MARK_AS_COPY: &str = "DELETE FROM meta WHERE name = 'complete_since'";

/// Selects the time since which the store is complete, in Unix milliseconds.
pub(super) const COMPLETE_SINCE: &str =
    "coalesce((SELECT value FROM meta WHERE name = 'complete_since'), 0)";

const INSERT: &str = "INSERT INTO meta (name, value) VALUES ('complete_since', ?)";

/// Starts the history of a new store or a copy. Does nothing to any other store.
pub(in crate::store) fn begin(db: &dyn Database, now_ms: u64) -> Result<(), StoreError> {
    db.change(&format!("{INSERT} ON CONFLICT DO NOTHING"), params![to_sql(now_ms)?]).map(drop)
}

/// Starts the history again, because the store has lost some of it.
pub(in crate::store) fn restart(db: &dyn Database, now_ms: u64) -> Result<(), StoreError> {
    let sql = format!(
        "{INSERT} ON CONFLICT (name) DO UPDATE SET value = excluded.value WHERE excluded.value > meta.value"
    );
    db.change(&sql, params![to_sql(now_ms)?]).map(drop)
}
