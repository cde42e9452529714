//! The state of reconciliation: the holdings that are due, the rotation over all addresses, and
//! the unexplained rows that get a new search.

use quorate_policy::chain::{Address, Asset, Chain, Family};
use quorate_proto::books::Row;
use rusqlite::params;

use super::{
    Stored, Tx, execute,
    ledger::{self, Holding},
    row, rows, unsigned,
};
use crate::programs::journal::{integer, storage};

/// On Solana and Tron, the rotation ends this many addresses after the last one with a deposit.
const NEAR_ADDRESSES: u32 = 100;
/// The pause before an unexplained row's first new search. It grows fourfold with each.
const FIRST_RETRY_MS: u64 = 600_000;
const MAX_RETRIES: u32 = 4;
/// The newest unexplained rows that are searched again at a start, perhaps with other endpoints.
const RETRIED_AT_START: u32 = 1_000;
/// The blocks before a replaced final one whose holdings are compared at once.
const RECHECKED_BLOCKS: u64 = 10_000;
/// The period at whose end the deferred checks of a holding become one reading.
const DEFERRAL_MS: u64 = 600_000;
const OF_HOLDING: &str = "chain = ?1 AND address = ?2 AND asset = ?3";

/// Returns whether a chain's rotation reads every watched address.
const fn rotates_all(chain: Chain) -> bool {
    matches!(chain.family(), Family::Bitcoin | Family::Ethereum)
}

/// Has a holding compared with the chain at this height or later.
pub(super) fn add(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
    is_mention: bool,
) -> Stored<()> {
    // A reading of Bitcoin is a scan of all coins, and its blocks hide no change.
    if chain.family() == Family::Bitcoin {
        return Ok(());
    }
    let insert = "INSERT INTO due_check (chain, address, asset, height, is_mention) VALUES (?1, ?2, ?3, ?4, ?5) \
        ON CONFLICT DO UPDATE SET is_mention = is_mention OR ?5";
    let [chain, address, asset] = holding.key(chain);
    execute(tx, insert, params![chain, address, asset, integer(height), is_mention]).map(drop)
}

/// Has a mentioned holding compared at this height or later, when the current period ends.
pub(super) fn add_deferred(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
    now_ms: u64,
) -> Stored<()> {
    let due_ms = (now_ms / DEFERRAL_MS).saturating_add(1).saturating_mul(DEFERRAL_MS);
    let [chain, address, asset] = holding.key(chain);
    let values = params![chain, address, asset, integer(height), integer(due_ms)];
    let merge = format!("DELETE FROM due_check WHERE {OF_HOLDING} AND height < ?4 AND due_ms = ?5");
    execute(tx, &merge, values)?;

    let insert = "INSERT INTO due_check VALUES (?1, ?2, ?3, ?4, 1, ?5) ON CONFLICT DO UPDATE SET is_mention = 1";
    execute(tx, insert, values).map(drop)
}

/// Has the holdings with recent rows compared at the block that follows a replaced final one. Until
/// their differences are in a page, only the journal knows of the replacement.
pub(super) fn add_after_breach(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let select = "SELECT DISTINCT address, asset FROM entry WHERE chain = ?1 AND block >= ?2";
    let values = params![chain.to_string(), integer(height.saturating_sub(RECHECKED_BLOCKS))];
    for (address, asset) in rows::<(String, String)>(tx, select, values)? {
        add(tx, chain, Holding::parse(&address, &asset)?, height, false)?;
    }
    Ok(())
}

/// Returns the holdings that are due at a height or before it, and whether there may be more.
pub(crate) fn due(
    tx: &Tx<'_>,
    chain: Chain,
    (height, now_ms): (u64, u64),
    most: usize,
) -> Stored<(Vec<Holding>, bool)> {
    let select = "SELECT address, asset FROM due_check WHERE chain = ?1 AND due_ms <= ?2 AND +height <= ?3 \
        ORDER BY due_ms, height LIMIT ?4";
    let limit = u32::try_from(most).unwrap_or(u32::MAX);
    let values = params![chain.to_string(), integer(now_ms), integer(height), limit];
    let all: Vec<(String, String)> = rows(tx, select, values)?;
    let holdings = all.iter().map(|(address, asset)| Holding::parse(address, asset));
    let mut holdings = holdings.collect::<Stored<Vec<_>>>()?;
    holdings.sort_unstable();
    holdings.dedup();
    Ok((holdings, all.len() >= most))
}

/// Returns the heights after `low`, up to `high`, at which a transaction named the address.
pub(crate) fn mentions(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    (low, high): (u64, u64),
) -> Stored<Vec<u64>> {
    let select = format!(
        "SELECT height FROM due_check WHERE {OF_HOLDING} AND height > ?4 AND height <= ?5 AND is_mention"
    );
    let [chain, address, asset] = holding.key(chain);
    let all = rows(tx, &select, params![chain, address, asset, integer(low), integer(high)])?;
    Ok(all.into_iter().map(|(height,)| unsigned(height)).collect())
}

pub(super) fn set_read(tx: &Tx<'_>, chain: Chain, holding: Holding, is_read: bool) -> Stored<()> {
    let upsert =
        "INSERT INTO balance VALUES (?1, ?2, ?3, '0', ?4) ON CONFLICT DO UPDATE SET is_read = ?4";
    let [chain, address, asset] = holding.key(chain);
    execute(tx, upsert, params![chain, address, asset, is_read]).map(drop)
}

/// Records that a holding's books are right up to a height.
pub(crate) fn finish(tx: &Tx<'_>, chain: Chain, holding: Holding, height: u64) -> Stored<()> {
    let [name, address, asset] = holding.key(chain);
    let delete = format!("DELETE FROM due_check WHERE {OF_HOLDING} AND height <= ?4");
    let was_due = execute(tx, &delete, params![name, address, asset, integer(height)])? > 0;
    if was_due || !rotates_all(chain) {
        return set_read(tx, chain, holding, true);
    }
    // The rotation's position stands for the millions of holdings that have no row.
    let update = format!("UPDATE balance SET is_read = 1 WHERE {OF_HOLDING} AND is_read IS NOT 1");
    execute(tx, &update, [name, address, asset]).map(drop)
}

/// Keeps a holding that was never compared from counting as read once the rotation has passed it.
pub(crate) fn keep_unread(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<()> {
    if coverage(tx, chain, holding)?.is_read {
        return Ok(());
    }
    set_read(tx, chain, holding, false)
}

/// Has a holding that could not be compared at a height checked again later.
pub(crate) fn postpone(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    (height, due_ms): (u64, u64),
) -> Stored<()> {
    let [chain, address, asset] = holding.key(chain);
    let update = format!("UPDATE due_check SET due_ms = ?4 WHERE {OF_HOLDING}");
    if execute(tx, &update, params![chain, address, asset, integer(due_ms)])? == 0 {
        let values = params![chain, address, asset, integer(height), integer(due_ms)];
        execute(tx, "INSERT INTO due_check VALUES (?1, ?2, ?3, ?4, 0, ?5)", values)?;
    }
    Ok(())
}

/// Forgets all due checks of a chain that is not reconciled.
pub(crate) fn clear(tx: &Tx<'_>, chain: Chain) -> Stored<()> {
    execute(tx, "DELETE FROM due_check WHERE chain = ?1", [chain.to_string()]).map(drop)
}

/// Limits the rotation's claims to the blocks up to `height`, after a reorg.
pub(super) fn rewind(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let update = "UPDATE rotation SET start = min(start, ?2), pending = min(pending, ?2), \
        started_ms = iif(pending_end > ?2 OR start > ?2, 0, started_ms) WHERE chain = ?1";
    execute(tx, update, params![chain.to_string(), integer(height)])?;
    // Bitcoin has no single checks, so a scan whose rows may have been removed does not count.
    let drop_scan = "UPDATE rotation SET pending = NULL, pending_end = NULL WHERE chain = ?1 AND pending_end > ?2";
    if chain.family() == Family::Bitcoin {
        execute(tx, drop_scan, params![chain.to_string(), integer(height)])?;
    }
    Ok(())
}

/// Records that a range's positions from `first` up to `derived` are watched from now on. Before
/// the first block is read, they count as watched since the books opened, as after a recovery.
pub(super) fn start_positions(
    tx: &Tx<'_>,
    chain: Chain,
    range: i64,
    (first, derived): (u32, u32),
) -> Stored<()> {
    let insert = "INSERT OR IGNORE INTO range_start SELECT ?2, ?3, ?4, tip FROM ledger \
        WHERE chain = ?1 AND EXISTS (SELECT 1 FROM block JOIN follower ON id = follower WHERE chain = ?1)";
    execute(tx, insert, params![chain.to_string(), range, derived, first]).map(drop)
}

/// Records that a token is watched from now on.
pub(super) fn start_token(tx: &Tx<'_>, chain: Chain, asset: Asset) -> Stored<()> {
    let insert = "INSERT OR IGNORE INTO token_start SELECT chain, ?2, tip FROM ledger \
        WHERE chain = ?1 AND EXISTS (SELECT 1 FROM block JOIN follower ON id = follower WHERE chain = ?1)";
    execute(tx, insert, [chain.to_string(), asset.to_string()]).map(drop)
}

/// The history of a holding in the books.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Coverage {
    /// The last block before it came into the books.
    pub(crate) since: u64,
    /// Whether it was ever compared with the chain.
    pub(crate) is_read: bool,
}

pub(crate) fn coverage(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<Coverage> {
    let select = "SELECT max((SELECT opened FROM ledger WHERE chain = ?1), \
        coalesce((SELECT height FROM token_start WHERE chain = ?1 AND asset = ?3), 0), \
        coalesce((SELECT height FROM address JOIN range_start USING (range_id) \
        WHERE chain = ?1 AND address = ?2 AND first <= position AND derived > position), 0))";
    let key = holding.key(chain);
    let since =
        row::<(Option<i64>,)>(tx, select, key.each_ref())?.and_then(|(it,)| it).unwrap_or(0);
    let flag = format!("SELECT is_read FROM balance WHERE {OF_HOLDING} AND is_read NOT NULL");
    let passed = "SELECT 1 FROM rotation WHERE chain = ?1 AND is_coin = ?3 \
        AND (covered > ?4 OR (start > ?4 AND cursor >= ?2))";
    let is_read = match row(tx, &flag, key.each_ref())? {
        Some((is_read,)) => is_read,
        None => {
            let [name, address, _] = key;
            let values = params![name, address, holding.asset == Asset::Native, since];
            rotates_all(chain) && row::<(u8,)>(tx, passed, values)?.is_some()
        }
    };
    Ok(Coverage { since: unsigned(since), is_read })
}

/// Returns whether the rotation is on unless the configuration says otherwise.
pub(crate) fn rotates_by_default(tx: &Tx<'_>) -> Stored<bool> {
    Ok(row(tx, "SELECT is_on FROM rotation_default", [])? == Some((true,)))
}

/// The latest pass over a chain's addresses, for its coin or for its tokens.
#[derive(Clone, Debug)]
pub(crate) struct Pass {
    pub(crate) is_coin: bool,
    /// The ledger's tip when it began.
    pub(crate) start: u64,
    pub(crate) started_ms: u64,
    /// The directory's last scan number when it began.
    pub(crate) scan: u64,
    /// The last address that it has read; `None` once it is complete.
    pub(crate) cursor: Option<String>,
}

pub(crate) fn pass(tx: &Tx<'_>, chain: Chain, is_coin: bool) -> Stored<Pass> {
    let key = params![chain.to_string(), is_coin];
    execute(tx, "INSERT OR IGNORE INTO rotation (chain, is_coin) VALUES (?1, ?2)", key)?;
    let select =
        "SELECT start, started_ms, scan, cursor FROM rotation WHERE chain = ?1 AND is_coin = ?2";
    let (start, started_ms, scan, cursor) = row(tx, select, key)?.unwrap_or_default();
    let [start, started_ms, scan] = [start, started_ms, scan].map(unsigned);
    Ok(Pass { is_coin, start, started_ms, scan, cursor })
}

/// Returns the rotation's addresses after `cursor`, with their wallet selectors.
pub(crate) fn addresses_after(
    tx: &Tx<'_>,
    chain: Chain,
    cursor: &str,
    limit: usize,
) -> Stored<Vec<(Address, String)>> {
    let select = "SELECT address, account FROM address CROSS JOIN address_range ON id = range_id \
        WHERE address.chain = ?1 AND address > ?2 AND (?3 OR position < used + ?4) ORDER BY address LIMIT ?5";
    let limit = u32::try_from(limit).unwrap_or(u32::MAX);
    let values = params![chain.to_string(), cursor, rotates_all(chain), NEAR_ADDRESSES, limit];
    let all: Vec<(String, String)> = rows(tx, select, values)?;
    let parse = |(text, account): (String, String)| Ok((Address::parse(&text)?, account));
    let parsed = all.into_iter().map(parse);
    parsed.collect::<Result<_, quorate_policy::chain::ChainError>>().map_err(storage)
}

/// Stores the position of a pass, whose last reading was at the height `end`.
pub(crate) fn save_pass(tx: &Tx<'_>, chain: Chain, pass: &Pass, end: u64) -> Stored<()> {
    // A scan counts before it is final, so a newer one can take its place.
    let is_scan = chain.family() == Family::Bitcoin;
    let (chain, start) = (chain.to_string(), integer(pass.start));
    let update = "UPDATE rotation SET start = ?3, started_ms = ?4, scan = ?5, cursor = ?6 \
        WHERE chain = ?1 AND is_coin = ?2";
    let [started_ms, scan] = [pass.started_ms, pass.scan].map(integer);
    execute(tx, update, params![chain, pass.is_coin, start, started_ms, scan, pass.cursor])?;
    if pass.cursor.is_none() {
        let complete = "UPDATE rotation SET covered = ?3, pending = iif(?5 OR pending IS NULL, ?3, pending), \
            pending_end = iif(?5 OR pending IS NULL, ?4, pending_end) WHERE chain = ?1 AND is_coin = ?2";
        execute(tx, complete, params![chain, pass.is_coin, start, integer(end), is_scan])?;
    }
    Ok(())
}

/// Returns the height at which every balance was compared, counting only the passes whose rows are
/// all final.
pub(super) fn reconciled(tx: &Tx<'_>, chain: Chain, final_height: u64) -> Stored<Option<u64>> {
    let promote = "UPDATE rotation SET reconciled = pending, pending = NULL, pending_end = NULL \
        WHERE chain = ?1 AND pending_end <= ?2 \
        AND NOT EXISTS (SELECT 1 FROM due_check WHERE chain = ?1 AND height <= pending_end) \
        AND NOT EXISTS (SELECT 1 FROM entry WHERE chain = ?1 AND state = 'provisional' AND block <= pending)";
    execute(tx, promote, params![chain.to_string(), integer(final_height)])?;

    // Bitcoin's blocks hide no change, so a scan without a difference also confirms the earlier blocks.
    if chain.family() == Family::Bitcoin {
        let promote = format!(
            "UPDATE rotation SET reconciled = min(pending, ?2) WHERE chain = ?1 AND pending NOT NULL \
            AND NOT EXISTS (SELECT 1 FROM due_check WHERE chain = ?1) \
            AND NOT EXISTS (SELECT 1 FROM entry WHERE chain = ?1 AND state = 'provisional' AND {})",
            ledger::IS_CORRECTION
        );
        execute(tx, &promote, params![chain.to_string(), integer(final_height)])?;
    }

    let select = "SELECT min(reconciled) FROM rotation WHERE chain = ?1 \
        HAVING count(reconciled) = 2";
    Ok(row(tx, select, [chain.to_string()])?.map(|(height,)| unsigned(height)))
}

/// Schedules the next search for an unexplained row, unless it has had enough.
pub(super) fn schedule_retry(tx: &Tx<'_>, number: i64, now_ms: u64) -> Stored<()> {
    let update = "UPDATE entry SET retries = retries + 1, \
        retry_ms = iif(retries < ?2, ?3 + (?4 << 2 * retries), ?5) WHERE number = ?1";
    let values = params![number, MAX_RETRIES, integer(now_ms), integer(FIRST_RETRY_MS), i64::MAX];
    execute(tx, update, values).map(drop)
}

/// Makes the newest unexplained rows due.
pub(crate) fn retry_all(tx: &Tx<'_>) -> Stored<()> {
    let update = "UPDATE entry SET retry_ms = 0 WHERE number IN \
        (SELECT number FROM entry INDEXED BY retried_entries WHERE retry_ms NOT NULL ORDER BY number DESC LIMIT ?1)";
    execute(tx, update, [RETRIED_AT_START]).map(drop)
}

/// Takes an unexplained row that is due for a new search. Also returns its anchor.
pub(crate) fn take_retry(tx: &Tx<'_>, chain: Chain, now_ms: u64) -> Stored<Option<(Row, u64)>> {
    let select =
        "SELECT number, body, anchor FROM entry WHERE chain = ?1 AND retry_ms <= ?2 LIMIT 1";
    let found: Option<(i64, String, i64)> =
        row(tx, select, params![chain.to_string(), integer(now_ms)])?;
    let Some((number, body, anchor)) = found else { return Ok(None) };
    schedule_retry(tx, number, now_ms)?;
    Ok(Some((ledger::decode_row(&body)?, unsigned(anchor))))
}

/// Records that recovered pages have had a complete pass at this height.
pub(super) fn assume_read(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let insert = "INSERT INTO rotation (chain, is_coin, covered) VALUES (?1, 1, ?2), (?1, 0, ?2)";
    execute(tx, insert, params![chain.to_string(), integer(height)]).map(drop)
}
