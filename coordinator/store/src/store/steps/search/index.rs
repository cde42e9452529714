//! Keeps the payment index up to date. New requests are found in the event table, which
//! coordinators of every build write in commit order. Older requests are backfilled from the
//! request table, newest first.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    entry::{self, BATCH_REQUESTS, Entry, Gatherer, MissingPart},
    insist_on_indexes, start_of,
};
use crate::store::{
    RequestId, StoreError,
    lists::ListCursor,
    runner::Runner,
    search::{Indexed, KeyFinder, LastPolicy},
    sql::{Database, Row, params},
    steps::{event_table, hashes, pages::clamped},
};

/// With more unread events than this, indexing restarts at the newest request, so that searches do
/// not wait too long for it.
const MAX_BACKLOG: i64 = 50_000;

const BEFORE_ALL: ListCursor = start_of(0);

/// The row of `payment_index_mark`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    /// The last event that it covers.
    seq: i64,
    /// The position from which it has all requests.
    pub(super) back_to: ListCursor,
}

pub(in crate::store) struct Batch {
    before: Progress,
    after: Progress,
    entries: Vec<Entry>,
    hashes: BTreeMap<RequestId, String>,
    indexed: Indexed,
}

pub(super) fn progress(db: &dyn Database) -> Result<Progress, StoreError> {
    let row = db.row("SELECT seq, created_ms, number FROM payment_index_mark", params![])?;
    let mut row = row.ok_or(StoreError::Damaged("the payment index has no progress marker"))?;
    Ok(Progress {
        seq: row.take(0)?,
        back_to: ListCursor { created_ms: row.take_u64(1)?, number: row.take_u64(2)? },
    })
}

/// Indexes one batch.
pub(in crate::store) async fn step(
    runner: &Runner,
    keys: KeyFinder,
    last_policy: Arc<LastPolicy>,
) -> Result<Indexed, StoreError> {
    let batch = runner.read(move |db| gather(db, &keys, &last_policy)).await?;
    if batch.before == batch.after {
        return Ok(batch.indexed);
    }
    runner.write(move |db| write(db, batch)).await
}

pub(in crate::store) fn gather(
    db: &dyn Database,
    keys: &KeyFinder,
    last_policy: &LastPolicy,
) -> Result<Batch, StoreError> {
    insist_on_indexes(db)?;
    let before = progress(db)?;
    let (archived_seq, _) = event_table::last_archived(db)?;
    let last = db.row("SELECT seq FROM event ORDER BY seq DESC LIMIT 1", params![])?;
    let last = last.map_or(Ok(archived_seq), |mut row| row.take(0))?;

    let mut gatherer = Gatherer::new(db, keys, last_policy);
    let mut after = before;
    if before.seq < archived_seq.max(last.saturating_sub(MAX_BACKLOG)) {
        // The unread events are archived or too many, so the backfill starts again.
        after = Progress { seq: last, back_to: start_of(u64::MAX) };
    } else {
        after.seq = gather_newer(db, &mut gatherer, before.seq)?.unwrap_or(last);
    }
    if after.back_to != BEFORE_ALL && !gatherer.is_full() {
        after.back_to = gather_older(db, &mut gatherer, after.back_to)?;
    }

    let indexed = if after.seq < last {
        Indexed::Behind
    } else if after.back_to == BEFORE_ALL {
        Indexed::All
    } else {
        Indexed::Newest
    };
    Ok(Batch { before, after, entries: gatherer.entries, hashes: gatherer.hashes, indexed })
}

/// Gathers the requests submitted or released after event `seq`. Returns the event at which it
/// stopped, or `None` if it read all.
fn gather_newer(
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
fn gather_older(
    db: &dyn Database,
    gatherer: &mut Gatherer<'_>,
    place: ListCursor,
) -> Result<ListCursor, StoreError> {
    let mut rows = db.rows(
        "SELECT created_ms, rowid, id FROM request INDEXED BY request_page WHERE archived_ms IS NULL AND (created_ms, rowid) < (?, ?) \
         ORDER BY created_ms DESC, rowid DESC LIMIT ?",
        params![clamped(place.created_ms), clamped(place.number), BATCH_REQUESTS],
    )?;

    let mut requests = Vec::new();
    for row in &mut rows {
        requests.push((row.take(2)?, MissingPart::Entry));
    }
    match add_rows(gatherer, rows, &requests)? {
        Some(mut last) => {
            Ok(ListCursor { created_ms: last.take_u64(0)?, number: last.take_u64(1)? })
        }
        None => Ok(BEFORE_ALL),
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
    let stored = progress(db)?;
    if stored != batch.before {
        // Another coordinator was faster.
        let is_behind = batch.indexed == Indexed::Behind || stored.seq < batch.after.seq;
        return Ok(if is_behind { Indexed::Behind } else { Indexed::Newest });
    }

    entry::insert(db, batch.entries)?;
    for (id, hash) in &batch.hashes {
        hashes::record(db, *id, hash)?;
    }

    let Progress { seq, back_to } = batch.after;
    db.change(
        "UPDATE payment_index_mark SET seq = ?, created_ms = ?, number = ?",
        params![seq, clamped(back_to.created_ms), clamped(back_to.number)],
    )?;
    Ok(batch.indexed)
}
