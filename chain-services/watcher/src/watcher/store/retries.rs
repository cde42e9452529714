//! The schedule of new searches for the causes of unexplained rows.

use quorate_chain_common::database::integer;
use quorate_policy::chain::Chain;
use quorate_proto::books::Row;

use super::{Stored, Tx, entries, execute, named, query_one, query_value, unsigned};

/// The pause before an unexplained row's first new search. It grows fourfold with each.
const FIRST_RETRY_MS: u64 = 600_000;
const MAX_RETRIES: u32 = 4;
/// The retry time of a row that has had all its searches. A null would mean that it is reversed.
const NEVER_MS: i64 = i64::MAX;
/// The newest unexplained rows that are searched again at a start, perhaps with other endpoints.
const RETRIED_AT_START: u32 = 1_000;

/// An unexplained row that is due for a new search.
#[derive(Debug)]
pub(crate) struct UnexplainedRow {
    pub(crate) row: Row,
    /// The block at which its difference was read.
    pub(crate) anchor: u64,
}

/// Schedules the next search for the unexplained row with this number, unless it has had enough.
pub(super) fn schedule(tx: &Tx<'_>, number: i64, now_ms: u64) -> Stored<()> {
    let select = "SELECT retries FROM entry WHERE number = :number";
    let retries: u32 = query_value(tx, select, named![number])?.unwrap_or(0);

    let retry_ms = if retries < MAX_RETRIES {
        let pause_ms = FIRST_RETRY_MS.saturating_mul(4_u64.saturating_pow(retries));
        integer(now_ms.saturating_add(pause_ms))
    } else {
        NEVER_MS
    };
    let update = "UPDATE entry SET retries = retries + 1, retry_ms = :retry_ms \
        WHERE number = :number";
    execute(tx, update, named![number, retry_ms])
}

/// Makes the rows due whose search lies further ahead than their pause is long.
pub(super) fn rewind(tx: &Tx<'_>, now_ms: u64) -> Stored<()> {
    // The shift gives the pause that `schedule` chose before it raised `retries`.
    let update = "UPDATE entry SET retry_ms = :now_ms \
        WHERE chain IN (SELECT chain FROM follower) \
        AND retry_ms > :now_ms AND retry_ms < :never_ms \
        AND retry_ms - :now_ms > (:first_ms << (2 * max(retries - 1, 0)))";
    execute(tx, update, named![now_ms, never_ms = NEVER_MS, first_ms = FIRST_RETRY_MS])
}

/// Makes the newest unexplained rows due.
pub(crate) fn make_newest_due(tx: &Tx<'_>) -> Stored<()> {
    let update = "UPDATE entry SET retry_ms = 0 \
        WHERE number IN (SELECT number FROM entry INDEXED BY retried_entries \
            WHERE retry_ms NOT NULL ORDER BY number DESC LIMIT :limit)";
    execute(tx, update, named![limit = RETRIED_AT_START])
}

/// Returns a row that is due, and schedules the search after this one.
pub(crate) fn take_due(tx: &Tx<'_>, chain: Chain, now_ms: u64) -> Stored<Option<UnexplainedRow>> {
    let select = "SELECT number, body, anchor FROM entry \
        WHERE chain = :chain AND retry_ms <= :now_ms LIMIT 1";
    let due: Option<(i64, String, i64)> = query_one(tx, select, named![chain, now_ms])?;
    let Some((number, body, anchor)) = due else { return Ok(None) };

    schedule(tx, number, now_ms)?;
    Ok(Some(UnexplainedRow { row: entries::decode_row(&body)?, anchor: unsigned(anchor) }))
}
