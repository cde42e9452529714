//! The block since which each holding is in the books, and whether it is *read*: compared with the
//! chain at least once. A *holding* is one asset at one address. Only its first comparison can find
//! an opening balance; a later difference needs a cause.
//!
//! The *rotation* compares all addresses in *passes*, in the order of their text. Most holdings are
//! empty and have no stored flag, so the progress of the passes tells whether they are read.

use std::ops::Range;

use quorate_policy::chain::{Asset, Chain};

use super::{
    Stored, Tx, execute, exists, holdings::Holding, ledger, named, passes, query_value, unsigned,
};

/// The history of a holding in the books.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HoldingCoverage {
    /// The last block before it came into the books.
    pub(crate) since: u64,
    /// Whether it was ever compared with the chain.
    pub(crate) is_read: bool,
}

pub(crate) fn of(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<HoldingCoverage> {
    let since = booked_since(tx, chain, holding)?;
    let is_read = match read_flag(tx, chain, holding)? {
        Some(is_read) => is_read,
        None => has_rotation_read(tx, chain, holding, since)?,
    };
    Ok(HoldingCoverage { since, is_read })
}

/// Returns the last block before a holding came into the books: with its chain, its token or its
/// address, whichever was last.
fn booked_since(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<u64> {
    let Some(extent) = ledger::extent(tx, chain)? else { return Ok(0) };
    let [chain, address, asset] = holding.key(chain);

    let select = "SELECT height FROM token_start WHERE chain = :chain AND asset = :asset";
    let token_start = query_value(tx, select, named![chain, asset])?.map_or(0, unsigned);

    // Addresses are added in batches: the positions of a range from `first` to before `derived`.
    let select = "SELECT batch.height FROM address JOIN range_start AS batch USING (range_id) \
        WHERE chain = :chain AND address = :address \
        AND position >= batch.first AND position < batch.derived";
    let address_start = query_value(tx, select, named![chain, address])?.map_or(0, unsigned);

    Ok(extent.opened.max(token_start).max(address_start))
}

/// Returns the holding's own flag, if it has one.
fn read_flag(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<Option<bool>> {
    let select = "SELECT is_read FROM balance \
        WHERE chain = :chain AND address = :address AND asset = :asset AND is_read NOT NULL";
    let [chain, address, asset] = holding.key(chain);
    query_value(tx, select, named![chain, address, asset])
}

/// Returns whether a pass that began after the block `since` has reached a holding's address.
fn has_rotation_read(tx: &Tx<'_>, chain: Chain, holding: Holding, since: u64) -> Stored<bool> {
    // A pass that leaves out addresses proves nothing about one of them.
    if !passes::cover_all_addresses(chain) {
        return Ok(false);
    }

    // The last complete pass began at the height `covered`. The current one began at `start`, and
    // has reached the address `cursor`.
    let select = "SELECT 1 FROM rotation WHERE chain = :chain AND is_coin = :is_coin \
        AND (covered > :since OR (start > :since AND cursor >= :address))";
    let is_coin = holding.asset == Asset::Native;
    let [chain, address, _] = holding.key(chain);
    exists(tx, select, named![chain, is_coin, address, since])
}

pub(super) fn mark_read(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<()> {
    set_read(tx, chain, holding, true)
}

pub(super) fn mark_unread(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<()> {
    set_read(tx, chain, holding, false)
}

fn set_read(tx: &Tx<'_>, chain: Chain, holding: Holding, is_read: bool) -> Stored<()> {
    let upsert = "INSERT INTO balance (chain, address, asset, amount, is_read) \
        VALUES (:chain, :address, :asset, '0', :is_read) \
        ON CONFLICT DO UPDATE SET is_read = :is_read";
    let [chain, address, asset] = holding.key(chain);
    execute(tx, upsert, named![chain, address, asset, is_read])
}

/// Keeps a holding that was never compared from counting as read once the rotation has passed it.
pub(crate) fn keep_unread(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<()> {
    if of(tx, chain, holding)?.is_read {
        return Ok(());
    }
    mark_unread(tx, chain, holding)
}

/// Records that these positions of a range of addresses are watched from now on.
pub(super) fn start_positions(
    tx: &Tx<'_>,
    chain: Chain,
    range: i64,
    positions: Range<u32>,
) -> Stored<()> {
    let Some(tip) = running_tip(tx, chain)? else { return Ok(()) };

    let insert = "INSERT OR IGNORE INTO range_start (range_id, first, derived, height) \
        VALUES (:range, :first, :end, :tip)";
    execute(tx, insert, named![range, first = positions.start, end = positions.end, tip])
}

/// Records that a token is watched from now on.
pub(super) fn start_token(tx: &Tx<'_>, chain: Chain, token: Asset) -> Stored<()> {
    let Some(tip) = running_tip(tx, chain)? else { return Ok(()) };

    let insert = "INSERT OR IGNORE INTO token_start VALUES (:chain, :token, :tip)";
    execute(tx, insert, named![chain, token = token.to_string(), tip])
}

/// Returns the last booked block, or `None` until an endpoint's first block is stored. Whatever is
/// added before that counts as watched since the books opened, because a recovered journal adds its
/// old addresses and tokens then.
fn running_tip(tx: &Tx<'_>, chain: Chain) -> Stored<Option<u64>> {
    let any_block = "SELECT 1 FROM block JOIN follower ON follower.id = block.follower \
        WHERE chain = :chain";
    if !exists(tx, any_block, named![chain])? {
        return Ok(None);
    }
    Ok(ledger::extent(tx, chain)?.map(|extent| extent.tip))
}
