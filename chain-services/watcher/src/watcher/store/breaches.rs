//! The evidence that a chain has replaced a final block, which is a *breach* of finality.
//!
//! A *holding* is one asset at one address. Coins that a contract sends to it have no transaction
//! of their own, so their row's id depends on the block. After a breach, the old row stays, and the
//! same coins can return in another block under a new id. So a holding that a breach may have
//! affected gets no further deposit from contracts.
//!
//! A breach can go unnoticed while blocks are *skipped* by configuration, and is forgotten in a
//! *recovery*, which rebuilds a lost journal from the signed pages.

use quorate_chain_common::database::integer;
use quorate_policy::chain::Chain;
use quorate_proto::books::SignedAmount;

use super::{
    Stored, Tx, checks, execute, exists,
    holdings::{self, Holding, IS_CORRECTION},
    ledger::{self, HeightRange},
    named, query_all, query_one, query_value, query_values, unsigned,
};

/// The mark of an unexplained row that may stem from a replaced final block. Unlike the record of
/// the breach, it is in the pages, so it survives the loss of the journal.
pub(crate) const REPLACED_BLOCK: &str = "replaced_block";

/// The journal's answer to whether a change of a holding may stem from a replaced final block.
#[derive(Debug)]
pub(crate) enum BreachExposure {
    Unaffected,
    Affected,
    /// It may, if the chain no longer has the block of the holding's last deposit from contracts.
    IfReplaced(DepositBlock),
}

/// The block in which a deposit from contracts was booked.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DepositBlock {
    pub(crate) height: u64,
    pub(crate) hash: String,
}

/// Records that the block at this height follows a replaced final block.
pub(super) fn record(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let insert = "INSERT OR IGNORE INTO finality_breach VALUES (:chain, :height)";
    execute(tx, insert, named![chain, height])?;
    checks::add_after_breach(tx, chain, height)
}

/// Returns whether a breach may explain a change of a holding that arose within these heights.
pub(crate) fn exposure(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    heights: HeightRange,
    change: SignedAmount,
) -> Stored<BreachExposure> {
    // A breach may lie within these heights, or an earlier one has left evidence: in a marked row
    // of this holding, or in another holding's if this one was empty and could show nothing.
    if may_span_breach(tx, chain, heights, change)?
        || has_marked_difference(tx, chain, holding, REPLACED_BLOCK)?
        || was_emptied_before_loss(tx, chain, holding, REPLACED_BLOCK)?
    {
        return Ok(BreachExposure::Affected);
    }

    // The last deposit suffices, because it was booked on top of the earlier ones.
    if let Some(block) = last_contract_deposit(tx, chain, holding)?
        && may_have_breach_from(tx, chain, block.height)?
    {
        return Ok(BreachExposure::IfReplaced(block));
    }
    Ok(BreachExposure::Unaffected)
}

/// Returns whether a range in which a change arose may contain a breach.
pub(super) fn may_span_breach(
    tx: &Tx<'_>,
    chain: Chain,
    heights: HeightRange,
    change: SignedAmount,
) -> Stored<bool> {
    let HeightRange { low, high } = heights;
    let is_loss = change.is_negative();

    let select = "SELECT height FROM skip \
        WHERE chain = :chain AND height > :low AND height <= :high";
    let skip_starts: Vec<i64> = query_values(tx, select, named![chain, low, high])?;

    // A breach before a skip shows as a change in the first skipped block. If the range goes on
    // beyond that block, only a loss is suspect, because deposits in the gap are expected.
    let ends_at_skip = skip_starts.contains(&integer(high));
    let is_loss_across_skip = is_loss && !skip_starts.is_empty();
    if ends_at_skip || is_loss_across_skip {
        return Ok(true);
    }

    let breach = first_breach_from(tx, chain, low.saturating_add(1))?;
    if ledger::hash_at(tx, chain, high)?.is_some() {
        Ok(breach.is_some_and(|height| height <= high))
    } else {
        // Without the block's hash, the range may be from before a recovery, whose breaches are
        // forgotten. So any later breach, or any loss, is suspect.
        Ok(breach.is_some() || is_loss)
    }
}

/// Returns the first height from this one on whose block follows a replaced final block.
fn first_breach_from(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<Option<u64>> {
    let select = "SELECT height FROM finality_breach WHERE chain = :chain AND height >= :height \
        ORDER BY height LIMIT 1";
    Ok(query_value(tx, select, named![chain, height])?.map(unsigned))
}

/// Returns whether a final block from this height on was replaced, or may have been because of a
/// skip or a recovery.
pub(super) fn may_have_breach_from(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<bool> {
    let select = "SELECT 1 FROM finality_breach WHERE chain = :chain AND height >= :height \
        UNION ALL SELECT 1 FROM skip WHERE chain = :chain AND height >= :height \
        UNION ALL SELECT 1 FROM recovery WHERE chain = :chain AND height >= :height";
    exists(tx, select, named![chain, height])
}

/// Returns whether a holding has an unexplained row with this mark.
fn has_marked_difference(tx: &Tx<'_>, chain: Chain, holding: Holding, mark: &str) -> Stored<bool> {
    let select = format!(
        "SELECT 1 FROM entry, json_each(body, '$.marks') AS marks \
        WHERE chain = :chain AND address = :address AND asset = :asset AND {IS_CORRECTION} \
        AND marks.value = :mark"
    );
    let [chain, address, asset] = holding.key(chain);
    exists(tx, &select, named![chain, address, asset, mark])
}

/// Returns the block of a chain's last unexplained loss with this mark.
fn last_marked_loss(tx: &Tx<'_>, chain: Chain, mark: &str) -> Stored<Option<i64>> {
    // Only unexplained rows have a retry time. Amounts are decimal text, so a loss starts with `-`.
    let select = "SELECT block \
        FROM entry INDEXED BY retried_entries, json_each(body, '$.marks') AS marks \
        WHERE chain = :chain AND retry_ms NOT NULL AND amount LIKE '-%' AND marks.value = :mark \
        ORDER BY block DESC LIMIT 1";
    query_value(tx, select, named![chain, mark])
}

/// Returns whether a transaction left a holding empty before a loss with this mark at any address
/// of its chain.
///
/// Such a holding shows no difference of its own if the chain has replaced both its deposits and
/// the transaction that emptied it, because the balance is zero either way.
pub(super) fn was_emptied_before_loss(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    mark: &str,
) -> Stored<bool> {
    let Some(last_loss) = last_marked_loss(tx, chain, mark)? else { return Ok(false) };

    // A correction is a row that books a difference from the chain instead of a transaction.
    let select = format!(
        "SELECT amount, {IS_CORRECTION} FROM entry \
        WHERE chain = :chain AND address = :address AND asset = :asset AND block <= :last_loss \
        ORDER BY block, number"
    );
    let [chain, address, asset] = holding.key(chain);
    let changes: Vec<(String, bool)> =
        query_all(tx, &select, named![chain, address, asset, last_loss])?;

    let mut balance = SignedAmount::ZERO;
    for (amount, is_correction) in changes {
        balance = balance.saturating_add(holdings::parse_amount(&amount)?);
        if balance.is_zero() && !is_correction {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the last block in which contracts paid a holding. Only such rows have a block's hash.
pub(super) fn last_contract_deposit(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
) -> Stored<Option<DepositBlock>> {
    let select = "SELECT block, body ->> 'block_hash' FROM entry INDEXED BY contract_deposits \
        WHERE chain = :chain AND address = :address AND asset = :asset \
        AND body ->> 'block_hash' NOT NULL ORDER BY block DESC LIMIT 1";
    let [chain, address, asset] = holding.key(chain);
    let stored = query_one(tx, select, named![chain, address, asset])?;
    Ok(stored.map(|(height, hash)| DepositBlock { height: unsigned(height), hash }))
}
