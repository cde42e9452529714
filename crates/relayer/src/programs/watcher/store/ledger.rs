//! The rows of the books and the balances that they add up to.
//!
//! The ledger follows the branch on which a quorum of endpoints agrees, so that balances can be
//! compared while nodes still have their state. Only final rows leave it, and an id is booked once.

use bitcoin::constants::COINBASE_MATURITY;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain, Family},
};
use quorate_proto::books::{Row, RowKind, SignedAmount};
use rusqlite::params;
use serde::{Deserialize, Serialize};

use super::{Stored, Tx, checks, execute, postings::toggle_held, row, rows, unsigned};
use crate::{
    chains::{directory::Directory, driver::Digest},
    programs::journal::{integer, storage},
};

/// The end of the year 9999. A later time could make the coordinator refuse the page.
pub(super) const MAX_TIME_MS: u64 = 253_402_300_799_999;
/// The condition for the rows that stand for a difference instead of a transaction.
pub(super) const IS_CORRECTION: &str = "kind IN ('opening', 'adjustment', 'unexplained')";

/// One asset at one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Holding {
    pub(crate) address: Address,
    pub(crate) asset: Asset,
}

impl Holding {
    pub(crate) fn parse(address: &str, asset: &str) -> Stored<Self> {
        let address = Address::parse(address).map_err(storage)?;
        Ok(Self { address, asset: Asset::parse(asset).map_err(storage)? })
    }

    /// Returns the chain, the address and the asset as they are stored.
    pub(super) fn key(self, chain: Chain) -> [String; 3] {
        [chain.to_string(), self.address.to_string(), self.asset.to_string()]
    }

    /// Starts a row without id or kind. Returns `None` if the address is not watched.
    pub(crate) fn row(
        self,
        directory: &Directory,
        block: &LedgerBlock,
        amount: SignedAmount,
    ) -> Option<Row> {
        let mut row = Row::default();
        row.wallet.clone_from(directory.accounts.get(&self.address)?);
        [row.chain, row.address, row.asset] = self.key(directory.chain);
        (row.block, row.time_ms, row.amount) =
            (block.height, block.time_ms.min(MAX_TIME_MS), amount);
        Some(row)
    }
}

/// The extent of a chain's ledger.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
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

/// The event that a row raises when it is final.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Announcement {
    Confirmed,
    Found,
    Held,
    Unexplained,
    /// Raised only if no outflow of the row's transaction was checked.
    Unverified,
}

/// A row that is not yet in a page.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) row: Row,
    /// The block on which it depends: its own, or the one at which a difference was read.
    pub(crate) anchor: u64,
    pub(crate) announcement: Option<Announcement>,
}

pub(crate) fn extent(tx: &Tx<'_>, chain: Chain) -> Stored<Option<Extent>> {
    let select = "SELECT opened, opened_ms, tip, final FROM ledger WHERE chain = ?1";
    let found: Option<(i64, i64, i64, i64)> = row(tx, select, [chain.to_string()])?;
    Ok(found.map(|values| {
        let [opened, opened_ms, tip, final_height] = <[i64; 4]>::from(values).map(unsigned);
        Extent { opened, opened_ms, tip, final_height }
    }))
}

/// Returns the first retained block at this height or after it.
pub(crate) fn block_from(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<LedgerBlock>> {
    let select = "SELECT height, hash, time_ms FROM ledger_block WHERE chain = ?1 AND height >= ?2 \
        ORDER BY height LIMIT 1";
    let found = row(tx, select, params![chain.to_string(), integer(height)])?;
    Ok(found.map(|(height, hash, time_ms)| LedgerBlock {
        height: unsigned(height),
        hash,
        time_ms: unsigned(time_ms),
    }))
}

pub(crate) fn hash_at(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<String>> {
    Ok(block_from(tx, chain, height)?.filter(|it| it.height == height).map(|it| it.hash))
}

/// Returns the time between the retained blocks at two heights.
pub(crate) fn span_ms(tx: &Tx<'_>, chain: Chain, (low, high): (u64, u64)) -> Stored<u64> {
    let ends = block_from(tx, chain, low)?.zip(block_from(tx, chain, high)?);
    Ok(ends.map_or(0, |(low, high)| high.time_ms.saturating_sub(low.time_ms)))
}

/// Returns the first height from this one on whose block follows a replaced final block.
pub(crate) fn breach_from(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<u64>> {
    let select = "SELECT height FROM finality_breach WHERE chain = ?1 AND height >= ?2 ORDER BY height LIMIT 1";
    let found = row(tx, select, params![chain.to_string(), integer(height)])?;
    Ok(found.map(|(height,)| unsigned(height)))
}

/// Returns whether a final block from this height on was replaced, or may have been: while the next
/// ones were skipped, or before a recovery.
pub(crate) fn may_have_breach_from(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<bool> {
    let select = "SELECT 1 FROM (SELECT * FROM finality_breach UNION ALL SELECT * FROM skip \
        UNION ALL SELECT * FROM recovery) WHERE chain = ?1 AND height >= ?2";
    Ok(row::<(u8,)>(tx, select, params![chain.to_string(), integer(height)])?.is_some())
}

/// Returns whether a difference that arose after `low`, up to `high`, may stem from a replaced final
/// block. A recovered journal has neither earlier hashes nor earlier breaches, so without the hash a
/// later breach or a loss suffices. Skipped blocks hide a breach, so a loss across them counts too, as
/// does any change in the first of them.
pub(crate) fn may_span_breach(
    tx: &Tx<'_>,
    chain: Chain,
    (low, high): (u64, u64),
    difference: SignedAmount,
) -> Stored<bool> {
    let breach = breach_from(tx, chain, low.saturating_add(1))?;
    let skipped = "SELECT 1 FROM skip WHERE chain = ?1 AND height > ?2 AND height <= ?3 AND (?4 OR height = ?3)";
    let values = params![chain.to_string(), integer(low), integer(high), difference.is_negative()];
    if row::<(u8,)>(tx, skipped, values)?.is_some() {
        return Ok(true);
    }
    Ok(match hash_at(tx, chain, high)? {
        Some(_) => breach.is_some_and(|height| height <= high),
        None => breach.is_some() || difference.is_negative(),
    })
}

/// Makes a block the tip.
pub(super) fn push_block(tx: &Tx<'_>, chain: Chain, block: &LedgerBlock) -> Stored<()> {
    let (chain, height) = (chain.to_string(), integer(block.height));
    let values = params![chain, height, block.hash, integer(block.time_ms)];
    execute(tx, "INSERT OR REPLACE INTO ledger_block VALUES (?1, ?2, ?3, ?4)", values)?;
    execute(tx, "UPDATE ledger SET tip = ?2 WHERE chain = ?1", params![chain, height]).map(drop)
}

/// Starts a chain's ledger after a block, which counts as final.
pub(super) fn start(
    tx: &Tx<'_>,
    chain: Chain,
    (opened, opened_ms): (u64, u64),
    block: &LedgerBlock,
) -> Stored<()> {
    let (name, height) = (chain.to_string(), integer(block.height));
    let values = params![name, integer(opened), integer(opened_ms), height];
    execute(tx, "INSERT OR REPLACE INTO ledger VALUES (?1, ?2, ?3, ?4, ?4)", values)?;
    let later = "DELETE FROM ledger_block WHERE chain = ?1 AND height > ?2";
    execute(tx, later, params![name, height])?;
    push_block(tx, chain, block)
}

pub(super) fn digest_of(id: &str) -> Stored<Digest> {
    let mut digest = Digest::default();
    hex::decode_to_slice(id, &mut digest).map_err(storage)?;
    Ok(digest)
}

pub(super) fn decode_row(body: &str) -> Stored<Row> {
    serde_json::from_str(body).map_err(storage)
}

fn parse_amount(text: &str) -> Stored<SignedAmount> {
    SignedAmount::parse(text).map_err(storage)
}

/// Returns the block of the row with this id.
pub(crate) fn block_of(tx: &Tx<'_>, id: &str) -> Stored<Option<u64>> {
    let found = row(tx, "SELECT block FROM entry WHERE id = ?1", [digest_of(id)?])?;
    Ok(found.map(|(block,)| unsigned(block)))
}

fn balance(tx: &Tx<'_>, key: &[String; 3]) -> Stored<Option<SignedAmount>> {
    let select = "SELECT amount FROM balance WHERE chain = ?1 AND address = ?2 AND asset = ?3";
    let found: Option<(String,)> = row(tx, select, key.each_ref())?;
    found.map(|(amount,)| parse_amount(&amount)).transpose()
}

fn change_balance(tx: &Tx<'_>, key: &[String; 3], change: SignedAmount) -> Stored<()> {
    let amount = balance(tx, key)?.unwrap_or_default().saturating_add(change).to_string();
    let upsert =
        "INSERT INTO balance VALUES (?1, ?2, ?3, ?4, NULL) ON CONFLICT DO UPDATE SET amount = ?4";
    let [chain, address, asset] = key;
    execute(tx, upsert, [chain, address, asset, &amount]).map(drop)
}

/// Adds a provisional row, unless its id is booked. Returns its number if it is new.
pub(crate) fn book(tx: &Tx<'_>, chain: Chain, entry: &Entry) -> Stored<Option<i64>> {
    let Entry { row: new, anchor, announcement } = entry;
    let is_held = new.kind == RowKind::Held;
    let amount =
        if is_held && chain.family() == Family::Solana { SignedAmount::ZERO } else { new.amount };
    // The transactions of the block after this one can spend it.
    let matures = (is_held && chain.family() == Family::Bitcoin && new.reverses.is_none())
        .then(|| integer(new.block.saturating_add(COINBASE_MATURITY.into()).saturating_sub(1)));

    let announcement = announcement.map(|it| serde_json::to_string(&it)).transpose();
    let insert = "INSERT INTO entry (id, chain, address, asset, kind, block, anchor, amount, state, body, announcement, matures) \
        VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, 'provisional', ?9, ?10, ?11) ON CONFLICT DO NOTHING RETURNING number";
    let values = params![
        digest_of(&new.id)?,
        new.chain,
        new.address,
        new.asset,
        new.kind.as_str(),
        integer(new.block),
        integer(*anchor),
        amount.to_string(),
        serde_json::to_string(new).map_err(storage)?,
        announcement.map_err(storage)?,
        matures,
    ];
    let Some((number,)) = row(tx, insert, values)? else { return Ok(None) };

    change_balance(tx, &[&new.chain, &new.address, &new.asset].map(String::clone), amount)?;
    if let Some(reversed) = &new.reverses {
        execute(
            tx,
            "UPDATE entry SET retry_ms = NULL, announcement = NULL WHERE id = ?1",
            [digest_of(reversed)?],
        )?;
    }
    Ok(Some(number))
}

/// Returns the row that cancels another one.
pub(crate) fn reversal(original: &Row) -> Row {
    let mut row = original.clone();
    row.id = hex::encode(<sha2::Sha256 as sha2::Digest>::digest(format!("reverse {}", row.id)));
    (row.amount, row.reverses) = (original.amount.negated(), Some(original.id.clone()));
    row
}

/// Turns the coinbase outputs that mature with this block into deposits.
pub(super) fn release_mature(tx: &Tx<'_>, chain: Chain, block: &LedgerBlock) -> Stored<()> {
    let select = "SELECT body FROM entry WHERE chain = ?1 AND matures = ?2 ORDER BY number";
    for (body,) in rows::<(String,)>(tx, select, params![chain.to_string(), integer(block.height)])?
    {
        let mut row = decode_row(&body)?;
        (row.block, row.time_ms) = (block.height, block.time_ms);
        let anchor = block.height;
        book(tx, chain, &Entry { row: reversal(&row), anchor, announcement: None })?;
        (row.id, row.kind) = (hex::encode(toggle_held(digest_of(&row.id)?)), RowKind::Deposit);
        book(tx, chain, &Entry { row, anchor, announcement: Some(Announcement::Confirmed) })?;
    }
    Ok(())
}

/// Returns the statement of [`discard`]. Left to itself, SQLite would read all of the chain's rows.
pub(super) fn discarding(state: &str) -> String {
    format!(
        "DELETE FROM entry INDEXED BY {state}_entries WHERE chain = ?1 AND anchor > ?2 AND state = '{state}' \
        RETURNING address, asset, kind, amount"
    )
}

/// Removes the rows in this state that depend on a block after `height`, and has their holdings
/// checked again.
pub(super) fn discard(tx: &Tx<'_>, chain: Chain, state: &str, height: u64) -> Stored<()> {
    let removed: Vec<(String, String, String, String)> =
        rows(tx, &discarding(state), params![chain.to_string(), integer(height)])?;
    for (address, asset, kind, amount) in removed {
        let holding = Holding::parse(&address, &asset)?;
        change_balance(tx, &holding.key(chain), parse_amount(&amount)?.negated())?;
        if RowKind::from_name(&kind) == RowKind::Opening {
            checks::set_read(tx, chain, holding, false)?;
        }
        checks::add(tx, chain, holding, height, false)?;
    }
    Ok(())
}

/// Returns by how much a balance after the block at `height` exceeds the booked one.
pub(crate) fn difference(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    (height, balance_read): (u64, Amount),
) -> Stored<SignedAmount> {
    let (key, read) = (holding.key(chain), SignedAmount::from(balance_read));
    let Some(booked) = balance(tx, &key)? else { return Ok(read) };
    let select =
        "SELECT amount FROM entry WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND block > ?4";
    let [chain, address, asset] = key;
    let later: Vec<(String,)> = rows(tx, select, params![chain, address, asset, integer(height)])?;
    let later = later.iter().map(|(amount,)| parse_amount(amount)).sum::<Stored<_>>()?;
    Ok(read.saturating_sub(booked.saturating_sub(later)))
}

/// Returns whether a holding has a row or a mention in the blocks after `low`, up to `high`.
pub(crate) fn has_moved(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    (low, high): (u64, u64),
) -> Stored<bool> {
    let select = "SELECT 1 FROM entry WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND block > ?4 AND block <= ?5 \
        UNION ALL SELECT 1 FROM due_check WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND height > ?4 AND height <= ?5 AND is_mention";
    let [chain, address, asset] = holding.key(chain);
    let values = params![chain, address, asset, integer(low), integer(high)];
    Ok(row::<(u8,)>(tx, select, values)?.is_some())
}

/// Returns whether a holding has a row of this amount in a block.
pub(crate) fn has_amount_in(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    (height, amount): (u64, SignedAmount),
) -> Stored<bool> {
    let select = "SELECT 1 FROM entry WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND block = ?4 AND amount = ?5";
    let [chain, address, asset] = holding.key(chain);
    let values = params![chain, address, asset, integer(height), amount.to_string()];
    Ok(row::<(u8,)>(tx, select, values)?.is_some())
}

/// Returns whether the books have a transaction that takes from a holding in a block.
pub(crate) fn has_outflow_in(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    height: u64,
) -> Stored<bool> {
    let select = format!(
        "SELECT 1 FROM entry WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND block = ?4 \
        AND amount LIKE '-%' AND NOT {IS_CORRECTION}"
    );
    let [chain, address, asset] = holding.key(chain);
    Ok(row::<(u8,)>(tx, &select, params![chain, address, asset, integer(height)])?.is_some())
}

/// Returns the sum of a holding's unexplained losses that are not reversed.
pub(crate) fn unexplained_losses(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
) -> Stored<SignedAmount> {
    let select = format!(
        "SELECT amount FROM entry WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND {IS_CORRECTION} \
        AND kind = 'unexplained' AND amount LIKE '-%' AND (retry_ms NOT NULL OR announcement NOT NULL)"
    );
    let all: Vec<(String,)> = rows(tx, &select, holding.key(chain))?;
    all.iter().map(|(amount,)| parse_amount(amount)).sum()
}

/// Returns whether a holding has an unexplained row with this mark.
pub(crate) fn has_marked_difference(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    mark: &str,
) -> Stored<bool> {
    let select = format!(
        "SELECT 1 FROM entry, json_each(body, '$.marks') WHERE chain = ?1 AND address = ?2 AND asset = ?3 \
        AND {IS_CORRECTION} AND value = ?4"
    );
    let [chain, address, asset] = holding.key(chain);
    Ok(row::<(u8,)>(tx, &select, params![chain, address, asset, mark])?.is_some())
}

/// Returns whether a transaction left a holding empty before any loss on its chain with this mark.
/// If the chain has replaced that transaction and the deposits before it, the holding shows no difference.
pub(crate) fn was_emptied_before_loss(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    mark: &str,
) -> Stored<bool> {
    let select = "SELECT block FROM entry INDEXED BY retried_entries, json_each(body, '$.marks') \
        WHERE chain = ?1 AND retry_ms NOT NULL AND amount LIKE '-%' AND value = ?2 ORDER BY block DESC LIMIT 1";
    let loss: Option<(i64,)> = row(tx, select, params![chain.to_string(), mark])?;
    let Some((last,)) = loss else { return Ok(false) };
    let select = format!(
        "SELECT amount, {IS_CORRECTION} FROM entry \
        WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND block <= ?4 ORDER BY block, number"
    );
    let ([chain, address, asset], mut sum) = (holding.key(chain), SignedAmount::ZERO);
    let all: Vec<(String, bool)> = rows(tx, &select, params![chain, address, asset, last])?;
    for (amount, is_correction) in all {
        sum = sum.saturating_add(parse_amount(&amount)?);
        if sum.is_zero() && !is_correction {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the height and the hash of the last block in which contracts paid a holding.
pub(crate) fn last_contract_deposit(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
) -> Stored<Option<(u64, String)>> {
    let select = "SELECT block, body ->> 'block_hash' FROM entry INDEXED BY contract_deposits \
        WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND body ->> 'block_hash' NOT NULL \
        ORDER BY block DESC LIMIT 1";
    Ok(row(tx, select, holding.key(chain))?.map(|(height, hash)| (unsigned(height), hash)))
}

/// Returns the height up to which a holding's differences are booked, apart from those that were
/// read at `before` or later.
pub(crate) fn corrected_through(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    before: u64,
) -> Stored<u64> {
    let select = format!(
        "SELECT coalesce(max(anchor), 0) FROM entry \
        WHERE chain = ?1 AND address = ?2 AND asset = ?3 AND {IS_CORRECTION} AND anchor < ?4"
    );
    let [chain, address, asset] = holding.key(chain);
    let found = row(tx, &select, params![chain, address, asset, integer(before)])?;
    Ok(found.map_or(0, |(anchor,)| unsigned(anchor)))
}

/// Returns a number that rises with every row.
pub(crate) fn last_number(tx: &Tx<'_>) -> Stored<i64> {
    let select = "SELECT seq FROM sqlite_sequence WHERE name = 'entry'";
    Ok(row(tx, select, [])?.map_or(0, |(number,)| number))
}
