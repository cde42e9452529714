//! Stores relayers' reports and their leases.
//!
//! A *report* is a relayer's account of the chain, with one *entry* for each transfer.
//!
//! Several instances of one relayer may run. The instance that holds the *lease* is active, and the
//! others stand by.

use prost::bytes::Bytes;
use quorate_policy::evaluate::MAX_SKEW_MS;
use quorate_proto::{convert::protocol, v1};

use super::{
    Database, StoreError, TRANSFERS_PER_READ, TransferBatch, apply, balances, exists, params,
    quotes, to_sql,
};
use crate::{
    ids::TransferId,
    transfer_machine::{NewReport, TransferEvent},
};

/// Time by which a renewed lease outlasts the need, so that not every poll writes, in milliseconds.
const LEASE_MARGIN_MS: u64 = 5_000;

/// Stores a report, and returns the ids of the transfers whose entry was ignored.
pub(in crate::store) fn store(
    db: &dyn Database,
    report: &NewReport,
    now_ms: u64,
) -> Result<Vec<Bytes>, StoreError> {
    let mut ignored = Vec::new();
    for entries in report.transfers.chunks(TRANSFERS_PER_READ) {
        let ids: Vec<_> = entries.iter().filter_map(transfer_id).collect();
        let mut batch = TransferBatch::ask(db, &ids)?;
        for entry in entries {
            if !store_entry(&mut batch, report, entry, now_ms)? {
                ignored.push(entry.transfer_id.clone());
            }
        }
    }

    balances::store(db, report, now_ms)?;
    quotes::store(db, report, now_ms)?;
    db.change("DELETE FROM meta WHERE name = ?", params![refusal_row(&report.relayer)])?;
    Ok(ignored)
}

/// Returns the name of the row of `meta` that exists while a relayer's latest report was refused.
fn refusal_row(relayer: &str) -> String {
    format!("report_refused/{relayer}")
}

pub(in crate::store) fn note_refusal(db: &dyn Database, relayer: &str) -> Result<(), StoreError> {
    let sql = "INSERT INTO meta (name, value) VALUES (?, 1) ON CONFLICT (name) DO NOTHING";
    db.change(sql, params![refusal_row(relayer)])
}

pub(in crate::store) fn is_refused(db: &dyn Database, relayer: &str) -> Result<bool, StoreError> {
    exists(db, "SELECT 1 FROM meta WHERE name = ?", params![refusal_row(relayer)])
}

fn transfer_id(entry: &v1::ChainReport) -> Option<TransferId> {
    let id = protocol::request_id("transfer_id", &entry.transfer_id).ok()?;
    Some(TransferId::from_request(id))
}

/// Returns whether the entry was accepted.
fn store_entry(
    batch: &mut TransferBatch<'_>,
    report: &NewReport,
    entry: &v1::ChainReport,
    now_ms: u64,
) -> Result<bool, StoreError> {
    let Some(id) = transfer_id(entry) else { return Ok(false) };
    let Some(transfer) = batch.take(id)? else { return Ok(false) };
    Ok(apply(batch.db, transfer, TransferEvent::Reported(report, entry), now_ms)?.is_some())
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

/// The state of a relayer's lease, as one instance sees it.
pub(in crate::store) enum LeaseState {
    /// This instance holds the lease for as long as it needs it.
    Held,
    /// Another instance holds the lease, which has not expired.
    HeldByOther,
    /// This instance can take the lease, or must renew it.
    Claimable,
}

impl Lease {
    /// Reads the state of the lease.
    pub(in crate::store) fn check(&self, db: &dyn Database) -> Result<LeaseState, StoreError> {
        let sql = "SELECT instance, until_ms FROM relayer_lease WHERE relayer = ?";
        let Some(mut row) = db.row(sql, params![self.relayer])? else {
            return Ok(LeaseState::Claimable);
        };
        let is_ours = row.take::<String>(0)? == self.instance;
        let expires_ms = row.take_u64(1)?;

        // Only a clock that was ahead can have granted a lease for so much longer than needed.
        if expires_ms > self.until_ms.saturating_add(MAX_SKEW_MS) {
            Ok(LeaseState::Claimable)
        } else if is_ours && expires_ms > self.until_ms {
            Ok(LeaseState::Held)
        } else if !is_ours && expires_ms > self.now_ms {
            Ok(LeaseState::HeldByOther)
        } else {
            Ok(LeaseState::Claimable)
        }
    }

    /// Takes or renews the lease unless another instance holds it.
    pub(in crate::store) fn take(&self, db: &dyn Database) -> Result<bool, StoreError> {
        match self.check(db)? {
            LeaseState::Held => return Ok(true),
            LeaseState::HeldByOther => return Ok(false),
            LeaseState::Claimable => {}
        }

        db.change(
            "INSERT INTO relayer_lease (relayer, instance, until_ms) VALUES (?, ?, ?) \
             ON CONFLICT (relayer) DO UPDATE SET instance = excluded.instance, until_ms = excluded.until_ms",
            params![self.relayer, self.instance, to_sql(self.until_ms.saturating_add(LEASE_MARGIN_MS))?],
        )?;
        Ok(true)
    }
}
