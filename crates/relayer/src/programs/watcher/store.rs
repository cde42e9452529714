//! The watcher's journal. Its functions run inside one transaction, so an event is queued exactly
//! if its cause is stored.

pub(crate) mod addresses;
pub(super) mod agreement;
pub(super) mod approvals;
pub(crate) mod blocks;
pub(super) mod checks;
pub(crate) mod coins;
pub(super) mod deposits;
mod finality;
pub(super) mod ledger;
mod movement_state;
pub(super) mod outflows;
pub(super) mod pages;
pub(super) mod postings;
pub(super) mod stalls;
#[cfg(test)]
mod tests;

use quorate_audit::Entry;
use rusqlite::{OptionalExtension as _, Params, Row};

pub(crate) use self::movement_state::MovementState;
use crate::{
    chains::movement::Movement,
    programs::journal::{JournalError, storage},
};

pub(crate) type Tx<'a> = rusqlite::Transaction<'a>;
pub(crate) type Stored<T> = Result<T, JournalError>;

pub(super) const SCHEMA: &str = include_str!("store/schema.sql");

/// Adds the tables that [`SCHEMA`] lacks, unless they exist.
pub(super) fn migrate(tx: &Tx<'_>) -> Stored<()> {
    tx.execute_batch(include_str!("store/additions.sql"))?;
    Ok(tx.execute_batch(include_str!("store/books.sql"))?)
}

fn execute(tx: &Tx<'_>, sql: &str, values: impl Params) -> Stored<usize> {
    Ok(tx.prepare_cached(sql)?.execute(values)?)
}

/// Returns the first row as a tuple.
fn row<T>(tx: &Tx<'_>, sql: &str, values: impl Params) -> Stored<Option<T>>
where
    T: for<'a> TryFrom<&'a Row<'a>, Error = rusqlite::Error>,
{
    Ok(tx.prepare_cached(sql)?.query_row(values, |row| row.try_into()).optional()?)
}

/// Returns all rows as tuples.
fn rows<T>(tx: &Tx<'_>, sql: &str, values: impl Params) -> Stored<Vec<T>>
where
    T: for<'a> TryFrom<&'a Row<'a>, Error = rusqlite::Error>,
{
    let mut statement = tx.prepare_cached(sql)?;
    Ok(statement.query_map(values, |row| row.try_into())?.collect::<Result<_, _>>()?)
}

/// Converts a stored height, count or time, none of which is negative.
fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or_default()
}

fn decode(body: &str) -> Stored<Movement> {
    serde_json::from_str(body).map_err(storage)
}

/// Queues an event for the audit log.
pub(super) fn queue(tx: &Tx<'_>, event: &Entry) -> Stored<()> {
    execute(tx, "INSERT INTO outbox (entry) VALUES (?1)", [event.to_bytes()]).map(drop)
}

/// Returns the oldest queued events with their numbers.
pub(super) fn queued(tx: &Tx<'_>) -> Stored<Vec<(i64, Entry)>> {
    let all = rows(tx, "SELECT number, entry FROM outbox ORDER BY number LIMIT 256", [])?;
    let parse =
        |(number, bytes): (i64, Vec<u8>)| Ok((number, Entry::parse(&bytes).map_err(storage)?));
    all.into_iter().map(parse).collect()
}

/// Removes the events up to this number.
pub(super) fn dequeue(tx: &Tx<'_>, number: i64) -> Stored<()> {
    execute(tx, "DELETE FROM outbox WHERE number <= ?1", [number]).map(drop)
}
