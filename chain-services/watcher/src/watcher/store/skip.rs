//! The setting `skip_to_block`: a gap in the books for blocks that no endpoint has any more.
//!
//! The *ledger* is the branch whose blocks are booked. A *follower* reads the blocks of one
//! endpoint, from the height `next` on. A *sighting* is its report of a *movement*: a deposit or an
//! outflow.

use quorate_policy::chain::Chain;

use super::{
    Stored, Tx,
    entries::{self, EntryState},
    execute,
    ledger::LedgerExtent,
    named, passes, query_values,
};

/// Makes a ledger and its followers continue at a later height. Reconciliation finds the changes in
/// between. Followers must not be running.
pub(crate) fn skip_to(tx: &Tx<'_>, chain: Chain, extent: LedgerExtent, height: u64) -> Stored<()> {
    move_ledger(tx, chain, extent.final_height, height)?;
    move_followers(tx, chain, height)
}

fn move_ledger(tx: &Tx<'_>, chain: Chain, last_final: u64, next: u64) -> Stored<()> {
    // The gap starts after the last final block, because a later one may have been replaced.
    entries::discard(tx, chain, EntryState::Provisional, last_final)?;
    passes::rewind(tx, chain, last_final)?;
    entries::defer_releases(tx, chain, next)?;

    let first_skipped = last_final.saturating_add(1);
    let last_skipped = next.saturating_sub(1);

    let delete = "DELETE FROM ledger_block WHERE chain = :chain AND height >= :first_skipped";
    execute(tx, delete, named![chain, first_skipped])?;
    let insert = "INSERT OR IGNORE INTO skip VALUES (:chain, :first_skipped)";
    execute(tx, insert, named![chain, first_skipped])?;

    let update = "UPDATE ledger SET tip = :last_skipped, final = :last_skipped \
        WHERE chain = :chain";
    execute(tx, update, named![chain, last_skipped])
}

fn move_followers(tx: &Tx<'_>, chain: Chain, next: u64) -> Stored<()> {
    let values = named![chain, next];

    let forget_reports = "DELETE FROM reported_block \
        WHERE follower IN (SELECT id FROM follower WHERE chain = :chain) AND height < :next";
    execute(tx, forget_reports, values)?;

    // Nobody will see whether the movements before the gap become final.
    let withdraw_quorums = "UPDATE movement SET has_quorum = 0 \
        WHERE chain = :chain AND height < :next AND NOT is_final";
    execute(tx, withdraw_quorums, values)?;

    let select = "SELECT id FROM follower WHERE chain = :chain AND next < :next";
    for follower in query_values(tx, select, values)? {
        restart_follower(tx, follower, next)?;
    }
    Ok(())
}

fn restart_follower(tx: &Tx<'_>, follower: i64, next: u64) -> Stored<()> {
    // The skipped blocks may have replaced its newest ones.
    execute(tx, "DELETE FROM block WHERE follower = :follower", named![follower])?;
    let withdraw_sightings = "DELETE FROM sighting WHERE follower = :follower \
        AND NOT (SELECT is_final FROM movement WHERE id = sighting.movement)";
    execute(tx, withdraw_sightings, named![follower])?;

    // They may also have created and spent Bitcoin outputs, so it scans all addresses again.
    execute(tx, "DELETE FROM coin_scan WHERE follower = :follower", named![follower])?;
    let restart = "UPDATE follower SET next = :next, scanned = 0 WHERE id = :follower";
    execute(tx, restart, named![follower, next])
}
