//! Corrects the stored times that were computed while the wall clock was ahead. They must survive
//! a restart, so they cannot be on the monotonic clock.

use super::{Stored, Tx, checks, execute, named, outflows, retries};

/// Moves back to the present each time that lies further ahead than a correct clock could have put
/// it. The work that waits for it is then due.
pub(crate) fn rewind(tx: &Tx<'_>, now_ms: u64) -> Stored<()> {
    // The `+` keeps SQLite to the index by state, which selects far fewer movements.
    let update = "UPDATE movement SET seen_ms = min(seen_ms, :now_ms), due_ms = :now_ms \
        WHERE state IN ('new', 'matched') AND (+seen_ms > :now_ms OR +due_ms > :latest_ms)";
    let latest_ms = now_ms.saturating_add(outflows::MAX_PAUSE_MS);
    execute(tx, update, named![now_ms, latest_ms])?;

    let update = "UPDATE due_check SET due_ms = :now_ms \
        WHERE chain IN (SELECT chain FROM follower) AND due_ms > :latest_ms";
    let latest_ms = now_ms.saturating_add(checks::DEFERRAL_MS);
    execute(tx, update, named![now_ms, latest_ms])?;

    let update = "UPDATE follower SET disagreed_ms = :now_ms WHERE disagreed_ms > :now_ms";
    execute(tx, update, named![now_ms])?;

    retries::rewind(tx, now_ms)
}
