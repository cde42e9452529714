//! The Bitcoin outputs of watched addresses, as one endpoint has shown them.

use std::collections::HashMap;

use quorate_policy::chain::{Address, Chain};
use rusqlite::params;

use super::{Stored, Tx, addresses, execute, row, rows, unsigned};
use crate::{
    chains::bitcoin::WatchedCoin,
    programs::journal::{integer, storage},
};

/// The blocks for which a spent coin is kept, in case a reorg restores it.
const RETAINED_BLOCKS: u64 = 1_000;

/// Adds coins; `is_old` if they are from before their addresses were watched.
pub(crate) fn add(
    tx: &Tx<'_>,
    chain: Chain,
    follower: i64,
    coins: &[WatchedCoin],
    is_old: bool,
) -> Stored<()> {
    for coin in coins {
        let address = coin.address.to_string();
        let values = params![follower, coin.outpoint, address, integer(coin.value)];
        execute(tx, "INSERT OR IGNORE INTO coin VALUES (?1, ?2, ?3, ?4, NULL)", values)?;
        addresses::mark_used(tx, chain, &address, is_old)?;
    }
    Ok(())
}

/// Gives a new follower the coins that most of the previous ones, whose ids end at `last_old`, hold
/// at its starting height. Its own scan finds only unspent coins, and so would miss a theft since
/// that height.
pub(super) fn inherit(tx: &Tx<'_>, follower: i64, last_old: i64) -> Stored<()> {
    let copy = "WITH own AS (SELECT chain, next FROM follower WHERE id = ?1), \
        donor AS (SELECT id FROM follower JOIN own USING (chain) WHERE id <= ?2) \
        INSERT OR IGNORE INTO coin SELECT ?1, outpoint, address, value, NULL FROM coin \
        WHERE follower IN donor AND (spent IS NULL OR spent >= (SELECT next FROM own)) \
        GROUP BY outpoint, address, value HAVING 2 * count(*) > (SELECT count(*) FROM donor)";
    execute(tx, copy, [follower, last_old]).map(drop)
}

/// Marks the inputs of the block at this height as spent, and returns those that are watched.
pub(crate) fn spend(
    tx: &Tx<'_>,
    follower: i64,
    height: u64,
    inputs: Vec<String>,
) -> Stored<HashMap<String, WatchedCoin>> {
    // A block is read again after a reorg, which undoes its spends and all later ones.
    let restore = "UPDATE coin SET spent = NULL WHERE follower = ?1 AND spent >= ?2";
    execute(tx, restore, params![follower, integer(height)])?;
    let old = integer(height.saturating_sub(RETAINED_BLOCKS));
    execute(tx, "DELETE FROM coin WHERE follower = ?1 AND spent < ?2", params![follower, old])?;
    let update =
        "UPDATE coin SET spent = ?3 WHERE follower = ?1 AND outpoint = ?2 RETURNING address, value";
    let mut spent = HashMap::new();
    for outpoint in inputs {
        let found: Option<(String, i64)> =
            row(tx, update, params![follower, outpoint, integer(height)])?;
        if let Some((address, value)) = found {
            let (address, value) = (Address::parse(&address).map_err(storage)?, unsigned(value));
            spent.insert(outpoint.clone(), WatchedCoin { outpoint, address, value });
        }
    }
    Ok(spent)
}

/// The extent to which scans have found the old coins that a block may spend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanCoverage {
    /// Some addresses are not scanned yet.
    Pending,
    /// A scan ran after the block, and so lacks the coins that it spends.
    TooLate,
    Complete,
}

/// Returns the coverage of the block at this height, for the addresses up to scan number `last`.
pub(crate) fn coverage(tx: &Tx<'_>, follower: i64, last: u64, height: u64) -> Stored<ScanCoverage> {
    let select = "SELECT scanned >= ?2, coalesce(height >= ?3, 0) \
        FROM follower LEFT JOIN coin_scan ON follower = id WHERE id = ?1";
    Ok(match row(tx, select, params![follower, integer(last), integer(height)])? {
        Some((true, false)) => ScanCoverage::Complete,
        Some((true, true)) => ScanCoverage::TooLate,
        Some((false, _)) | None => ScanCoverage::Pending,
    })
}

/// Records that the coins which blocks below `height` spend may have been forgotten.
pub(super) fn distrust_until(tx: &Tx<'_>, follower: i64, height: i64) -> Stored<()> {
    let update = "UPDATE coin_scan SET height = max(height, ?2 - 1) WHERE follower = ?1";
    execute(tx, update, [follower, height]).map(drop)
}

/// The addresses of one call.
pub(crate) struct ScanPart {
    pub(crate) addresses: Vec<Address>,
    /// The scan number and text of the last one.
    end: (i64, String),
}

/// Returns the next addresses up to scan number `last` whose existing coins a follower has not
/// looked up. If there are none, it records that the scan is complete.
pub(crate) fn next_part(
    tx: &Tx<'_>,
    chain: Chain,
    follower: i64,
    last: u64,
    size: usize,
) -> Stored<Option<ScanPart>> {
    // A scan before the follower's first block would miss the coins that are created in between.
    let select = "SELECT scanned, coalesce(scan, 0), coalesce(address, '') \
        FROM follower LEFT JOIN coin_scan ON follower = id WHERE id = ?1 AND scanned < ?2 AND next NOT NULL";
    let (last, size) = (integer(last), i64::try_from(size).unwrap_or(i64::MAX));
    let position: Option<(i64, i64, String)> = row(tx, select, [follower, last])?;
    let Some((scanned, scan, address)) = position else { return Ok(None) };
    // A new follower also lacks the coins of the addresses that needed no scan when they were added.
    let select = "SELECT scan, address FROM address WHERE chain = ?1 AND (scan > ?2 OR ?2 = 0) \
        AND scan <= ?3 AND (scan, address) > (?4, ?5) ORDER BY scan, address LIMIT ?6";
    let all: Vec<(i64, String)> =
        rows(tx, select, params![chain.to_string(), scanned, last, scan, address, size])?;
    let Some(end) = all.last().cloned() else {
        execute(tx, "UPDATE follower SET scanned = ?2 WHERE id = ?1", [follower, last])?;
        return Ok(None);
    };
    let addresses = all.iter().map(|(_, address)| Address::parse(address).map_err(storage));
    Ok(Some(ScanPart { addresses: addresses.collect::<Stored<_>>()?, end }))
}

/// Records that a part was scanned at this height.
pub(crate) fn finish_part(tx: &Tx<'_>, follower: i64, part: &ScanPart, height: u64) -> Stored<()> {
    let upsert = "INSERT INTO coin_scan VALUES (?1, ?2, ?3, ?4) \
        ON CONFLICT DO UPDATE SET scan = ?2, address = ?3, height = max(height, ?4)";
    let (scan, address) = &part.end;
    execute(tx, upsert, params![follower, scan, address, integer(height)]).map(drop)
}
