//! Lists requests. Each list reads one index from its cursor, and only the rows that it needs.

use prost::Message as _;

use super::{
    Database, StoreError, params,
    requests::{COLUMNS, ask_approvals},
};
use crate::{
    state::State,
    store::{
        lists::{ListCursor, Page, Query},
        sql::AsParam,
    },
};

/// Number of requests read per query.
const CHUNK: u16 = 32;

/// Returns the index that orders all requests, or those of a wallet, a state, or both.
pub(super) const fn index(wallet: bool, state: bool) -> &'static str {
    match (wallet, state) {
        (false, false) => "request_page",
        (true, false) => "request_page_wallet",
        (false, true) => "request_page_state",
        (true, true) => "request_page_both",
    }
}

/// Builds the list query, newest first. It names its index, so that SQLite refuses a plan that
/// reads more. Attempts are listed with their transfers instead. The parameters are the earliest
/// time, the cursor (two), the limit, and then the filters.
pub(in crate::store) fn statement(wallet: bool, state: bool) -> String {
    let index = index(wallet, state);
    let filter = match (wallet, state) {
        (false, false) => "",
        (true, false) => "AND wallet = ?5",
        (false, true) => "AND state = ?5",
        (true, true) => "AND wallet = ?5 AND state = ?6",
    };
    format!(
        "SELECT {COLUMNS}, rowid FROM request INDEXED BY {index} WHERE archived_ms IS NULL {filter} \
         AND NOT EXISTS (SELECT 1 FROM transfer_link WHERE linked = request.id AND is_retry = 0) \
         AND created_ms >= ?1 AND (created_ms, rowid) < (?2, ?3) ORDER BY created_ms DESC, rowid DESC LIMIT ?4"
    )
}

/// Clamps a value to the largest time or number that a row can have.
pub(super) fn clamped(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

pub(super) fn page(db: &dyn Database, query: &Query) -> Result<Page, StoreError> {
    // Rows are numbered from 1, so this cursor precedes every request with that time.
    let end = ListCursor { created_ms: query.until_ms, number: 0 };
    let mut next = query.after.map_or(end, |after| after.min(end));
    let sql = statement(query.wallet.is_some(), query.state.is_some());
    let state = query.state.map(State::as_str);
    let limit = usize::try_from(query.limit).unwrap_or(usize::MAX);
    let from_ms = clamped(query.from_ms);

    let mut page = Page::default();
    let mut bytes_left = query.bytes;
    let mut last = None;
    loop {
        let created_ms = clamped(next.created_ms);
        let number = clamped(next.number);
        let mut values = params![from_ms, created_ms, number, CHUNK].to_vec();
        values.extend(query.wallet.as_ref().map(AsParam::param));
        values.extend(state.as_ref().map(AsParam::param));
        let rows = db.rows(&sql, &values)?;

        let is_last_chunk = rows.len() < usize::from(CHUNK);
        let mut asked = Vec::new();
        for mut row in rows {
            asked.push((row.take_u64(12)?, ask_approvals(db, row.take(0)?, row)?));
        }

        for (number, record) in asked {
            let record = record.wait()?;
            let size = record.status.encoded_len();
            let is_too_large = last.is_some() && size > bytes_left;
            if is_too_large || page.requests.len() >= limit {
                page.next = last;
                return Ok(page);
            }

            next = ListCursor { created_ms: record.status.created_ms, number };
            last = Some(next);
            bytes_left = bytes_left.saturating_sub(size);
            page.requests.push(record.status);
        }
        if is_last_chunk {
            return Ok(page);
        }
    }
}
