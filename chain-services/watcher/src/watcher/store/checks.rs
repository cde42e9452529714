//! The *checks*: the holdings to compare with the chain ahead of the *rotation*, which reads all
//! addresses in turn. A *holding* is one asset at one address.
//!
//! A check is a *mention* if its block may have changed the holding in a way that the block does
//! not list, as when a transaction names the address and a contract pays it. The search for a
//! difference traces such blocks.

use quorate_policy::chain::{Chain, Family};

use super::{
    Stored, Tx, coverage, execute, execute_changes, holdings::Holding, ledger::HeightRange, named,
    passes, query_all, query_values, unsigned,
};

/// The blocks before a replaced final one whose holdings are compared at once.
const RECHECKED_BLOCKS: u64 = 10_000;
/// The period at whose end the deferred checks of a holding become one reading.
pub(super) const DEFERRAL_MS: u64 = 600_000;

/// A batch of holdings to compare.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DueHoldings {
    /// Sorted, without repeats.
    pub(crate) holdings: Vec<Holding>,
    /// Whether more may be due.
    pub(crate) is_full: bool,
}

/// Whether a check is a mention.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CheckKind {
    Plain,
    Mention,
}

/// Schedules a comparison of a holding with the chain, at this height or later.
pub(super) fn add(tx: &Tx<'_>, chain: Chain, holding: Holding, height: u64) -> Stored<()> {
    insert(tx, chain, holding, height, CheckKind::Plain)
}

/// Like [`add`], for a mention.
pub(super) fn add_mention(tx: &Tx<'_>, chain: Chain, holding: Holding, height: u64) -> Stored<()> {
    insert(tx, chain, holding, height, CheckKind::Mention)
}

fn insert(tx: &Tx<'_>, chain: Chain, holding: Holding, height: u64, kind: CheckKind) -> Stored<()> {
    // Bitcoin needs no checks, because its blocks list every change. Each would scan all coins.
    if chain.family() == Family::Bitcoin {
        return Ok(());
    }

    let is_mention = kind == CheckKind::Mention;
    let insert = "INSERT INTO due_check (chain, address, asset, height, is_mention) \
        VALUES (:chain, :address, :asset, :height, :is_mention) \
        ON CONFLICT DO UPDATE SET is_mention = is_mention OR :is_mention";
    let [chain, address, asset] = holding.key(chain);
    execute(tx, insert, named![chain, address, asset, height, is_mention])
}

/// Like [`add_mention`], but due when the current period ends. It replaces the holding's earlier
/// checks of that period.
pub(super) fn add_deferred_mention(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
    now_ms: u64,
) -> Stored<()> {
    let period = now_ms / DEFERRAL_MS;
    let due_ms = period.saturating_add(1).saturating_mul(DEFERRAL_MS);
    let [chain, address, asset] = holding.key(chain);
    let values = named![chain, address, asset, height, due_ms];

    let merge = "DELETE FROM due_check \
        WHERE chain = :chain AND address = :address AND asset = :asset AND height < :height \
        AND due_ms = :due_ms";
    execute(tx, merge, values)?;

    let insert = "INSERT INTO due_check (chain, address, asset, height, is_mention, due_ms) \
        VALUES (:chain, :address, :asset, :height, 1, :due_ms) \
        ON CONFLICT DO UPDATE SET is_mention = 1";
    execute(tx, insert, values)
}

/// Schedules checks of the holdings with recent rows, because the chain has replaced the final
/// block before `height`. They are urgent: until their differences are in a signed page, a loss of
/// the journal would erase all evidence of the replacement.
pub(super) fn add_after_breach(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let oldest = height.saturating_sub(RECHECKED_BLOCKS);
    let select = "SELECT DISTINCT address, asset FROM entry \
        WHERE chain = :chain AND block >= :oldest";
    let recent: Vec<(String, String)> = query_all(tx, select, named![chain, oldest])?;

    for (address, asset) in recent {
        add(tx, chain, Holding::parse(&address, &asset)?, height)?;
    }
    Ok(())
}

/// Returns the holdings of the first `limit` checks that are due at a height or before it.
pub(crate) fn due(
    tx: &Tx<'_>,
    chain: Chain,
    height: u64,
    now_ms: u64,
    limit: usize,
) -> Stored<DueHoldings> {
    // The `+` keeps SQLite from choosing an index by height; the one by time gives the order.
    let select = "SELECT address, asset FROM due_check \
        WHERE chain = :chain AND due_ms <= :now_ms AND +height <= :height \
        ORDER BY due_ms, height LIMIT :limit";
    let values = named![chain, now_ms, height, limit];
    let checks: Vec<(String, String)> = query_all(tx, select, values)?;

    let mut holdings = Vec::with_capacity(checks.len());
    for (address, asset) in &checks {
        holdings.push(Holding::parse(address, asset)?);
    }
    holdings.sort_unstable();
    holdings.dedup();

    Ok(DueHoldings { holdings, is_full: checks.len() >= limit })
}

/// Returns the heights of a holding's mentions within a range.
pub(crate) fn mentions(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    heights: HeightRange,
) -> Stored<Vec<u64>> {
    let select = "SELECT height FROM due_check \
        WHERE chain = :chain AND address = :address AND asset = :asset AND height > :low \
        AND height <= :high AND is_mention";
    let [chain, address, asset] = holding.key(chain);
    let values = named![chain, address, asset, low = heights.low, high = heights.high];
    Ok(query_values(tx, select, values)?.into_iter().map(unsigned).collect())
}

/// Records that a holding's books are right up to a height: removes its checks up to there, and
/// marks it as *read*, which means compared with the chain at least once.
pub(crate) fn finish(tx: &Tx<'_>, chain: Chain, holding: Holding, height: u64) -> Stored<()> {
    let [chain_name, address, asset] = holding.key(chain);
    let delete = "DELETE FROM due_check \
        WHERE chain = :chain AND address = :address AND asset = :asset AND height <= :height";
    let values = named![chain = chain_name, address, asset, height];
    let had_checks = execute_changes(tx, delete, values)?;

    // A holding without a check was compared by the rotation. If that covers every address, the
    // stored address that it has reached already shows that the holding is read.
    let is_read_by_rotation = !had_checks && passes::cover_all_addresses(chain);
    if !is_read_by_rotation {
        return coverage::mark_read(tx, chain, holding);
    }

    // Unlike `mark_read`, this inserts no row, because the rotation passes millions of empty
    // holdings. An existing row is updated, since its flag overrides the rotation's progress.
    let update = "UPDATE balance SET is_read = 1 \
        WHERE chain = :chain AND address = :address AND asset = :asset AND is_read IS NOT 1";
    execute(tx, update, named![chain = chain_name, address, asset])
}

/// Has a holding that could not be compared at a height checked again at `due_ms`.
pub(crate) fn postpone(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
    due_ms: u64,
) -> Stored<()> {
    let [chain, address, asset] = holding.key(chain);
    let update = "UPDATE due_check SET due_ms = :due_ms \
        WHERE chain = :chain AND address = :address AND asset = :asset";
    let had_checks = execute_changes(tx, update, named![chain, address, asset, due_ms])?;

    if !had_checks {
        let values = named![chain, address, asset, height, due_ms];
        let insert = "INSERT INTO due_check (chain, address, asset, height, is_mention, due_ms) \
            VALUES (:chain, :address, :asset, :height, 0, :due_ms)";
        execute(tx, insert, values)?;
    }
    Ok(())
}

/// Forgets all due checks of a chain that is not reconciled.
pub(crate) fn clear(tx: &Tx<'_>, chain: Chain) -> Stored<()> {
    execute(tx, "DELETE FROM due_check WHERE chain = :chain", named![chain])
}
