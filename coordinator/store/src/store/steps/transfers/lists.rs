//! Finds, lists and counts transfers. Each list reads one index from its cursor.
//!
//! The column `number` orders transfers by creation. The column `changed` has the *change counter*
//! of a transfer's last change, and rises across all transfers. `transfer_link` ties a transfer to
//! its *retries*, the requests to pay it again.
//!
//! The column `closes_ms` has two uses. Until a transfer ends, it is the time from which relayers
//! no longer get it, if there is one. Afterwards it is the change counter of its end.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;

use super::{
    Database, Intents, RequestId, Row, StoreError, TRANSFERS_PER_READ, UNREADABLE, ask,
    change_counter, decode_progress, encode_progress, find, load, params, requests,
};
use crate::{
    ids::IdempotencyKey,
    state::State,
    store::{
        sql::AsParam as _,
        steps::{books::head, hashes, pages::clamped},
        transfers::{
            Change, ChangeList, OpenCount, PageBounds, QueueHead, TransferFilter, TransferPage,
        },
    },
    transfer_machine::{TransferRecord, TransferState},
};

/// The condition for the transfers that relayers still get. Its one parameter is the current time.
/// The first part is that of the index `transfer_open`.
const OPEN: &str =
    "state NOT IN ('final', 'void', 'failed') AND (closes_ms IS NULL OR closes_ms > ?)";

/// The most by which a block's time is ahead of the coordinator's clock. Bitcoin allows two hours.
const MAX_BLOCK_TIME_LEAD_MS: u64 = 2 * 3_600_000;

/// The kind of page to read.
#[derive(Clone, Copy)]
enum PageKind<'a> {
    /// Every selected transfer, without the signed intents of its attempts.
    List,
    /// Only the transfers of these wallets, with those intents, which a relayer needs.
    Poll(&'a BTreeSet<String>),
}

/// Returns a transfer by its id or by that of one of its retries.
pub(in crate::store) fn by_id(
    db: &dyn Database,
    id: RequestId,
) -> Result<TransferRecord, StoreError> {
    if let Some(transfer) = find(db, id)? {
        return Ok(transfer);
    }

    // This fails with different errors for an archived transfer and an unknown request.
    requests::ask_without_receipts(db, id)?.wait()?;

    let sql = "SELECT transfer FROM transfer_link WHERE linked = ? AND is_retry = 1";
    let mut link = db.row(sql, params![id.as_bytes()])?.ok_or(StoreError::NotFound)?;
    load(db, link.take(0)?)
}

pub(in crate::store) fn by_key(
    db: &dyn Database,
    key: &IdempotencyKey,
) -> Result<TransferRecord, StoreError> {
    let holder = requests::holder_of_key(db, key)?.ok_or(StoreError::NotFound)?;
    by_id(db, holder)
}

pub(in crate::store) fn among(
    db: &dyn Database,
    ids: &[RequestId],
) -> Result<Vec<TransferRecord>, StoreError> {
    let mut transfers = Vec::new();
    for ids in ids.chunks(TRANSFERS_PER_READ) {
        let asked = ids.iter().map(|id| ask(db, *id, Intents::Omit));
        for transfer in asked.collect::<Result<Vec<_>, _>>()? {
            transfers.extend(transfer.wait()?);
        }
    }
    Ok(transfers)
}

/// Returns one page of transfers, newest first.
pub(in crate::store) fn list(
    db: &dyn Database,
    filter: &TransferFilter,
    bounds: PageBounds,
    now_ms: u64,
) -> Result<TransferPage, StoreError> {
    let before = clamped(bounds.after.unwrap_or(u64::MAX));
    let now = clamped(now_ms);
    let state = filter.state.map(TransferState::as_str);
    let hash = filter.transaction_hash.as_deref().map(hashes::normalise);
    // One more row shows whether there is a next page.
    let limit = bounds.limit.saturating_add(1);

    // PostgreSQL has no index hints, and would read the transfers in order until it finds the ids.
    let index = index_for(filter);
    let number = if index.is_empty() { "number + 0" } else { "number" };
    let is_before = format!("{number} < ?");
    let mut conditions = vec![is_before.as_str()];
    let mut values = vec![before.param()];
    if filter.is_open {
        conditions.push(OPEN);
        values.push(now.param());
    }
    if let Some(wallet) = &filter.wallet {
        conditions.push("wallet = ?");
        values.push(wallet.param());
    }
    if let Some(state) = state {
        conditions.push("state = ?");
        values.push(state.param());
    }
    if let Some(hash) = &hash {
        conditions.push("id IN (SELECT request FROM request_hash WHERE hash = ?)");
        values.push(hash.param());
    }
    let among_candidates;
    if let Some(ids) = &filter.candidates {
        among_candidates = format!(
            "id IN (SELECT id FROM payment WHERE transfers = 0 \
             UNION ALL SELECT id FROM transfer WHERE id IN (NULL{}))",
            ", ?".repeat(ids.len())
        );
        conditions.push(&among_candidates);
        values.extend(ids.iter().map(|id| id.as_bytes().param()));
    }
    values.push(limit.param());

    let conditions = conditions.join(" AND ");
    let sql = format!(
        "SELECT id, number, wallet FROM transfer {index} WHERE {conditions} ORDER BY {number} DESC LIMIT ?"
    );
    page(db, db.rows(&sql, &values)?, PageKind::List, bounds)
}

/// Returns the clause that selects the index for a list.
const fn index_for(filter: &TransferFilter) -> &'static str {
    // A transaction hash or a search leads to few transfers, which are found by their ids.
    if filter.transaction_hash.is_some() || filter.candidates.is_some() {
        return "";
    }
    if filter.is_open {
        return "INDEXED BY transfer_open";
    }

    match (&filter.wallet, filter.state) {
        (None, None) => "INDEXED BY transfer_page",
        (Some(_), None) => "INDEXED BY transfer_page_wallet",
        (None, Some(_)) => "INDEXED BY transfer_page_state",
        (Some(_), Some(_)) => "INDEXED BY transfer_page_both",
    }
}

/// Lists a wallet's final transfers that are in later blocks than the last one of the books.
///
/// Each of them became final after that block was made, however long ago it was submitted. The
/// search therefore reads only the transfers that have changed since then.
pub(in crate::store) fn unbooked(
    db: &dyn Database,
    wallet: &str,
    chain: &str,
    bounds: PageBounds,
) -> Result<Option<TransferPage>, StoreError> {
    let Some(books) = head::read(db)? else { return Ok(None) };
    let Some(covered) = books.chain(chain) else { return Ok(None) };

    // The change counter is a time in milliseconds. A test chain's clock can be far ahead of it.
    let covered_ms = covered.block_ms.min(change_counter(db)?);
    let since = clamped(covered_ms.saturating_sub(MAX_BLOCK_TIME_LEAD_MS));
    let before = clamped(bounds.after.unwrap_or(u64::MAX));
    let sql = "SELECT id, number, wallet, progress FROM transfer INDEXED BY transfer_changed \
         WHERE changed >= ? AND wallet = ? AND state = 'final' AND number < ? ORDER BY number DESC";

    let limit = usize::try_from(bounds.limit).unwrap_or(usize::MAX);
    let mut rows = Vec::new();
    for mut row in db.rows(sql, params![since, wallet, before])? {
        let progress = decode_progress(row.take(3)?)?;
        if progress.report.is_some_and(|report| report.block > covered.block) {
            rows.push(row);
        }
        // One more row shows that there is a next page.
        if rows.len() > limit {
            break;
        }
    }
    page(db, rows, PageKind::List, bounds).map(Some)
}

/// Returns one page of these wallets' transfers: those that changed after the counter `since`, or
/// for zero all open ones.
pub(in crate::store) fn poll(
    db: &dyn Database,
    wallets: &BTreeSet<String>,
    since: u64,
    bounds: PageBounds,
    now_ms: u64,
) -> Result<TransferPage, StoreError> {
    let limit = bounds.limit.saturating_add(1);
    let after = clamped(bounds.after.unwrap_or(since));
    let rows = if since == 0 {
        // A transfer keeps its number when it changes, so paging misses none.
        let sql = format!(
            "SELECT id, number, wallet FROM transfer INDEXED BY transfer_open \
             WHERE number > ? AND {OPEN} ORDER BY number LIMIT ?"
        );
        db.rows(&sql, params![after, clamped(now_ms), limit])?
    } else {
        let sql =
            "SELECT id, changed, wallet FROM transfer WHERE changed > ? ORDER BY changed LIMIT ?";
        db.rows(sql, params![after, limit])?
    };
    page(db, rows, PageKind::Poll(wallets), bounds)
}

/// Reads the transfers of rows with id, cursor and wallet, until the page is full.
fn page(
    db: &dyn Database,
    mut rows: Vec<Row>,
    kind: PageKind<'_>,
    bounds: PageBounds,
) -> Result<TransferPage, StoreError> {
    let mut page = TransferPage { as_of: change_counter(db)?, ..TransferPage::default() };
    let mut remaining_bytes = bounds.bytes;
    let mut last_cursor = None;

    let limit = usize::try_from(bounds.limit).unwrap_or(usize::MAX);
    let has_more = rows.len() > limit;
    rows.truncate(limit);

    for rows in rows.chunks_mut(TRANSFERS_PER_READ) {
        let mut asked = Vec::new();
        for row in rows {
            let id = row.take(0)?;
            let wallet: String = row.take(2)?;
            let transfer = match kind {
                PageKind::List => Some(ask(db, id, Intents::Omit)?),
                PageKind::Poll(wallets) if wallets.contains(&wallet) => {
                    Some(ask(db, id, Intents::Include)?)
                }
                PageKind::Poll(_) => None,
            };
            asked.push((row.take_u64(1)?, transfer));
        }

        for (cursor, transfer) in asked {
            if let Some(transfer) = transfer {
                // The first transfer is included whatever its size, or paging would never pass it.
                let transfer = transfer.wait()?.ok_or(UNREADABLE)?;
                let size = status_size(&transfer);
                if size > remaining_bytes && !page.transfers.is_empty() {
                    return Ok(TransferPage { next: last_cursor, ..page });
                }
                remaining_bytes = remaining_bytes.saturating_sub(size);
                page.transfers.push(transfer);
            }
            last_cursor = Some(cursor);
        }
    }

    if has_more {
        page.next = last_cursor;
    }
    Ok(page)
}

/// Returns an upper estimate of the size of a transfer's status, in bytes.
fn status_size(transfer: &TransferRecord) -> usize {
    /// The fields that are not stored, such as texts and the explorer link.
    const DERIVED: usize = 2_048;

    let own =
        [DERIVED, transfer.request.status.encoded_len(), encode_progress(&transfer.progress).len()];
    let links = transfer.attempts.iter().chain(&transfer.retries);
    links.map(|link| link.status.encoded_len()).chain(own).fold(0, usize::saturating_add)
}

/// Selects the transfers that changed after the counter `?1`, each with the state of its request and
/// the number of its retries. With a join, PostgreSQL may read all requests.
///
/// `ended_as` is the transfer's state if it ended after that counter, so that a later change does
/// not report its end again. For a transfer that has not ended, it means nothing.
const CHANGES: &str = "SELECT id, (SELECT state FROM request WHERE request.id = transfer.id), \
     CASE WHEN closes_ms > ?1 THEN state END AS ended_as, \
     (SELECT count(*) FROM transfer_link WHERE transfer_link.transfer = transfer.id AND is_retry = 1) \
     FROM transfer INDEXED BY transfer_changed WHERE changed > ?1";

/// Selects the retries of a transfer, with the first three columns of [`CHANGES`].
const RETRIES: &str = "SELECT linked, (SELECT state FROM request WHERE request.id = linked), \
     CAST(NULL AS TEXT) FROM transfer_link WHERE transfer = ? AND is_retry = 1";

pub(in crate::store) fn changes(db: &dyn Database, since: u64) -> Result<ChangeList, StoreError> {
    let mut list = ChangeList { changes: Vec::new(), as_of: change_counter(db)? };
    if list.as_of <= since {
        return Ok(list);
    }

    for mut row in db.rows(CHANGES, params![clamped(since)])? {
        let has_retries: bool = row.take(3)?;
        let change = read_change(row)?;
        let id = change.id;
        list.changes.push(change);
        if has_retries {
            for retry in db.rows(RETRIES, params![id.as_bytes()])? {
                list.changes.push(read_change(retry)?);
            }
        }
    }
    Ok(list)
}

fn read_change(mut row: Row) -> Result<Change, StoreError> {
    let request_state = row.take::<Option<String>>(1)?.and_then(|name| State::parse(&name));
    let state = row.take::<Option<String>>(2)?.and_then(|name| TransferState::parse(&name));
    Ok(Change {
        id: row.take(0)?,
        is_request_final: request_state.is_some_and(State::is_final),
        ended_as: state.filter(|state| state.is_terminal()),
    })
}

/// Returns each wallet's oldest transfer that is approved and not yet in a block.
pub(in crate::store) fn queue_heads(
    db: &dyn Database,
    now_ms: u64,
) -> Result<BTreeMap<String, QueueHead>, StoreError> {
    let sql = format!(
        "SELECT wallet, id, state_since_ms FROM transfer WHERE number IN (\
         SELECT min(number) FROM transfer INDEXED BY transfer_open \
         WHERE {OPEN} AND state IN ('approved', 'signed', 'sent') GROUP BY wallet)"
    );

    let mut heads = BTreeMap::new();
    for mut row in db.rows(&sql, params![clamped(now_ms)])? {
        let wallet = row.take(0)?;
        heads.insert(wallet, QueueHead { id: row.take(1)?, since_ms: row.take_u64(2)? });
    }
    Ok(heads)
}

pub(in crate::store) fn open_counts(
    db: &dyn Database,
    now_ms: u64,
) -> Result<Vec<OpenCount>, StoreError> {
    let sql = format!(
        "SELECT state, count(*), min(state_since_ms) FROM transfer INDEXED BY transfer_open \
         WHERE {OPEN} GROUP BY state"
    );

    let mut counts = Vec::new();
    for mut row in db.rows(&sql, params![clamped(now_ms)])? {
        let state = TransferState::parse(&row.take::<String>(0)?).ok_or(UNREADABLE)?;
        counts.push(OpenCount { state, count: row.take_u64(1)?, oldest_ms: row.take_u64(2)? });
    }
    Ok(counts)
}
