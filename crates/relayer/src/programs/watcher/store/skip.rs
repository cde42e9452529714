//! The setting `skip_to_block`: a gap in the books for blocks that no endpoint has any more.

use quorate_policy::chain::Chain;
use rusqlite::params;

use super::{
    Stored, Tx,
    entries::{self, EntryState},
    execute,
    ledger::LedgerExtent,
    passes,
};
use crate::programs::journal::integer;

/// Has a ledger and its followers continue at a later height. Reconciliation finds the changes in
/// between. Followers must not be running.
pub(crate) fn skip_to(tx: &Tx<'_>, chain: Chain, extent: LedgerExtent, height: u64) -> Stored<()> {
    let chain_name = chain.to_string();

    // The gap starts after the last final block, because a later one may have been replaced.
    entries::discard(tx, chain, EntryState::Provisional, extent.final_height)?;
    passes::rewind(tx, chain, extent.final_height)?;
    let last_final = params![chain_name, integer(extent.final_height)];
    execute(tx, "DELETE FROM ledger_block WHERE chain = ?1 AND height > ?2", last_final)?;
    execute(tx, "INSERT OR IGNORE INTO skip VALUES (?1, ?2 + 1)", last_final)?;
    entries::defer_releases(tx, chain, height)?;

    for statement in [
        "UPDATE ledger SET tip = ?2 - 1, final = ?2 - 1 WHERE chain = ?1",
        "DELETE FROM reported_block \
        WHERE follower IN (SELECT id FROM follower WHERE chain = ?1) AND height < ?2",
        // The skipped blocks may have replaced a follower's newest ones, and have created and spent
        // coins.
        "DELETE FROM block \
        WHERE follower IN (SELECT id FROM follower WHERE chain = ?1 AND next < ?2)",
        "DELETE FROM coin_scan \
        WHERE follower IN (SELECT id FROM follower WHERE chain = ?1 AND next < ?2)",
        "UPDATE movement SET has_quorum = 0 WHERE chain = ?1 AND height < ?2 AND NOT is_final",
        "DELETE FROM sighting \
        WHERE follower IN (SELECT id FROM follower WHERE chain = ?1 AND next < ?2) \
        AND NOT (SELECT is_final FROM movement WHERE id = sighting.movement)",
        "UPDATE follower SET next = ?2, scanned = 0 WHERE chain = ?1 AND next < ?2",
    ] {
        execute(tx, statement, params![chain_name, integer(height)])?;
    }
    Ok(())
}
