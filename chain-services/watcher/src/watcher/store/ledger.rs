//! The *ledger*: the blocks whose balance changes are in the books.
//!
//! It follows the branch on which a quorum of endpoints agrees. It runs ahead of finality, so that
//! balances can be compared while the endpoints still have their state. Its *tip* is its newest
//! block. Only the hashes and times of recent blocks are *retained*.

use quorate_policy::chain::Chain;

use super::{Stored, Tx, execute, named, query_one, query_value, unsigned};

/// The end of the year 9999. A later time could make the coordinator refuse the page.
pub(super) const MAX_TIME_MS: u64 = 253_402_300_799_999;
/// Stands for the hash of a block that was skipped.
pub(super) const UNKNOWN_HASH: &str = "unknown";

/// The blocks from `low` to `high`.
///
/// A balance is read after a block, so the changes *within* a range are those of the blocks after
/// `low`, up to `high`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeightRange {
    pub(crate) low: u64,
    pub(crate) high: u64,
}

impl HeightRange {
    pub(crate) const fn at(height: u64) -> Self {
        Self { low: height, high: height }
    }

    /// Returns the smallest range that contains both.
    pub(crate) fn union(self, other: Self) -> Self {
        Self { low: self.low.min(other.low), high: self.high.max(other.high) }
    }
}

/// The extent of a chain's ledger.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LedgerExtent {
    /// The last block before the books.
    pub(crate) opened: u64,
    pub(crate) opened_ms: u64,
    pub(crate) tip: u64,
    pub(crate) final_height: u64,
}

/// A block of the agreed branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LedgerBlock {
    pub(crate) height: u64,
    pub(crate) hash: String,
    pub(crate) time_ms: u64,
}

/// Returns `None` until the chain's first block is booked.
pub(crate) fn extent(tx: &Tx<'_>, chain: Chain) -> Stored<Option<LedgerExtent>> {
    let select = "SELECT opened, opened_ms, tip, final FROM ledger WHERE chain = :chain";
    let stored = query_one(tx, select, named![chain])?;
    let Some((opened, opened_ms, tip, final_height)) = stored else { return Ok(None) };

    Ok(Some(LedgerExtent {
        opened: unsigned(opened),
        opened_ms: unsigned(opened_ms),
        tip: unsigned(tip),
        final_height: unsigned(final_height),
    }))
}

/// Returns the first retained block at this height or after it.
pub(crate) fn block_from(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<LedgerBlock>> {
    let select = "SELECT height, hash, time_ms FROM ledger_block \
        WHERE chain = :chain AND height >= :height ORDER BY height LIMIT 1";
    let stored = query_one(tx, select, named![chain, height])?;
    let Some((height, hash, time_ms)) = stored else { return Ok(None) };

    Ok(Some(LedgerBlock { height: unsigned(height), hash, time_ms: unsigned(time_ms) }))
}

/// Returns the height of the last retained block below this height.
pub(super) fn height_before(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<u64>> {
    let select = "SELECT height FROM ledger_block \
        WHERE chain = :chain AND height < :height ORDER BY height DESC LIMIT 1";
    Ok(query_value(tx, select, named![chain, height])?.map(unsigned))
}

/// Returns the hash of the retained block at exactly this height.
pub(crate) fn hash_at(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<String>> {
    match block_from(tx, chain, height)? {
        Some(block) if block.height == height => Ok(Some(block.hash)),
        _ => Ok(None),
    }
}

/// Returns the time of the first retained block at this height or after it.
pub(crate) fn time_from(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<u64>> {
    Ok(block_from(tx, chain, height)?.map(|block| block.time_ms))
}

/// Returns the time between the retained blocks at the ends of a range, or zero without them.
pub(crate) fn duration_ms(tx: &Tx<'_>, chain: Chain, heights: HeightRange) -> Stored<u64> {
    let Some(start_ms) = time_from(tx, chain, heights.low)? else { return Ok(0) };
    let Some(end_ms) = time_from(tx, chain, heights.high)? else { return Ok(0) };
    Ok(end_ms.saturating_sub(start_ms))
}

/// Makes a block the tip.
pub(super) fn push_block(tx: &Tx<'_>, chain: Chain, block: &LedgerBlock) -> Stored<()> {
    let height = block.height;

    let insert = "INSERT OR REPLACE INTO ledger_block VALUES (:chain, :height, :hash, :time_ms)";
    execute(tx, insert, named![chain, height, hash = block.hash, time_ms = block.time_ms])?;
    execute(tx, "UPDATE ledger SET tip = :height WHERE chain = :chain", named![chain, height])
}

/// Starts a chain's ledger at `tip`, which counts as final. Its books begin after `opened`.
pub(super) fn start(
    tx: &Tx<'_>,
    chain: Chain,
    opened: u64,
    opened_ms: u64,
    tip: &LedgerBlock,
) -> Stored<()> {
    let height = tip.height;

    let insert = "INSERT OR REPLACE INTO ledger (chain, opened, opened_ms, tip, final) \
        VALUES (:chain, :opened, :opened_ms, :height, :height)";
    execute(tx, insert, named![chain, opened, opened_ms, height])?;
    let delete_later = "DELETE FROM ledger_block WHERE chain = :chain AND height > :height";
    execute(tx, delete_later, named![chain, height])?;

    push_block(tx, chain, tip)
}
