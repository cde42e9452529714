//! Makes the writes that the state machine of transfers returns.

use super::{
    Database, LAST_CHANGE, StoreError, change_counter, closing, encode_progress, params, requests,
    to_sql,
};
use crate::{
    store::steps::{event_table, hashes},
    transfer_machine::{LinkedRequest, LogEntry, StoreWrite, TransferRecord, Transition},
};

/// Stores a transition, and returns its transfer.
pub(super) fn store(
    db: &dyn Database,
    transition: Transition,
) -> Result<TransferRecord, StoreError> {
    let Transition { mut transfer, writes, now_ms } = transition;
    for write in writes {
        match write {
            StoreWrite::Log(entry) => log(db, &entry, now_ms)?,
            StoreWrite::Request(mut request) => requests::save(db, &mut request, now_ms)?,
            StoreWrite::Retry(retry) => save_retry(db, *retry, now_ms)?,
            StoreWrite::Hash(hash) => hashes::record(db, transfer.request.id, &hash)?,
            StoreWrite::Closing => closing::write(db, &transfer)?,
            StoreWrite::Progress => save_progress(db, &transfer)?,
            StoreWrite::Transfer { is_new_state } => save(db, &mut transfer, is_new_state, now_ms)?,
        }
    }
    Ok(transfer)
}

pub(super) fn log(db: &dyn Database, entry: &LogEntry, now_ms: u64) -> Result<(), StoreError> {
    event_table::append(db, &entry.kind, Some(entry.request), &entry.detail, now_ms)
}

/// Copies the end of a retry, a request to pay a transfer again, into its full stored request.
fn save_retry(db: &dyn Database, retry: LinkedRequest, now_ms: u64) -> Result<(), StoreError> {
    let mut request = requests::load(db, retry.id)?;
    request.state = retry.state;
    request.status.reasons = retry.status.reasons;
    request.status.needs = retry.status.needs;
    request.status.failure = retry.status.failure;
    requests::save(db, &mut request, now_ms)
}

fn save_progress(db: &dyn Database, transfer: &TransferRecord) -> Result<(), StoreError> {
    let sql = "UPDATE transfer SET progress = ? WHERE id = ?";
    db.change(sql, params![encode_progress(&transfer.progress), transfer.id().as_bytes()])
}

/// Stores a transfer with a new *change counter*, by which waiting callers find what has changed.
fn save(
    db: &dyn Database,
    transfer: &mut TransferRecord,
    is_new_state: bool,
    now_ms: u64,
) -> Result<(), StoreError> {
    // All writers hold one lock, so the counter follows the order of commits whatever their clocks.
    let changed = now_ms.max(change_counter(db)?.saturating_add(1));
    if is_new_state && transfer.state.is_terminal() {
        // For a transfer that has ended, this column holds the counter of its end, so that the list
        // of changes reports that end only once.
        transfer.closes_ms = Some(changed);
    }
    let state_since_ms = if is_new_state { Some(to_sql(now_ms)?) } else { None };

    db.change(
        "UPDATE transfer SET state = ?, updated_ms = ?, changed = ?, closes_ms = ?, \
         transaction_hash = ?, progress = ?, state_since_ms = coalesce(?, state_since_ms) \
         WHERE id = ?",
        params![
            transfer.state.as_str(),
            to_sql(transfer.updated_ms)?,
            to_sql(changed)?,
            transfer.closes_ms.map(to_sql).transpose()?,
            transfer.transaction_hash(),
            encode_progress(&transfer.progress),
            state_since_ms,
            transfer.id().as_bytes()
        ],
    )?;

    // The counter is cached, and would otherwise be read again for the next change.
    db.set_last_row(LAST_CHANGE, params![to_sql(changed)?]);
    Ok(())
}
