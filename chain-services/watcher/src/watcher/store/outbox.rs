//! The events that wait for the audit log.

use quorate_audit::AuditEntry;
use quorate_chain_common::database::storage;

use super::{NO_VALUES, Stored, Tx, execute, named, query_all};

/// An event with its position in the queue.
pub(crate) struct QueuedEvent {
    pub(crate) number: i64,
    pub(crate) entry: AuditEntry,
}

pub(crate) fn queue(tx: &Tx<'_>, event: &AuditEntry) -> Stored<()> {
    execute(tx, "INSERT INTO outbox (entry) VALUES (:entry)", named![entry = event.to_bytes()])
}

/// Returns the oldest queued events.
pub(crate) fn queued(tx: &Tx<'_>) -> Stored<Vec<QueuedEvent>> {
    let select = "SELECT number, entry FROM outbox ORDER BY number LIMIT 256";
    let stored: Vec<(i64, Vec<u8>)> = query_all(tx, select, NO_VALUES)?;

    let mut events = Vec::with_capacity(stored.len());
    for (number, bytes) in stored {
        events.push(QueuedEvent { number, entry: AuditEntry::parse(&bytes).map_err(storage)? });
    }
    Ok(events)
}

/// Removes the events up to this number.
pub(crate) fn dequeue(tx: &Tx<'_>, number: i64) -> Stored<()> {
    execute(tx, "DELETE FROM outbox WHERE number <= :number", named![number])
}
