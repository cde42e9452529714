//! Keeps the payment index up to date. New requests are found in the event table, which
//! coordinators of every build write in commit order. Older requests are backfilled from the
//! request table, newest first.

use std::collections::BTreeMap;

use super::{
    entry::{self, BATCH_REQUESTS, Entry, Gatherer, MissingPart},
    insist_on_indexes, start_of,
};
use crate::store::{
    RequestId, StoreError,
    lists::ListCursor,
    runner::Runner,
    search::{Indexed, KeyFinder},
    sql::{Database, Row, params},
    steps::{event_table, hashes, pages::bound},
};

/// With more unread events than this, indexing restarts at the newest request, so that searches do
/// not wait too long for it.
const BACKLOG: i64 = 50_000;

/// The progress of the index: the row of `payment_index_mark`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Mark {
    /// The last event that it covers.
    seq: i64,
    /// The position from which it has all requests.
    back_to: ListCursor,
}

pub(in crate::store) struct Batch {
    before: Mark,
    after: Mark,
    entries: Vec<Entry>,
    hashes: BTreeMap<RequestId, String>,
    indexed: Indexed,
}

fn mark(db: &dyn Database) -> Result<Mark, StoreError> {
    let row = db.row("SELECT seq, created_ms, number FROM payment_index_mark", params![])?;
    let mut row = row.ok_or(StoreError::Damaged("the payment index has no progress marker"))?;
    Ok(Mark {
        seq: row.take(0)?,
        back_to: ListCursor { created_ms: row.count(1)?, number: row.count(2)? },
    })
}

/// Returns the position from which all requests are indexed.
pub(super) fn reaches_back_to(db: &dyn Database) -> Result<ListCursor, StoreError> {
    Ok(mark(db)?.back_to)
}

/// Indexes one batch.
pub(in crate::store) async fn step(
    runner: &Runner,
    keys: KeyFinder,
) -> Result<Indexed, StoreError> {
    let batch = runner.read(move |db| gather(db, &keys)).await?;
    if batch.before == batch.after {
        return Ok(batch.indexed);
    }
    runner.write(move |db| write(db, batch)).await
}

pub(in crate::store) fn gather(db: &dyn Database, keys: &KeyFinder) -> Result<Batch, StoreError> {
    insist_on_indexes(db)?;
    let before = mark(db)?;
    let (cut, _) = event_table::cut_at(db)?;
    let last = db.row("SELECT seq FROM event ORDER BY seq DESC LIMIT 1", params![])?;
    let last = last.map_or(Ok(cut), |mut row| row.take(0))?;

    let mut gatherer = Gatherer::new(db, keys);
    let mut after = before;
    if before.seq < cut.max(last.saturating_sub(BACKLOG)) {
        after = Mark { seq: last, back_to: start_of(u64::MAX) };
    } else {
        after.seq = newer(db, &mut gatherer, before.seq)?.unwrap_or(last);
    }
    if after.back_to != start_of(0) && !gatherer.is_full() {
        after.back_to = older(db, &mut gatherer, after.back_to)?;
    }

    let indexed = if after.seq < last {
        Indexed::Behind
    } else if after.back_to == start_of(0) {
        Indexed::All
    } else {
        Indexed::Newest
    };
    Ok(Batch { before, after, entries: gatherer.entries, hashes: gatherer.hashes, indexed })
}

/// Gathers the requests submitted or released after event `seq`. Returns the event at which it
/// stopped, or `None` if it read all.
fn newer(
    db: &dyn Database,
    gatherer: &mut Gatherer<'_>,
    seq: i64,
) -> Result<Option<i64>, StoreError> {
    let sql = "SELECT seq, request, kind FROM event WHERE seq > ? AND kind IN ('submit', 'release') ORDER BY seq LIMIT ?";
    let mut rows = db.rows(sql, params![seq, BATCH_REQUESTS])?;

    let mut requests = Vec::new();
    for row in &mut rows {
        let is_new = row.take::<String>(2)? == "submit";
        let part = if is_new { MissingPart::Entry } else { MissingPart::Hash };
        requests.push((row.take(1)?, part));
    }
    add_rows(gatherer, rows, &requests)?.map(|mut last| last.take(0)).transpose()
}

/// Gathers the requests before a position and returns the position reached.
fn older(
    db: &dyn Database,
    gatherer: &mut Gatherer<'_>,
    place: ListCursor,
) -> Result<ListCursor, StoreError> {
    let mut rows = db.rows(
        "SELECT created_ms, rowid, id FROM request INDEXED BY request_page WHERE archived_ms IS NULL AND (created_ms, rowid) < (?, ?) \
         ORDER BY created_ms DESC, rowid DESC LIMIT ?",
        params![bound(place.created_ms), bound(place.number), BATCH_REQUESTS],
    )?;

    let mut requests = Vec::new();
    for row in &mut rows {
        requests.push((row.take(2)?, MissingPart::Entry));
    }
    match add_rows(gatherer, rows, &requests)? {
        Some(mut last) => Ok(ListCursor { created_ms: last.count(0)?, number: last.count(1)? }),
        None => Ok(start_of(0)),
    }
}

/// Gathers the requests that one page of rows names. Returns the last row that it covered, or
/// `None` if no further row can exist.
fn add_rows(
    gatherer: &mut Gatherer<'_>,
    mut rows: Vec<Row>,
    requests: &[(RequestId, MissingPart)],
) -> Result<Option<Row>, StoreError> {
    let covered = gatherer.add(requests)?;
    let may_continue = gatherer.is_full() || rows.len() == usize::from(BATCH_REQUESTS);
    if !may_continue {
        return Ok(None);
    }

    rows.truncate(covered);
    Ok(rows.pop())
}

fn write(db: &dyn Database, batch: Batch) -> Result<Indexed, StoreError> {
    let now = mark(db)?;
    if now != batch.before {
        // Another coordinator was faster.
        let is_behind = batch.indexed == Indexed::Behind || now.seq < batch.after.seq;
        return Ok(if is_behind { Indexed::Behind } else { Indexed::Newest });
    }

    entry::insert(db, batch.entries)?;
    for (id, hash) in &batch.hashes {
        hashes::record(db, *id, hash)?;
    }

    let Mark { seq, back_to } = batch.after;
    db.change(
        "UPDATE payment_index_mark SET seq = ?, created_ms = ?, number = ?",
        params![seq, bound(back_to.created_ms), bound(back_to.number)],
    )?;
    Ok(batch.indexed)
}
