//! Stores relayers' reports, which may arrive late, twice or out of order, and their leases.

use prost::{Message as _, bytes::Bytes};
use quorate_policy::internal::deposit::wallet_id;
use quorate_proto::v1;
use serde_json::json;

use super::{
    Database, RequestId, StoreError, balances, events::MAX_REPORTED, find, params, save, to_sql,
};
use crate::store::{
    steps::trail,
    transfers::{NewReport, Outcome, TransferRecord},
};

/// Time by which a renewed lease outlasts the need, so that not every poll writes, in milliseconds.
const LEASE_MARGIN_MS: u64 = 5_000;

/// Stores a report, and returns the ids of the transfers whose part of it was ignored.
pub(in crate::store) fn store(
    db: &dyn Database,
    report: &NewReport,
    now_ms: u64,
) -> Result<Vec<Bytes>, StoreError> {
    let mut ignored = Vec::new();
    for part in &report.transfers {
        if !store_part(db, report, part, now_ms)? {
            ignored.push(part.transfer_id.clone());
        }
    }
    balances::store(db, report)?;
    Ok(ignored)
}

fn store_part(
    db: &dyn Database,
    report: &NewReport,
    part: &v1::ChainReport,
    now_ms: u64,
) -> Result<bool, StoreError> {
    let id = <[u8; 32]>::try_from(part.transfer_id.as_ref()).map(RequestId::from_bytes);
    let (Ok(id), Some(outcome)) = (id, Outcome::parse(&part.outcome)) else {
        return Ok(false);
    };
    let is_own =
        |it: &TransferRecord| report.wallets.contains(wallet_id(&it.signed.intent().wallet));
    let Some(mut transfer) = find(db, id)?.filter(is_own) else {
        return Ok(false);
    };
    let Some(round) = round_of(&transfer, part, outcome) else {
        return Ok(false);
    };
    let part = v1::ChainReport { round, ..part.clone() };
    let progress = &transfer.progress;
    let known = progress.report.as_ref();
    let is_repeat = known == Some(&part);
    let known_outcome = known.and_then(|known| Outcome::parse(&known.outcome));
    let is_later = (report.issued_ms, Some(outcome)) > (progress.reported_ms, known_outcome);
    if !is_later || transfer.state.is_terminal() {
        return Ok(is_repeat);
    }
    // A reorg can take back the inclusion of an earlier round.
    let is_current = round == u32::from(transfer.round());
    if !is_current && !outcome.is_paid() && transfer.inclusion().is_none() {
        return Ok(false);
    }
    transfer.progress.reported_ms = report.issued_ms;
    if is_repeat {
        // Its time still counts: a report issued between the two must not replace this one.
        let sql = "UPDATE transfer SET progress = ? WHERE id = ?";
        db.change(sql, params![transfer.progress.encode_to_vec(), id.as_bytes()])?;
        return Ok(true);
    }
    let known = transfer.progress.report.as_ref();
    if known.is_none_or(|known| (&known.outcome, &known.problem) != (&part.outcome, &part.problem))
        && transfer.progress.report_events < MAX_REPORTED
    {
        transfer.progress.report_events = transfer.progress.report_events.saturating_add(1);
        let detail = json!({
            "relayer": report.relayer,
            "round": round,
            "outcome_reported": part.outcome,
            "problem": part.problem,
        });
        trail::append(db, "transfer-report", Some(id), &detail, now_ms)?;
    }
    transfer.progress.reported_by.clone_from(&report.relayer);
    if outcome != Outcome::Blocked {
        transfer.progress.chain_state = Some(part.clone());
    }
    transfer.progress.report = Some(part);
    save(db, &mut transfer, None, now_ms)?;
    Ok(true)
}

/// Returns the round that a report is about, or `None` if no stored attempt supports it.
fn round_of(transfer: &TransferRecord, part: &v1::ChainReport, outcome: Outcome) -> Option<u32> {
    let attempt = match outcome {
        Outcome::Blocked => {
            return Some(part.round).filter(|it| *it == u32::from(transfer.round()));
        }
        Outcome::Unpaid => transfer.possibly_signed().find(|it| u32::from(it.round) == part.round),
        Outcome::Sent | Outcome::Included | Outcome::Final => {
            let mut attempts = transfer.attempts.iter().rev();
            attempts.find(|it| it.transaction_hash.as_ref() == Some(&part.transaction_hash))
        }
    };
    attempt.map(|attempt| attempt.round.into())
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
