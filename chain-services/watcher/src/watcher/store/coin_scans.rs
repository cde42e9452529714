//! The progress of each endpoint's *scans*, which look up the Bitcoin coins that addresses had
//! before they were watched.
//!
//! Each batch of addresses that needs a scan gets the next *scan number* when it is added; the
//! others have zero. A *follower*, the reader of one endpoint, scans the addresses in the order of
//! scan number and address, one *part* per call. It stores the scan number that it has completed,
//! and the last address of its last part.

use quorate_chain_common::database::storage;
use quorate_policy::chain::{Address, Chain};

use super::{Stored, Tx, execute, exists, named, query_all, query_one, query_value, unsigned};

/// The extent to which scans have found the old coins that a block may spend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanCoverage {
    /// Some addresses are not scanned yet.
    Pending,
    /// A scan ran after the block. It finds only unspent coins, and so lacks those that the block
    /// spends.
    TooLate,
    Complete,
}

/// The addresses of one call.
pub(crate) struct ScanPart {
    pub(crate) addresses: Vec<Address>,
    /// The scan number and the text of the last one, after which the next part starts.
    end: (i64, String),
}

/// Returns the coverage of the block at this height, for the addresses up to `last_scan`.
pub(crate) fn coverage(
    tx: &Tx<'_>,
    follower: i64,
    last_scan: u64,
    height: u64,
) -> Stored<ScanCoverage> {
    let complete = "SELECT 1 FROM follower WHERE id = :follower AND scanned >= :last_scan";
    if !exists(tx, complete, named![follower, last_scan])? {
        return Ok(ScanCoverage::Pending);
    }

    let after_block = "SELECT 1 FROM coin_scan WHERE follower = :follower AND height >= :height";
    if exists(tx, after_block, named![follower, height])? {
        Ok(ScanCoverage::TooLate)
    } else {
        Ok(ScanCoverage::Complete)
    }
}

/// Makes the scans count as too late for the blocks below `height`. A follower that reads those
/// blocks again may have deleted the coins that they spend.
pub(super) fn distrust_until(tx: &Tx<'_>, follower: i64, height: i64) -> Stored<()> {
    let update = "UPDATE coin_scan SET height = max(height, :height - 1) \
        WHERE follower = :follower";
    execute(tx, update, named![follower, height])
}

/// Returns up to `size` addresses that a follower must scan next to complete `last_scan`. If none
/// is left, it records the completion.
pub(crate) fn next_part(
    tx: &Tx<'_>,
    chain: Chain,
    follower: i64,
    last_scan: u64,
    size: usize,
) -> Stored<Option<ScanPart>> {
    let Some(completed) = completed_scan(tx, follower)? else { return Ok(None) };
    if completed >= last_scan {
        return Ok(None);
    }

    // A new follower has no coins at all, so it also scans the addresses with the number zero.
    let first_scan = if completed == 0 { 0 } else { completed.saturating_add(1) };

    // It continues after the end of its last part, or from the start if it has had none.
    let select = "SELECT scan, address FROM coin_scan WHERE follower = :follower";
    let (after_scan, after_address): (i64, String) =
        query_one(tx, select, named![follower])?.unwrap_or_default();

    let select = "SELECT scan, address FROM address \
        WHERE chain = :chain AND scan BETWEEN :first_scan AND :last_scan \
        AND (scan, address) > (:after_scan, :after_address) \
        ORDER BY scan, address LIMIT :size";
    let values = named![chain, first_scan, last_scan, after_scan, after_address, size];
    let unscanned: Vec<(i64, String)> = query_all(tx, select, values)?;

    let Some(end) = unscanned.last().cloned() else {
        let complete = "UPDATE follower SET scanned = :last_scan WHERE id = :follower";
        execute(tx, complete, named![follower, last_scan])?;
        return Ok(None);
    };

    let mut addresses = Vec::with_capacity(unscanned.len());
    for (_, address) in &unscanned {
        addresses.push(Address::parse(address).map_err(storage)?);
    }
    Ok(Some(ScanPart { addresses, end }))
}

/// Returns the scan number that a follower has completed, or `None` until its first block is
/// chosen. An earlier scan would miss the coins that are created before that block.
fn completed_scan(tx: &Tx<'_>, follower: i64) -> Stored<Option<u64>> {
    let select = "SELECT scanned FROM follower WHERE id = :follower AND next NOT NULL";
    Ok(query_value(tx, select, named![follower])?.map(unsigned))
}

/// Records that a part was scanned at this height.
pub(crate) fn finish_part(tx: &Tx<'_>, follower: i64, part: &ScanPart, height: u64) -> Stored<()> {
    let (scan, address) = &part.end;
    let upsert = "INSERT INTO coin_scan VALUES (:follower, :scan, :address, :height) \
        ON CONFLICT DO UPDATE SET scan = :scan, address = :address, height = max(height, :height)";
    execute(tx, upsert, named![follower, scan, address, height])
}
