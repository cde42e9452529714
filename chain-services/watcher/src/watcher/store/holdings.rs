//! Holdings: their booked balances, and the queries by which reconciliation searches for the cause
//! of a *difference* between such a balance and the chain's.
//!
//! The rows of the books are in the table `entry`. A *correction* is a row that books a difference
//! instead of a transaction, and its *anchor* is the block at which the difference was read.
//! Amounts are stored as decimal text, so they are added up here, and a loss starts with `-`.

use quorate_chain_access::directory::Directory;
use quorate_chain_common::database::storage;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};
use quorate_proto::books::{Row, SignedAmount};

use super::{
    Stored, Tx, execute, exists,
    ledger::{HeightRange, LedgerBlock, MAX_TIME_MS},
    named, query_value, query_values, unsigned,
};

/// The SQL condition that a row is a correction. SQLite uses the index `corrections` only for a
/// query with exactly this text.
pub(super) const IS_CORRECTION: &str = "kind IN ('opening', 'adjustment', 'unexplained')";

/// One asset at one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Holding {
    pub(crate) address: Address,
    pub(crate) asset: Asset,
}

impl Holding {
    pub(crate) fn parse(address: &str, asset: &str) -> Stored<Self> {
        Ok(Self {
            address: Address::parse(address).map_err(storage)?,
            asset: Asset::parse(asset).map_err(storage)?,
        })
    }

    /// Returns the chain, the address and the asset as they are stored.
    pub(super) fn key(self, chain: Chain) -> [String; 3] {
        [chain.to_string(), self.address.to_string(), self.asset.to_string()]
    }

    /// Starts a row without id or kind. Returns `None` if the address is not watched.
    pub(crate) fn start_row(
        self,
        directory: &Directory,
        block: &LedgerBlock,
        amount: SignedAmount,
    ) -> Option<Row> {
        let account = directory.accounts.get(self.address)?;

        let mut row = Row::default();
        row.chain = directory.chain.to_string();
        row.block = block.height;
        row.time_ms = block.time_ms.min(MAX_TIME_MS);
        account.clone_into(&mut row.wallet);
        row.address = self.address.to_string();
        row.asset = self.asset.to_string();
        row.amount = amount;
        Some(row)
    }
}

pub(super) fn parse_amount(text: &str) -> Stored<SignedAmount> {
    SignedAmount::parse(text).map_err(storage)
}

fn sum(amounts: &[String]) -> Stored<SignedAmount> {
    amounts.iter().map(|amount| parse_amount(amount)).sum()
}

/// Returns the sum of the rows of the holding with this [`Holding::key`], if it is stored.
fn booked_balance(tx: &Tx<'_>, key: [&String; 3]) -> Stored<Option<SignedAmount>> {
    let [chain, address, asset] = key;
    let select = "SELECT amount FROM balance \
        WHERE chain = :chain AND address = :address AND asset = :asset";
    let amount: Option<String> = query_value(tx, select, named![chain, address, asset])?;
    amount.as_deref().map(parse_amount).transpose()
}

/// Adds to the booked balance of the holding with this [`Holding::key`].
pub(super) fn change_balance(tx: &Tx<'_>, key: [&String; 3], change: SignedAmount) -> Stored<()> {
    let balance = booked_balance(tx, key)?.unwrap_or_default().saturating_add(change);

    let [chain, address, asset] = key;
    let upsert = "INSERT INTO balance (chain, address, asset, amount) \
        VALUES (:chain, :address, :asset, :balance) ON CONFLICT DO UPDATE SET amount = :balance";
    execute(tx, upsert, named![chain, address, asset, balance = balance.to_string()])
}

/// Returns by how much a balance after the block at `height` exceeds the booked one.
pub(crate) fn difference(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
    balance: Amount,
) -> Stored<SignedAmount> {
    let balance = SignedAmount::from(balance);
    let key = holding.key(chain);
    let Some(booked_now) = booked_balance(tx, key.each_ref())? else { return Ok(balance) };

    let [chain, address, asset] = key;
    let select = "SELECT amount FROM entry \
        WHERE chain = :chain AND address = :address AND asset = :asset AND block > :height";
    let later = query_values(tx, select, named![chain, address, asset, height])?;

    let booked_then = booked_now.saturating_sub(sum(&later)?);
    Ok(balance.saturating_sub(booked_then))
}

/// Returns whether a holding may have changed within a range: it has a row there, or a *mention*. A
/// mention is a scheduled check for a block that may hide a change, such as a contract's payment.
pub(crate) fn has_moved(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    heights: HeightRange,
) -> Stored<bool> {
    let [chain, address, asset] = holding.key(chain);
    let values = named![chain, address, asset, low = heights.low, high = heights.high];

    let rows = "SELECT 1 FROM entry WHERE chain = :chain AND address = :address AND asset = :asset \
        AND block > :low AND block <= :high";
    let mentions = "SELECT 1 FROM due_check \
        WHERE chain = :chain AND address = :address AND asset = :asset \
        AND height > :low AND height <= :high AND is_mention";
    Ok(exists(tx, rows, values)? || exists(tx, mentions, values)?)
}

/// Returns whether a holding has a row of this amount in a block.
pub(crate) fn has_amount_in(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
    amount: SignedAmount,
) -> Stored<bool> {
    let select = "SELECT 1 FROM entry \
        WHERE chain = :chain AND address = :address AND asset = :asset AND block = :height \
        AND amount = :amount";
    let [chain, address, asset] = holding.key(chain);
    exists(tx, select, named![chain, address, asset, height, amount = amount.to_string()])
}

/// Returns whether the books have a transaction that takes from a holding in a block.
pub(crate) fn has_outflow_in(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
) -> Stored<bool> {
    let select = format!(
        "SELECT 1 FROM entry \
        WHERE chain = :chain AND address = :address AND asset = :asset AND block = :height \
        AND amount LIKE '-%' AND NOT {IS_CORRECTION}"
    );
    let [chain, address, asset] = holding.key(chain);
    exists(tx, &select, named![chain, address, asset, height])
}

/// Returns the sum of a holding's unexplained losses that are not reversed.
pub(crate) fn unexplained_losses(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
) -> Stored<SignedAmount> {
    // An unexplained row has a pending event or a time for its next search until it is reversed.
    // The condition for corrections is redundant, but selects their index.
    let select = format!(
        "SELECT amount FROM entry \
        WHERE chain = :chain AND address = :address AND asset = :asset AND {IS_CORRECTION} \
        AND kind = 'unexplained' AND amount LIKE '-%' \
        AND (retry_ms NOT NULL OR announcement NOT NULL)"
    );
    let [chain, address, asset] = holding.key(chain);
    let losses = query_values(tx, &select, named![chain, address, asset])?;
    sum(&losses)
}

/// Returns the height up to which a holding's differences are booked, or zero if it has had none.
pub(crate) fn corrected_through(tx: &Tx<'_>, chain: Chain, holding: Holding) -> Stored<u64> {
    corrected_before(tx, chain, holding, u64::MAX)
}

/// Like [`corrected_through`], without the differences that were read at `height` or later.
pub(crate) fn corrected_before(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
) -> Stored<u64> {
    let select = format!(
        "SELECT coalesce(max(anchor), 0) FROM entry \
        WHERE chain = :chain AND address = :address AND asset = :asset AND {IS_CORRECTION} \
        AND anchor < :height"
    );
    let [chain, address, asset] = holding.key(chain);
    let anchor = query_value(tx, &select, named![chain, address, asset, height])?;
    Ok(anchor.map_or(0, unsigned))
}
