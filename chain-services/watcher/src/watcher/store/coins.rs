//! The *coins*: the Bitcoin outputs of watched addresses.
//!
//! An input does not name its address, so each *follower*, the reader of one endpoint, keeps the
//! coins that it has seen. A coin's column `spent` has the height of the block that spent it.

use std::collections::HashMap;

use quorate_chain_access::bitcoin::WatchedCoin;
use quorate_chain_common::database::storage;
use quorate_policy::chain::{Address, Chain};

use super::{
    Stored, Tx,
    addresses::{self, DepositAge},
    execute, named, query_one, unsigned,
};

/// The blocks for which a spent coin is kept, in case a reorg restores it.
const RETAINED_BLOCKS: u64 = 1_000;

pub(crate) fn add(
    tx: &Tx<'_>,
    chain: Chain,
    follower: i64,
    coins: &[WatchedCoin],
    age: DepositAge,
) -> Stored<()> {
    for coin in coins {
        let address = coin.address.to_string();
        let values = named![follower, outpoint = coin.outpoint, address, value = coin.value];
        let insert = "INSERT OR IGNORE INTO coin (follower, outpoint, address, value) \
            VALUES (:follower, :outpoint, :address, :value)";
        execute(tx, insert, values)?;
        addresses::mark_used(tx, chain, &address, age)?;
    }
    Ok(())
}

/// Gives a new follower the coins that were unspent at its starting height, according to most of
/// the *donors*: its chain's followers with ids up to `last_old_id`. Its own scan finds only the
/// coins that are unspent now, and so would miss a theft since that height.
pub(super) fn inherit(tx: &Tx<'_>, follower: i64, last_old_id: i64) -> Stored<()> {
    let select = "SELECT chain, next FROM follower WHERE id = :follower";
    let position: Option<(String, Option<i64>)> = query_one(tx, select, named![follower])?;
    let Some((chain, start_height)) = position else { return Ok(()) };

    let copy = "WITH donor AS \
            (SELECT id FROM follower WHERE chain = :chain AND id <= :last_old_id) \
        INSERT OR IGNORE INTO coin (follower, outpoint, address, value) \
        SELECT :follower, outpoint, address, value FROM coin \
        WHERE follower IN (SELECT id FROM donor) AND (spent IS NULL OR spent >= :start_height) \
        GROUP BY outpoint, address, value \
        HAVING count(*) > (SELECT count(*) FROM donor) / 2";
    execute(tx, copy, named![follower, chain, start_height, last_old_id])
}

/// Marks the inputs of the block at this height as spent, and returns those that are watched.
pub(crate) fn spend(
    tx: &Tx<'_>,
    follower: i64,
    height: u64,
    inputs: Vec<String>,
) -> Stored<HashMap<String, WatchedCoin>> {
    // A block is read again after a reorg, which undoes its spends and all later ones.
    let restore = "UPDATE coin SET spent = NULL WHERE follower = :follower AND spent >= :height";
    execute(tx, restore, named![follower, height])?;

    let oldest = height.saturating_sub(RETAINED_BLOCKS);
    let delete = "DELETE FROM coin WHERE follower = :follower AND spent < :oldest";
    execute(tx, delete, named![follower, oldest])?;

    let update = "UPDATE coin SET spent = :height \
        WHERE follower = :follower AND outpoint = :outpoint RETURNING address, value";
    let mut spent = HashMap::new();
    for outpoint in inputs {
        let stored: Option<(String, i64)> =
            query_one(tx, update, named![follower, outpoint, height])?;
        let Some((address, value)) = stored else { continue };

        let address = Address::parse(&address).map_err(storage)?;
        spent.insert(outpoint.clone(), WatchedCoin { outpoint, address, value: unsigned(value) });
    }
    Ok(spent)
}
