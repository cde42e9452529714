//! Stores relayers' reports and their leases.

use prost::bytes::Bytes;
use quorate_proto::v1;

use super::{Database, RequestId, StoreError, apply, balances, find, params, quotes, to_sql};
use crate::transfer_machine::{NewReport, TransferEvent};

/// Time by which a renewed lease outlasts the need, so that not every poll writes, in milliseconds.
const LEASE_MARGIN_MS: u64 = 5_000;

/// Stores a report, and returns the ids of the transfers whose entry was ignored.
pub(in crate::store) fn store(
    db: &dyn Database,
    report: &NewReport,
    now_ms: u64,
) -> Result<Vec<Bytes>, StoreError> {
    let mut ignored = Vec::new();
    for entry in &report.transfers {
        if !store_entry(db, report, entry, now_ms)? {
            ignored.push(entry.transfer_id.clone());
        }
    }
    balances::store(db, report)?;
    quotes::store(db, report, now_ms)?;
    Ok(ignored)
}

/// Returns whether the entry was accepted.
fn store_entry(
    db: &dyn Database,
    report: &NewReport,
    entry: &v1::ChainReport,
    now_ms: u64,
) -> Result<bool, StoreError> {
    let Ok(id) = <[u8; 32]>::try_from(entry.transfer_id.as_ref()) else { return Ok(false) };
    let Some(transfer) = find(db, RequestId::from_bytes(id))? else { return Ok(false) };
    Ok(apply(db, transfer, TransferEvent::Reported(report, entry), now_ms)?.is_some())
}

/// An instance's claim to the lease of its relayer.
#[derive(Clone)]
pub(in crate::store) struct Lease {
    pub(in crate::store) relayer: String,
    pub(in crate::store) instance: String,
    /// The time until which the instance needs it, Unix milliseconds.
    pub(in crate::store) until_ms: u64,
    pub(in crate::store) now_ms: u64,
}

impl Lease {
    /// Returns whether the instance holds the lease; `None` if it can take or must renew it.
    pub(in crate::store) fn check(&self, db: &dyn Database) -> Result<Option<bool>, StoreError> {
        let sql = "SELECT instance, until_ms FROM relayer_lease WHERE relayer = ?";
        let Some(mut row) = db.row(sql, params![self.relayer])? else {
            return Ok(None);
        };
        let (is_own, until_ms) = (row.take::<String>(0)? == self.instance, row.count(1)?);
        Ok((until_ms > if is_own { self.until_ms } else { self.now_ms }).then_some(is_own))
    }

    /// Takes or renews the lease unless another instance holds it.
    pub(in crate::store) fn take(&self, db: &dyn Database) -> Result<bool, StoreError> {
        if let Some(is_held) = self.check(db)? {
            return Ok(is_held);
        }
        db.change(
            "INSERT INTO relayer_lease (relayer, instance, until_ms) VALUES (?, ?, ?) \
             ON CONFLICT (relayer) DO UPDATE SET instance = excluded.instance, until_ms = excluded.until_ms",
            params![self.relayer, self.instance, to_sql(self.until_ms.saturating_add(LEASE_MARGIN_MS))?],
        )?;
        Ok(true)
    }
}
