//! The watched addresses and tokens, and the keys from which the addresses are derived.
//!
//! A *range* is a sequence of addresses of one wallet, such as its deposit addresses. It is stored
//! up to its *lookahead*: a number of addresses beyond the last one with a deposit. A *wallet
//! selector* names an address: `hot` for the main one, and `hot/7` for a deposit address.
//!
//! An address may have been paid before it was watched, so that a *scan* must look up its coins.
//! Each such batch of addresses gets the next *scan number*. One number then tells which addresses
//! an endpoint has scanned.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_chain_access::{directory::Accounts, driver::Digest};
use quorate_chain_common::database::storage;
use quorate_policy::{
    chain::{Address, Asset, Chain},
    wallet_selector::wallet_id,
};

use super::{
    NO_VALUES, Stored, Tx, coverage, execute, execute_changes, exists, named, query_all, query_one,
    query_value, query_values, screening, sql::prepare, unsigned,
};

/// The most wallets of one chain whose watched range each page repeats.
const MAX_PAGED_RANGES: u32 = 200;

/// A stored range of addresses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredRange {
    pub(crate) id: i64,
    /// The number of its addresses that are stored.
    pub(crate) derived: u32,
    /// The position from which no address has had a deposit.
    pub(crate) used: u32,
}

/// An address at its position in a range.
#[derive(Debug)]
pub(crate) struct DerivedAddress {
    pub(crate) position: u32,
    pub(crate) address: String,
    /// Its wallet selector.
    pub(crate) account: String,
}

/// Consecutive new addresses of a range.
#[derive(Debug)]
pub(crate) struct AddressBatch {
    pub(crate) range: i64,
    /// The number of addresses that the range has with them.
    pub(crate) derived: u32,
    pub(crate) addresses: Vec<DerivedAddress>,
}

/// The time of a deposit, relative to the start of watching its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DepositAge {
    New,
    /// From before the address was watched, so the addresses beyond it may have old coins too.
    Old,
}

/// Finds or creates a range. `is_change` marks one of Bitcoin change addresses.
pub(crate) fn open_range(
    tx: &Tx<'_>,
    chain: Chain,
    name: &str,
    key_id: Digest,
    is_change: bool,
    lookahead: u32,
) -> Stored<StoredRange> {
    // The addresses that a larger lookahead adds may have been paid already.
    let upsert = "INSERT INTO address_range (chain, name, key_id, is_change, lookahead) \
        VALUES (:chain, :name, :key_id, :is_change, :lookahead) \
        ON CONFLICT DO UPDATE \
            SET needs_scan = needs_scan OR :lookahead > lookahead, lookahead = :lookahead \
            WHERE lookahead <> :lookahead";
    execute(tx, upsert, named![chain, name, key_id, is_change, lookahead])?;

    let select = "SELECT id, derived, used FROM address_range \
        WHERE chain = :chain AND name = :name";
    let Some((id, derived, used)) = query_one(tx, select, named![chain, name])? else {
        return Err(storage("an address range is missing"));
    };
    Ok(StoredRange { id, derived, used })
}

/// Pins a wallet's key when it is first seen, and returns whether `key` is the pinned one. With
/// `may_change`, `key` replaces it.
pub(crate) fn pin_key(tx: &Tx<'_>, wallet: &str, key: &[u8], may_change: bool) -> Stored<bool> {
    let pin = "INSERT INTO wallet_key VALUES (:wallet, :key) \
        ON CONFLICT DO UPDATE SET key = :key WHERE :may_change AND key <> :key";
    execute(tx, pin, named![wallet, key, may_change])?;

    let is_pinned = "SELECT key = :key FROM wallet_key WHERE wallet = :wallet";
    Ok(query_value(tx, is_pinned, named![wallet, key])?.unwrap_or(false))
}

/// Returns the highest scan number of a chain's addresses.
pub(crate) fn last_scan(tx: &Tx<'_>, chain: Chain) -> Stored<u64> {
    let select = "SELECT coalesce(max(scan), 0) FROM address_range WHERE chain = :chain";
    Ok(query_value(tx, select, named![chain])?.map_or(0, unsigned))
}

/// Stores further addresses of a chain's ranges.
pub(crate) fn add(tx: &Tx<'_>, chain: Chain, batches: &[AddressBatch]) -> Stored<()> {
    let chain_name = chain.to_string();
    let insert = |derived: &DerivedAddress, range: i64, scan: i64| {
        let DerivedAddress { position, address, account } = derived;
        // An address that is stored as a possible change address may turn out to be a deposit
        // address. It then moves to this range.
        let insert = "INSERT INTO address \
            VALUES (:chain, :address, :account, :range, :position, :scan) \
            ON CONFLICT DO UPDATE SET account = :account, range_id = :range, position = :position \
                WHERE (SELECT is_change FROM address_range WHERE id = address.range_id)";
        execute(tx, insert, named![chain = chain_name, address, account, range, position, scan])
    };
    let has_entries = exists(tx, "SELECT 1 FROM entry WHERE chain = :chain", named![chain])?;

    let mut unused = Vec::new();
    for &AddressBatch { range, derived, ref addresses } in batches {
        let scan = assign_scan_number(tx, range)?;
        for new in addresses {
            let address = &new.address;
            // After a recovery, the books know of deposits to addresses that are not derived yet.
            let booked = "SELECT 1 FROM entry WHERE chain = :chain AND address = :address";
            if has_entries && exists(tx, booked, named![chain = chain_name, address])? {
                insert(new, range, scan)?;
                mark_used(tx, chain, address, DepositAge::Old)?;
            } else {
                unused.push((new, range, scan));
            }

            // A range's first address, such as the main one, is what a sender of dust would imitate.
            if new.position == 0 {
                screening::add_recipient(tx, chain, address)?;
            }
        }

        let first = addresses.first().map_or(derived, |address| address.position);
        coverage::start_positions(tx, chain, range, first..derived)?;
        let update = "UPDATE address_range SET derived = :derived WHERE id = :range";
        execute(tx, update, named![range, derived])?;
    }

    // In the table's order, each page is written once. The sort is stable, because an address that
    // is in two ranges must reach them in the order of the batches.
    unused.sort_by_key(|&(new, ..)| &new.address);
    unused.into_iter().try_for_each(|(new, range, scan)| insert(new, range, scan))
}

/// Returns the scan number for a range's next addresses: a new one, or zero if they need no scan.
fn assign_scan_number(tx: &Tx<'_>, range: i64) -> Stored<i64> {
    let assign = "UPDATE address_range SET scan = (SELECT max(scan) + 1 FROM address_range) \
        WHERE id = :range AND needs_scan RETURNING scan";
    Ok(query_value(tx, assign, named![range])?.unwrap_or(0))
}

/// Records that a range is stored up to its lookahead beyond `used`, so later addresses need no
/// scan. Does nothing if `used` has risen meanwhile, because an old coin may have raised it.
pub(crate) fn require_no_scan(tx: &Tx<'_>, range: i64, used: u32) -> Stored<()> {
    let update = "UPDATE address_range SET needs_scan = 0 WHERE id = :range AND used = :used";
    execute(tx, update, named![range, used])
}

/// Records that the next addresses of a range may have been paid already, as when a policy adds
/// them.
pub(crate) fn require_scan(tx: &Tx<'_>, range: i64) -> Stored<()> {
    let update = "UPDATE address_range SET needs_scan = 1 WHERE id = :range AND NOT needs_scan";
    execute(tx, update, named![range])
}

/// Stores the ignored wallets. Those that are watched again are scanned again, because they may
/// have been paid meanwhile.
pub(crate) fn set_ignored(tx: &Tx<'_>, wallets: &BTreeSet<String>) -> Stored<()> {
    let ignored_before: Vec<String> =
        query_values(tx, "DELETE FROM ignored_wallet RETURNING wallet", NO_VALUES)?;
    for wallet in &ignored_before {
        if !wallets.contains(wallet) {
            rescan_wallet(tx, wallet)?;
        }
    }

    for wallet in wallets {
        execute(tx, "INSERT INTO ignored_wallet VALUES (:wallet)", named![wallet])?;
    }
    Ok(())
}

/// Gives all addresses of a wallet, and their ranges, a new scan number.
fn rescan_wallet(tx: &Tx<'_>, wallet: &str) -> Stored<()> {
    let next_scan = "SELECT coalesce(max(scan), 0) + 1 FROM address_range";
    let scan: i64 = query_value(tx, next_scan, NO_VALUES)?.unwrap_or(0);

    // With a slash appended, both `hot` and `hot/7` start with `hot/`.
    let of_addresses = "UPDATE address SET scan = :scan WHERE instr(account || '/', :prefix) = 1";
    execute(tx, of_addresses, named![scan, prefix = format!("{wallet}/")])?;

    let of_ranges = "UPDATE address_range SET scan = :scan \
        WHERE id IN (SELECT range_id FROM address WHERE scan = :scan)";
    execute(tx, of_ranges, named![scan])
}

/// Returns the wallet selector of each watched address.
pub(crate) fn load(
    tx: &Tx<'_>,
    chain: Chain,
    ignored_wallets: &BTreeSet<String>,
) -> Stored<Accounts> {
    let select = "SELECT address, account FROM address WHERE chain = :chain";
    let values = named![chain];
    let mut statement = prepare(tx, select, values)?;

    // All change addresses of a wallet share one copy of its id.
    let mut wallets = BTreeMap::new();
    let read = |row: &rusqlite::Row<'_>| -> Stored<Option<(Address, Arc<str>)>> {
        let (address, account): (String, String) = row.try_into()?;
        let wallet = wallet_id(&account);
        if ignored_wallets.contains(wallet) {
            return Ok(None);
        }

        let mut selector = Arc::from(account.as_str());
        if wallet == account {
            selector = Arc::clone(wallets.entry(account).or_insert(selector));
        }
        Ok(Some((Address::parse(&address).map_err(storage)?, selector)))
    };
    statement.query_and_then(values.pairs, read)?.filter_map(Result::transpose).collect()
}

/// Returns each wallet's highest watched deposit index.
pub(super) fn highest_children(tx: &Tx<'_>, chain: Chain) -> Stored<BTreeMap<String, u32>> {
    let select = "SELECT wallet, highest FROM watched_range WHERE chain = :chain \
        ORDER BY wallet LIMIT :limit";
    let highest: Vec<(String, u32)> =
        query_all(tx, select, named![chain, limit = MAX_PAGED_RANGES])?;
    Ok(BTreeMap::from_iter(highest))
}

/// Records the highest watched deposit index of a wallet.
pub(crate) fn set_highest_child(
    tx: &Tx<'_>,
    chain: Chain,
    wallet: &str,
    highest: u32,
) -> Stored<()> {
    let upsert = "INSERT INTO watched_range VALUES (:chain, :wallet, :highest) \
        ON CONFLICT DO UPDATE SET highest = :highest WHERE highest <> :highest";
    execute(tx, upsert, named![chain, wallet, highest])
}

/// Records a deposit to an address, so that the addresses beyond it are watched too.
pub(crate) fn mark_used(tx: &Tx<'_>, chain: Chain, address: &str, age: DepositAge) -> Stored<()> {
    let is_old = age == DepositAge::Old;
    let update = "UPDATE address_range \
        SET used = max(used, paid.position + 1), needs_scan = needs_scan OR :is_old \
        FROM address AS paid \
        WHERE paid.chain = :chain AND paid.address = :address AND address_range.id = paid.range_id";
    execute(tx, update, named![chain, address, is_old])
}

/// Adds tokens, and returns all that were ever added.
pub(crate) fn add_tokens(
    tx: &Tx<'_>,
    chain: Chain,
    new: &BTreeSet<Asset>,
) -> Stored<BTreeSet<Asset>> {
    for &token in new {
        let insert = "INSERT OR IGNORE INTO token VALUES (:chain, :token)";
        if execute_changes(tx, insert, named![chain, token = token.to_string()])? {
            coverage::start_token(tx, chain, token)?;
        }
    }

    let select = "SELECT asset FROM token WHERE chain = :chain";
    let stored: Vec<String> = query_values(tx, select, named![chain])?;
    stored.iter().map(|token| Asset::parse(token).map_err(storage)).collect()
}
