//! The progress of the *rotation*, which compares all of a chain's balances with the books, in
//! turn.
//!
//! A *pass* goes once over the addresses, in the order of their text, either for the coin or for
//! the tokens. A complete pass is *pending* until the rows that it has found are final. Then the
//! books count as *reconciled* through the height at which it began. The table `rotation` has that
//! height in `pending`, and the height of the pass's last reading in `pending_end`. The table
//! `due_check` has the single balances that must be compared again, apart from the rotation.

use quorate_chain_common::database::storage;
use quorate_policy::chain::{Address, Chain, Family};

use super::{
    NO_VALUES, Stored, Tx, execute, exists, holdings::IS_CORRECTION, named, query_all, query_one,
    query_value, unsigned,
};

/// On Solana and Tron, a pass ends this many addresses after the last one with a deposit.
const NEAR_ADDRESSES: u32 = 100;

/// The assets that a pass reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PassAssets {
    Coin,
    Tokens,
}

/// The latest pass over a chain's addresses.
#[derive(Clone, Debug)]
pub(crate) struct RotationPass {
    pub(crate) assets: PassAssets,
    /// The last booked block when it began, or the lowest height that it has read since.
    pub(crate) start: u64,
    /// Zero if the pass [is void](Self::is_void).
    pub(crate) started_ms: u64,
    /// The number of the newest batch of addresses that may have old coins, when it began. A later
    /// batch calls for a new pass.
    pub(crate) scan: u64,
    /// The last address that it has read; `None` once it is complete.
    pub(crate) cursor: Option<String>,
}

impl RotationPass {
    /// Returns whether it has never begun, or a reorg has replaced a block that it read.
    pub(crate) const fn is_void(&self) -> bool {
        self.started_ms == 0
    }
}

/// An address that a pass reads.
#[derive(Debug)]
pub(crate) struct PassAddress {
    pub(crate) address: Address,
    /// Its wallet selector, such as `hot/7`.
    pub(crate) account: String,
}

/// Returns whether a chain's passes read every watched address.
pub(super) const fn cover_all_addresses(chain: Chain) -> bool {
    matches!(chain.family(), Family::Bitcoin | Family::Ethereum)
}

/// Returns whether the rotation is on unless the configuration says otherwise.
pub(crate) fn rotates_by_default(tx: &Tx<'_>) -> Stored<bool> {
    Ok(query_value(tx, "SELECT is_on FROM rotation_default", NO_VALUES)?.unwrap_or(false))
}

/// Returns the latest pass. A chain without one gets an empty pass that counts as complete.
pub(crate) fn latest(tx: &Tx<'_>, chain: Chain, assets: PassAssets) -> Stored<RotationPass> {
    let is_coin = assets == PassAssets::Coin;
    let key = named![chain, is_coin];
    execute(tx, "INSERT OR IGNORE INTO rotation (chain, is_coin) VALUES (:chain, :is_coin)", key)?;

    let select = "SELECT start, started_ms, scan, cursor FROM rotation \
        WHERE chain = :chain AND is_coin = :is_coin";
    let (start, started_ms, scan, cursor) = query_one(tx, select, key)?.unwrap_or_default();
    Ok(RotationPass {
        assets,
        start: unsigned(start),
        started_ms: unsigned(started_ms),
        scan: unsigned(scan),
        cursor,
    })
}

/// Returns the next addresses of a pass after `cursor`.
pub(crate) fn addresses_after(
    tx: &Tx<'_>,
    chain: Chain,
    cursor: &str,
    limit: usize,
) -> Stored<Vec<PassAddress>> {
    // `used` is the position after a range's last address with a deposit. `CROSS JOIN` makes SQLite
    // walk the addresses in order, and so stop at the limit.
    let select = "SELECT address, account \
        FROM address CROSS JOIN address_range ON address_range.id = address.range_id \
        WHERE address.chain = :chain AND address > :cursor \
        AND (:reads_all OR position < used + :near) \
        ORDER BY address LIMIT :limit";
    let values =
        named![chain, cursor, reads_all = cover_all_addresses(chain), near = NEAR_ADDRESSES, limit];
    let stored: Vec<(String, String)> = query_all(tx, select, values)?;

    let mut addresses = Vec::with_capacity(stored.len());
    for (address, account) in stored {
        let address = Address::parse(&address).map_err(storage)?;
        addresses.push(PassAddress { address, account });
    }
    Ok(addresses)
}

/// Stores the position of a pass, whose last reading was at the height `end`.
pub(crate) fn save(tx: &Tx<'_>, chain: Chain, pass: &RotationPass, end: u64) -> Stored<()> {
    let is_coin = pass.assets == PassAssets::Coin;
    let RotationPass { start, started_ms, scan, cursor, .. } = pass;

    let update = "UPDATE rotation SET start = :start, started_ms = :started_ms, scan = :scan, \
        cursor = :cursor WHERE chain = :chain AND is_coin = :is_coin";
    let values = named![chain, is_coin, start, started_ms, scan, cursor];
    execute(tx, update, values)?;
    if cursor.is_some() {
        return Ok(());
    }

    // `covered` is the start of the last complete pass.
    let complete = "UPDATE rotation SET covered = :start \
        WHERE chain = :chain AND is_coin = :is_coin";
    execute(tx, complete, named![chain, is_coin, start])?;

    // A pending pass keeps its place, or a fast rotation would replace each before it is final. On
    // Bitcoin a pass counts before it is final, so a newer one may replace it.
    let may_replace = chain.family() == Family::Bitcoin;
    let make_pending = "UPDATE rotation SET pending = :start, pending_end = :end \
        WHERE chain = :chain AND is_coin = :is_coin AND (pending IS NULL OR :may_replace)";
    let values = named![chain, is_coin, start, end, may_replace];
    execute(tx, make_pending, values)
}

/// Limits the passes to the blocks up to `height`, after a reorg.
pub(super) fn rewind(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let values = named![chain, height];

    // A pass that has read a removed block becomes void, and so is repeated.
    let repeat = "UPDATE rotation SET started_ms = 0 \
        WHERE chain = :chain AND (start > :height OR pending_end > :height)";
    execute(tx, repeat, values)?;
    let lower = "UPDATE rotation SET start = min(start, :height), pending = min(pending, :height) \
        WHERE chain = :chain";
    execute(tx, lower, values)?;

    // Other chains compare the balances of the removed rows again, one by one. Bitcoin cannot, so a
    // pass whose rows may have been removed does not count.
    if chain.family() == Family::Bitcoin {
        let drop_pending = "UPDATE rotation SET pending = NULL, pending_end = NULL \
            WHERE chain = :chain AND pending_end > :height";
        execute(tx, drop_pending, values)?;
    }
    Ok(())
}

/// Counts the pending passes whose rows are all final as reconciled. Returns the height at which
/// every balance, of the coin and of the tokens, was compared.
pub(super) fn advance_reconciled(
    tx: &Tx<'_>,
    chain: Chain,
    final_height: u64,
) -> Stored<Option<u64>> {
    let values = named![chain, final_height];

    // A pass counts once its last reading is final, no balance of its blocks is due to be compared
    // again, and no row up to its start is still provisional.
    let promote = "UPDATE rotation SET reconciled = pending, pending = NULL, pending_end = NULL \
        WHERE chain = :chain AND pending_end <= :final_height \
        AND NOT EXISTS (SELECT 1 FROM due_check WHERE chain = :chain AND height <= pending_end) \
        AND NOT EXISTS (SELECT 1 FROM entry \
            WHERE chain = :chain AND state = 'provisional' AND block <= pending)";
    execute(tx, promote, values)?;

    // Bitcoin's blocks list every change, so a pass without a difference also confirms the earlier
    // blocks. It counts at once for those that are final.
    if chain.family() == Family::Bitcoin && !has_open_difference(tx, chain)? {
        let promote = "UPDATE rotation SET reconciled = min(pending, :final_height) \
            WHERE chain = :chain AND pending NOT NULL";
        execute(tx, promote, values)?;
    }

    // There is a result only if both passes, of the coin and of the tokens, have a height.
    let select = "SELECT min(reconciled) FROM rotation WHERE chain = :chain \
        HAVING count(reconciled) = 2";
    Ok(query_value(tx, select, named![chain])?.map(unsigned))
}

/// Returns whether a balance is due to be compared again, or has a difference that is not final.
fn has_open_difference(tx: &Tx<'_>, chain: Chain) -> Stored<bool> {
    let due = "SELECT 1 FROM due_check WHERE chain = :chain";
    let provisional = format!(
        "SELECT 1 FROM entry WHERE chain = :chain AND state = 'provisional' AND {IS_CORRECTION}"
    );
    Ok(exists(tx, due, named![chain])? || exists(tx, &provisional, named![chain])?)
}

/// Records a complete pass of the coin and one of the tokens at this height, as recovered pages
/// state.
pub(super) fn assume_complete(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let insert = "INSERT INTO rotation (chain, is_coin, covered) \
        VALUES (:chain, 1, :height), (:chain, 0, :height)";
    execute(tx, insert, named![chain, height])
}
