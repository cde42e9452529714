//! The stored outflows, from their first check to their deletion.

use std::collections::BTreeMap;

use quorate_policy::chain::Chain;
use rusqlite::{Params, params};

use super::{
    MovementState, Stored, Tx, claims, decode_movement, execute, outbox, query_all, query_values,
    screening, sql_count, unsigned,
};
use crate::{
    chains::{directory::Directory, driver::Digest, movement::Movement},
    programs::{
        journal::{integer, storage},
        watcher::events::{self, OutflowEvent},
    },
};

/// The most outflows that a task takes at once.
const BATCH: u32 = 128;
/// The time for which a movement is kept: a week.
const RETENTION_MS: u64 = 7 * 86_400_000;
/// The fields of an [`Outflow`], in order.
const COLUMNS: &str = "id, chain, body, seen_ms, height, request, alerted_ms NOT NULL, \
    is_partial * (SELECT created_ms FROM request_index)";

/// A stored outflow.
#[derive(Clone, Debug)]
pub(crate) struct Outflow {
    pub(crate) id: Digest,
    pub(crate) chain: Chain,
    pub(crate) movement: Movement,
    pub(crate) seen_ms: u64,
    pub(crate) height: u64,
    pub(crate) request: Option<Digest>,
    /// Whether an alert about it was raised.
    pub(crate) is_alerted: bool,
    /// The earliest time at which its request may have been signed. A request with an open part
    /// that is older than the journal may have been used unseen.
    pub(crate) signed_after_ms: u64,
}

impl Outflow {
    fn from_columns(columns: &rusqlite::Row<'_>) -> Stored<Self> {
        let chain: String = columns.get(1)?;
        let body: String = columns.get(2)?;
        Ok(Self {
            id: columns.get(0)?,
            chain: Chain::parse(&chain).map_err(storage)?,
            movement: decode_movement(&body)?,
            seen_ms: unsigned(columns.get(3)?),
            height: unsigned(columns.get(4)?),
            request: columns.get(5)?,
            is_alerted: columns.get(6)?,
            signed_after_ms: unsigned(columns.get(7)?),
        })
    }
}

/// A finding about an outflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// This request may explain it; the nodes' logs decide.
    Matched { request: Digest, is_partial: bool },
    /// Enough nodes have logged their shares.
    Signed,
    /// The configuration expects its spender.
    Expected,
    /// It cannot be compared with a request, or the logs no longer reach back to that.
    Opaque,
    /// No request explains it.
    Unsigned,
    /// It is undecided, and is checked again at this time.
    Postponed(u64),
    /// It is undecided for too long.
    Overdue,
}

/// The numbers of a chain's outflows that need attention.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OutflowCounts {
    pub(crate) unsigned: u32,
    pub(crate) unverified: u32,
    pub(crate) undecided: u32,
}

/// Returns a batch of the outflows that meet a condition.
///
/// It leaves out the chains that are no longer configured, which have no followers. No task decides
/// their outflows, so those would fill every batch.
fn select(tx: &Tx<'_>, condition: &str, values: impl Params) -> Stored<Vec<Outflow>> {
    let sql = format!(
        "SELECT {COLUMNS} FROM movement \
        WHERE chain IN (SELECT chain FROM follower) AND {condition} LIMIT {BATCH}"
    );
    let mut statement = tx.prepare_cached(&sql)?;
    statement.query_and_then(values, Outflow::from_columns)?.collect()
}

/// Returns the outflows in a state that are due, oldest first.
pub(crate) fn due(tx: &Tx<'_>, state: MovementState, now_ms: u64) -> Stored<Vec<Outflow>> {
    select(tx, "state = ?1 AND due_ms <= ?2 ORDER BY due_ms", params![state, integer(now_ms)])
}

/// Returns undecided outflows that were seen before this time and have raised no alert.
pub(crate) fn overdue(tx: &Tx<'_>, before_ms: u64) -> Stored<Vec<Outflow>> {
    let condition = "state IN ('new', 'matched') AND +seen_ms < ?1 AND +alerted_ms IS NULL";
    select(tx, condition, [integer(before_ms)])
}

/// Returns the unsigned outflows of a chain that a quorum reports and that have no incident yet.
pub(crate) fn unanswered(tx: &Tx<'_>, chain: Chain, quorum: usize) -> Stored<Vec<Outflow>> {
    let condition = "state = 'unsigned' AND chain = ?1 \
        AND (SELECT count(*) FROM sighting WHERE movement = movement.id) >= ?2";
    select(tx, condition, params![chain.to_string(), sql_count(quorum)])
}

pub(crate) fn set_state(tx: &Tx<'_>, id: &Digest, state: MovementState) -> Stored<()> {
    execute(tx, "UPDATE movement SET state = ?2 WHERE id = ?1", params![id, state])
}

/// Stores a finding and queues its event.
pub(crate) fn record(
    tx: &Tx<'_>,
    directory: &Directory,
    outflow: &Outflow,
    finding: Finding,
    now_ms: u64,
) -> Stored<()> {
    // Another task may have raised an alert, reached a verdict or withdrawn the request since the
    // outflow was read.
    let still_open = "id = ?1 AND state IN ('new', 'matched') AND request IS ?2";
    let Some(outflow) = select(tx, still_open, params![outflow.id, outflow.request])?.pop() else {
        return Ok(());
    };
    let id = &outflow.id;

    match finding {
        Finding::Matched { request, is_partial } => {
            if is_partial && !claims::try_claim(tx, &request, id, directory.quorum, now_ms)? {
                return Ok(());
            }
            let update = "UPDATE movement SET state = 'matched', request = ?2, is_partial = ?3 \
                WHERE id = ?1";
            execute(tx, update, params![id, request, is_partial])
        }
        Finding::Postponed(due_ms) => {
            let update = "UPDATE movement SET due_ms = ?2 WHERE id = ?1";
            execute(tx, update, params![id, integer(due_ms)])
        }
        Finding::Signed => accept(tx, directory, &outflow, MovementState::Signed, now_ms),
        Finding::Expected => accept(tx, directory, &outflow, MovementState::Expected, now_ms),
        Finding::Overdue if outflow.is_alerted => Ok(()),
        Finding::Overdue => raise_alert(tx, directory, &outflow, OutflowEvent::Unverified, now_ms),
        Finding::Opaque => {
            set_state(tx, id, MovementState::Opaque)?;
            raise_alert(tx, directory, &outflow, OutflowEvent::Unverified, now_ms)
        }
        Finding::Unsigned => {
            set_state(tx, id, MovementState::Unsigned)?;
            raise_alert(tx, directory, &outflow, OutflowEvent::Unsigned, now_ms)
        }
    }
}

/// Records that an outflow is legitimate, and withdraws an earlier alert about it.
fn accept(
    tx: &Tx<'_>,
    directory: &Directory,
    outflow: &Outflow,
    state: MovementState,
    now_ms: u64,
) -> Stored<()> {
    let update = "UPDATE movement SET state = ?2, alerted_ms = NULL WHERE id = ?1";
    execute(tx, update, params![outflow.id, state])?;

    for recipient in &outflow.movement.counterparties {
        screening::add_recipient(tx, outflow.chain, recipient)?;
    }

    if outflow.is_alerted {
        announce(tx, directory, outflow, OutflowEvent::Verified, now_ms)?;
    }
    Ok(())
}

fn raise_alert(
    tx: &Tx<'_>,
    directory: &Directory,
    outflow: &Outflow,
    event: OutflowEvent,
    now_ms: u64,
) -> Stored<()> {
    let update = "UPDATE movement SET alerted_ms = ?2 WHERE id = ?1";
    execute(tx, update, params![outflow.id, integer(now_ms)])?;
    announce(tx, directory, outflow, event, now_ms)
}

/// Queues an event that names the endpoints which report the outflow.
fn announce(
    tx: &Tx<'_>,
    directory: &Directory,
    outflow: &Outflow,
    event: OutflowEvent,
    now_ms: u64,
) -> Stored<()> {
    let select = "SELECT endpoint FROM sighting JOIN follower ON id = follower WHERE movement = ?1";
    let endpoints = query_values(tx, select, [outflow.id])?;
    outbox::queue(tx, &events::outflow(event, directory, outflow, endpoints, now_ms))
}

/// Records the alert about a withdrawal that only reconciliation has found, for [`counts`].
pub(super) fn note_unverified_withdrawal(tx: &Tx<'_>, chain: Chain, now_ms: u64) -> Stored<()> {
    let insert = "INSERT INTO unverified_withdrawal VALUES (?1, ?2)";
    execute(tx, insert, params![chain.to_string(), integer(now_ms)])
}

/// Counts the undecided outflows, and the alerts since a time, by chain.
pub(crate) fn counts(tx: &Tx<'_>, since_ms: u64) -> Stored<BTreeMap<String, OutflowCounts>> {
    let mut by_chain = BTreeMap::<String, OutflowCounts>::new();

    let alerts = "SELECT chain, sum(state IN ('unsigned', 'answered')), \
        sum(state NOT IN ('unsigned', 'answered')) \
        FROM (SELECT chain, state FROM movement WHERE alerted_ms > ?1 \
            UNION ALL SELECT chain, 'unverified' FROM unverified_withdrawal WHERE alerted_ms > ?1) \
        GROUP BY chain";
    for (chain, unsigned, unverified) in query_all(tx, alerts, [integer(since_ms)])? {
        by_chain.insert(chain, OutflowCounts { unsigned, unverified, undecided: 0 });
    }

    let open =
        "SELECT chain, count(*) FROM movement WHERE state IN ('new', 'matched') GROUP BY chain";
    for (chain, undecided) in query_all(tx, open, [])? {
        by_chain.entry(chain).or_default().undecided = undecided;
    }
    Ok(by_chain)
}

/// Deletes the old movements that every follower has passed, deposits included.
pub(crate) fn prune(tx: &Tx<'_>, now_ms: u64) -> Stored<()> {
    let oldest_ms = integer(now_ms.saturating_sub(RETENTION_MS));
    execute(tx, "DELETE FROM unverified_withdrawal WHERE alerted_ms < ?1", [oldest_ms])?;

    let delete = "DELETE FROM movement WHERE seen_ms < ?1 AND state <> 'seen' AND NOT EXISTS \
        (SELECT 1 FROM follower WHERE follower.chain = movement.chain AND next <= height) \
        RETURNING id, CASE WHEN is_partial AND has_quorum THEN request END";
    let deleted: Vec<(Digest, Option<Digest>)> = query_all(tx, delete, [oldest_ms])?;

    for (id, used_request) in deleted {
        execute(tx, "DELETE FROM sighting WHERE movement = ?1", [id])?;
        execute(tx, "DELETE FROM held_sighting WHERE movement = ?1", [id])?;
        // The claim outlives its movement, or the request could explain a replay.
        if let Some(request) = used_request {
            execute(tx, "INSERT OR IGNORE INTO used_request VALUES (?1)", [request])?;
        }
    }
    Ok(())
}
