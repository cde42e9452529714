//! The followers, and the positions from which they read.
//!
//! A *follower* reads the blocks of one endpoint, and `next` is the lowest height that it has not
//! read. It stores a *sighting* of each *movement* (a deposit or an outflow) that it finds, and a
//! *report* of each block for the books. The *ledger* is the branch on which a quorum of those
//! reports agrees. It cannot advance without them, so a follower must not be ahead of what it has
//! reported.

use quorate_chain_access::directory::Directory;
use quorate_chain_common::database::{integer, storage};
use quorate_policy::chain::Chain;

use super::{
    NO_VALUES, Stored, Tx, coin_scans, coins, execute, named, query_all, query_one, query_value,
    query_values, unsigned,
};

/// The tables with rows of each follower.
const FOLLOWER_TABLES: [&str; 8] = [
    "approval_scan",
    "block",
    "coin",
    "coin_scan",
    "held_sighting",
    "reported_block",
    "sighting",
    "stall",
];

/// The circumstances in which a follower changes the journal.
#[derive(Clone, Copy)]
pub(crate) struct FollowerContext<'a> {
    pub(crate) follower: i64,
    pub(crate) directory: &'a Directory,
    pub(crate) now_ms: u64,
}

/// A follower's position.
#[derive(Debug)]
pub(crate) struct FollowerCursor {
    /// The lowest height that it has not read.
    pub(crate) next: u64,
    /// The hash of the last block that it has read.
    pub(crate) tip: Option<String>,
    pub(crate) final_height: u64,
}

/// The newest height of an endpoint.
#[derive(Debug)]
pub(crate) struct EndpointHead {
    pub(crate) endpoint: String,
    pub(crate) height: u64,
}

impl TryFrom<&rusqlite::Row<'_>> for EndpointHead {
    type Error = rusqlite::Error;

    fn try_from(columns: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self { endpoint: columns.get(0)?, height: unsigned(columns.get(1)?) })
    }
}

/// Returns the ids of these endpoints' followers. Creates the missing ones, and removes all others.
pub(crate) fn register(tx: &Tx<'_>, endpoints: &[(Chain, String)]) -> Stored<Vec<i64>> {
    mark_replays(tx)?;

    // Ids rise, so the followers up to this one are those of the previous configuration.
    let newest = "SELECT coalesce(max(id), 0) FROM follower";
    let last_old_id = query_value(tx, newest, NO_VALUES)?.unwrap_or(0);

    // The update changes nothing, but makes the statement return the id of an existing follower.
    let upsert = "INSERT INTO follower (chain, endpoint) VALUES (:chain, :endpoint) \
        ON CONFLICT DO UPDATE SET endpoint = :endpoint RETURNING id";
    let mut configured: Vec<i64> = Vec::new();
    for (chain, endpoint) in endpoints {
        if let Some(follower) = query_value(tx, upsert, named![chain, endpoint])? {
            configured.push(follower);
        }
    }

    // The new followers inherit from the removed ones too, so those go last.
    start_new_followers(tx, last_old_id)?;
    for follower in query_values(tx, "SELECT id FROM follower", NO_VALUES)? {
        if !configured.contains(&follower) {
            remove(tx, follower)?;
        }
    }
    Ok(configured)
}

/// Gives each follower without a position one, and what the old followers know up to there.
fn start_new_followers(tx: &Tx<'_>, last_old_id: i64) -> Stored<()> {
    let select = "SELECT id, chain FROM follower WHERE next IS NULL";
    let unstarted: Vec<(i64, String)> = query_all(tx, select, NO_VALUES)?;

    for (follower, chain) in unstarted {
        let next = inherited_position(tx, &chain)?;
        let update = "UPDATE follower SET next = :next WHERE id = :follower";
        execute(tx, update, named![follower, next])?;

        inherit_final_movements(tx, follower)?;
        coins::inherit(tx, follower, last_old_id)?;
    }
    Ok(())
}

/// Returns the lowest height for which a new follower's vote may be needed, or `None` on a new
/// chain.
fn inherited_position(tx: &Tx<'_>, chain: &str) -> Stored<Option<i64>> {
    let select = "SELECT min(next) FROM follower WHERE chain = :chain";
    let slowest_follower: Option<i64> = query_value(tx, select, named![chain])?.flatten();

    let select = "SELECT final + 1 FROM ledger WHERE chain = :chain";
    let after_final_block: Option<i64> = query_value(tx, select, named![chain])?;

    // An endpoint whose final height is zero reports no finality, so nothing awaits it there.
    let select = "SELECT min(sighting.height) FROM sighting \
        JOIN movement ON movement.id = sighting.movement \
        JOIN follower ON follower.id = sighting.follower \
        WHERE movement.chain = :chain AND has_quorum AND NOT is_final AND follower.final > 0";
    let awaiting_finality: Option<i64> = query_value(tx, select, named![chain])?.flatten();

    Ok([slowest_follower, after_final_block, awaiting_finality].into_iter().flatten().min())
}

/// Counts a new follower as reporting the final movements, which it may never read. The last of the
/// old endpoints could otherwise withdraw them alone.
fn inherit_final_movements(tx: &Tx<'_>, follower: i64) -> Stored<()> {
    // A quorum has agreed on the height of a confirmed deposit. That of an outflow rests on one
    // endpoint, so its sighting gets the height zero, which no reorg reaches.
    let copy = "INSERT OR IGNORE INTO sighting (movement, follower, height, block) \
        SELECT movement.id, :follower, iif(state = 'confirmed', height, 0), block \
        FROM movement JOIN follower USING (chain) \
        WHERE follower.id = :follower AND is_final AND state NOT IN ('pending', 'seen')";
    execute(tx, copy, named![follower])
}

fn remove(tx: &Tx<'_>, follower: i64) -> Stored<()> {
    // It can no longer report a reorg, so its movements that await finality need a new quorum among
    // the remaining endpoints.
    if final_height(tx, follower)? > 0 {
        let withdraw = "UPDATE movement SET has_quorum = 0 WHERE has_quorum AND NOT is_final \
            AND id IN (SELECT movement FROM sighting WHERE follower = :follower)";
        execute(tx, withdraw, named![follower])?;
    }

    for table in FOLLOWER_TABLES {
        let delete = format!("DELETE FROM {table} WHERE follower = :follower");
        execute(tx, &delete, named![follower])?;
    }
    execute(tx, "DELETE FROM follower WHERE id = :follower", named![follower])
}

/// Starts a *replay* on each chain whose ledger is behind the height that most endpoints have as
/// final. The blocks up to that height are read again for the books alone, because their movements
/// are evaluated already.
pub(super) fn mark_replays(tx: &Tx<'_>) -> Stored<()> {
    let ledgers: Vec<(String, i64)> = query_all(tx, "SELECT chain, final FROM ledger", NO_VALUES)?;

    for (chain, ledger_final) in ledgers {
        if let Some(last) = majority_final_height(tx, &chain)?
            && last > ledger_final
        {
            let upsert = "INSERT INTO replay VALUES (:chain, :last) \
                ON CONFLICT DO UPDATE SET last = max(last, :last)";
            execute(tx, upsert, named![chain, last])?;
        }
    }
    Ok(())
}

/// Returns the highest height that more than half of a chain's endpoints have as final.
fn majority_final_height(tx: &Tx<'_>, chain: &str) -> Stored<Option<i64>> {
    let select = "SELECT final FROM follower WHERE chain = :chain ORDER BY final DESC";
    let heights: Vec<i64> = query_values(tx, select, named![chain])?;
    // The heights descend, so the middle one and all before it are a majority.
    Ok(heights.get(heights.len() / 2).copied())
}

/// Returns the head of each endpoint that has given a block, highest first.
pub(crate) fn heads(tx: &Tx<'_>, chain: Chain) -> Stored<Vec<EndpointHead>> {
    let select = "SELECT endpoint, head FROM follower WHERE chain = :chain AND head > 0 \
        ORDER BY head DESC";
    query_all(tx, select, named![chain])
}

pub(super) fn final_height(tx: &Tx<'_>, follower: i64) -> Stored<u64> {
    let select = "SELECT final FROM follower WHERE id = :follower";
    Ok(query_value(tx, select, named![follower])?.map_or(0, unsigned))
}

/// Returns whether a chain has books, or a follower that has begun to read it.
pub(crate) fn has_position(tx: &Tx<'_>, chain: Chain) -> Stored<bool> {
    let select = "SELECT EXISTS (SELECT 1 FROM ledger WHERE chain = :chain) \
        OR EXISTS (SELECT 1 FROM follower WHERE chain = :chain AND next IS NOT NULL)";
    Ok(query_value(tx, select, named![chain])?.unwrap_or(false))
}

/// Returns a follower's position, after moving it back to any block that it must still report. One
/// without a position starts after the ledger's last final block, or at `start` without a ledger.
pub(crate) fn open_cursor(tx: &Tx<'_>, follower: i64, start: u64) -> Stored<FollowerCursor> {
    let select = "SELECT follower.next, ledger.final FROM follower LEFT JOIN ledger USING (chain) \
        WHERE follower.id = :follower";
    let stored: Option<(Option<i64>, Option<i64>)> = query_one(tx, select, named![follower])?;
    let Some((stored_next, ledger_final)) = stored else {
        return Err(storage("a follower is missing"));
    };

    let mut next = match stored_next {
        Some(next) => next,
        None => {
            let next =
                ledger_final.map_or_else(|| integer(start), |height| height.saturating_add(1));
            let update = "UPDATE follower SET next = :next WHERE id = :follower";
            execute(tx, update, named![follower, next])?;
            next
        }
    };

    // The ledger needs its report of every block that is not final, so it goes back to the first
    // one without. That happens if it started later, or read the block before the watcher had books
    // or before they were recovered.
    if let Some(ledger_final) = ledger_final {
        let unreported = first_unreported_height(tx, follower, ledger_final)?;
        if unreported < next {
            rewind(tx, follower, unreported)?;
            coin_scans::distrust_until(tx, follower, next)?;
            next = unreported;
        }
    }

    let select = "SELECT hash FROM block WHERE follower = :follower ORDER BY height DESC LIMIT 1";
    let tip = query_value(tx, select, named![follower])?;
    Ok(FollowerCursor { next: unsigned(next), tip, final_height: final_height(tx, follower)? })
}

/// Returns the first height after the ledger's final blocks that a follower must still report.
fn first_unreported_height(tx: &Tx<'_>, follower: i64, ledger_final: i64) -> Stored<i64> {
    let select = "SELECT parent_height FROM reported_block WHERE follower = :follower \
        ORDER BY height LIMIT 1";
    let first_parent: Option<i64> = query_value(tx, select, named![follower])?;

    // Its reports count only if they continue the final blocks without a gap.
    let mut last_usable = ledger_final;
    if first_parent.is_some_and(|parent| parent <= ledger_final) {
        let select = "SELECT max(height) FROM reported_block WHERE follower = :follower";
        let last_reported: i64 = query_value(tx, select, named![follower])?.unwrap_or(0);
        last_usable = last_usable.max(last_reported);
    }
    Ok(last_usable.saturating_add(1))
}

/// Makes a follower read the blocks from `next` on again.
fn rewind(tx: &Tx<'_>, follower: i64, next: i64) -> Stored<()> {
    let values = named![follower, next];

    // A reorg may have removed the movements in them meanwhile, unless those are final.
    let withdraw_quorums = "UPDATE movement SET has_quorum = 0 WHERE NOT is_final \
        AND id IN (SELECT movement FROM sighting WHERE follower = :follower AND height >= :next)";
    execute(tx, withdraw_quorums, values)?;
    let withdraw_sightings = "DELETE FROM sighting WHERE follower = :follower AND height >= :next \
        AND NOT (SELECT is_final FROM movement WHERE id = sighting.movement)";
    execute(tx, withdraw_sightings, values)?;

    execute(tx, "DELETE FROM block WHERE follower = :follower AND height >= :next", values)?;
    delete_reports_from(tx, follower, next)?;

    let update =
        "UPDATE follower SET next = :next, final = min(final, :next - 1) WHERE id = :follower";
    execute(tx, update, values)
}

fn delete_reports_from(tx: &Tx<'_>, follower: i64, height: i64) -> Stored<()> {
    let delete = "DELETE FROM reported_block WHERE follower = :follower AND height >= :height";
    execute(tx, delete, named![follower, height])
}

/// Forgets the reports of blocks that a follower no longer has. They remain if an older version of
/// the watcher, which knows no reports, has followed a reorg in this journal.
pub(crate) fn forget_stale_reports(tx: &Tx<'_>) -> Stored<()> {
    // The lowest report of each follower for which the join finds no block.
    let select = "SELECT follower, min(height) \
        FROM reported_block LEFT JOIN block USING (follower, height, hash) \
        WHERE block.scope IS NULL GROUP BY follower";
    let first_stale: Vec<(i64, i64)> = query_all(tx, select, NO_VALUES)?;

    for (follower, height) in first_stale {
        delete_reports_from(tx, follower, height)?;
    }
    Ok(())
}
