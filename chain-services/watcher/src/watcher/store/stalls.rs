//! The stalls that were reported, so that a restart neither repeats one nor loses its recovery.

use std::collections::BTreeSet;

use super::{NO_VALUES, Stored, Tx, execute, named, query_values};

/// Returns the ids of the stalled followers.
pub(crate) fn load(tx: &Tx<'_>) -> Stored<BTreeSet<i64>> {
    let stalled: Vec<i64> = query_values(tx, "SELECT follower FROM stall", NO_VALUES)?;
    Ok(BTreeSet::from_iter(stalled))
}

pub(crate) fn save(tx: &Tx<'_>, stalled: &BTreeSet<i64>) -> Stored<()> {
    execute(tx, "DELETE FROM stall", NO_VALUES)?;
    for follower in stalled {
        execute(tx, "INSERT INTO stall VALUES (:follower)", named![follower])?;
    }
    Ok(())
}
