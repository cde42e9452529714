//! Keeps the payment index up to date. New requests are found in the event table, which
//! coordinators of every build write in commit order. Older requests are backfilled from the
//! request table, newest first.

use std::collections::BTreeMap;

use super::{
    entry::{self, BATCH, Entry, Gatherer},
    insist_on_indexes, start_of,
};
use crate::store::{
    RequestId, StoreError,
    lists::Place,
    runner::Runner,
    search::{Indexed, KeyFinder},
    sql::{Database, params},
    steps::{event_table, hashes, pages::bound},
};

/// With more unread events than this, indexing restarts at the newest request, so that searches do
/// not wait too long for it.
const BACKLOG: i64 = 50_000;

/// The row of `payment_index_mark`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Mark {
    seq: i64,
    back_to: Place,
}

struct Batch {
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
        back_to: Place { created_ms: row.count(1)?, number: row.count(2)? },
    })
}

/// Returns the position from which all requests are indexed.
pub(super) fn reaches_back_to(db: &dyn Database) -> Result<Place, StoreError> {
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

fn gather(db: &dyn Database, keys: &KeyFinder) -> Result<Batch, StoreError> {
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
    for (count, mut row) in (1..).zip(db.rows(sql, params![seq, BATCH.0])?) {
        if row.take::<String>(2)? == "submit" {
            gatherer.add(row.take(1)?)?;
        } else {
            gatherer.add_hash(row.take(1)?)?;
        }
        if gatherer.is_full() || BATCH.0 == count {
            return row.take(0);
        }
    }
    Ok(None)
}

/// Gathers the requests before a position and returns the position reached.
fn older(
    db: &dyn Database,
    gatherer: &mut Gatherer<'_>,
    place: Place,
) -> Result<Place, StoreError> {
    let rows = db.rows(
        "SELECT created_ms, rowid, id FROM request INDEXED BY request_page WHERE archived_ms IS NULL AND (created_ms, rowid) < (?, ?) \
         ORDER BY created_ms DESC, rowid DESC LIMIT ?",
        params![bound(place.created_ms), bound(place.number), BATCH.0],
    )?;
    for (count, mut row) in (1..).zip(rows) {
        gatherer.add(row.take(2)?)?;
        if gatherer.is_full() || BATCH.0 == count {
            return Ok(Place { created_ms: row.count(0)?, number: row.count(1)? });
        }
    }
    Ok(start_of(0))
}

fn write(db: &dyn Database, batch: Batch) -> Result<Indexed, StoreError> {
    let now = mark(db)?;
    if now != batch.before {
        // Another coordinator was faster.
        let is_behind = batch.indexed == Indexed::Behind || now.seq < batch.after.seq;
        return Ok(if is_behind { Indexed::Behind } else { Indexed::Newest });
    }
    entry::insert(db, batch.entries)?;
    batch.hashes.iter().try_for_each(|(id, hash)| hashes::record(db, *id, hash))?;
    let Mark { seq, back_to } = batch.after;
    db.change(
        "UPDATE payment_index_mark SET seq = ?, created_ms = ?, number = ?",
        params![seq, bound(back_to.created_ms), bound(back_to.number)],
    )?;
    Ok(batch.indexed)
}
