//! The stored outflows, from their first comparison with the requests to their deletion.
//!
//! An outflow is *undecided* while it is `new`, or `matched` to a request that the nodes' logs have
//! not yet confirmed. Outflows share the table `movement` with deposits. A *follower* reads one
//! endpoint, and a *sighting* is its report of a movement.
//!
//! Only configured chains have followers. The batches leave out all other chains, because no task
//! decides their outflows, and those would fill every batch.

use std::collections::BTreeMap;

use quorate_chain_access::{
    directory::Directory,
    driver::Digest,
    movement::{Movement, MovementKind},
};
use quorate_chain_common::database::storage;
use quorate_policy::chain::Chain;
use quorate_proto::books::Row;

use super::{
    MovementState, NO_VALUES, NamedValues, Stored, Tx, claims, decode_movement, execute, named,
    outbox, prepare, query_all, query_values, screening, unsigned,
};
use crate::watcher::events::{self, OutflowEvent};

/// The longest time by which an undecided outflow is postponed.
pub(crate) const MAX_PAUSE_MS: u64 = 600_000;

/// The most outflows that a task takes at once.
const BATCH: u32 = 128;
/// The time for which a movement is kept: a week.
const RETENTION_MS: u64 = 7 * 86_400_000;
/// The time for which an outflow's rows wait for a current cluster file. Only the coordinator says
/// that the file is outdated, so the wait must end, and before the movement is deleted.
const CLUSTER_FILE_WAIT_MS: u64 = 3 * 86_400_000;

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
    /// The earliest acceptable time of its request's signature. For a *partial* request, which
    /// several transactions can match, that is the journal's creation: an older one may have been
    /// used unseen. Otherwise it is zero.
    pub(crate) signed_after_ms: u64,
    /// A node that is reported to have signed it, and that the cluster file lacks.
    pub(crate) unknown_signer: Option<u32>,
}

impl Outflow {
    fn load(tx: &Tx<'_>, id: &Digest) -> Stored<Option<Self>> {
        let select = "SELECT id, chain, body, seen_ms, height, request, \
                alerted_ms NOT NULL AS is_alerted, \
                iif(is_partial, (SELECT created_ms FROM request_index), 0) AS signed_after_ms, \
                (SELECT node FROM unknown_signer WHERE unknown_signer.movement = :id) \
            FROM movement WHERE id = :id";
        let values = named![id];
        let mut statement = prepare(tx, select, values)?;
        statement.query_and_then(values.pairs, Self::from_columns)?.next().transpose()
    }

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
            unknown_signer: columns.get(8)?,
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

/// Returns the outflows whose ids a query selects.
fn load_all(tx: &Tx<'_>, select_ids: &str, values: NamedValues<'_>) -> Stored<Vec<Outflow>> {
    let mut outflows = Vec::new();
    for id in query_values::<Digest>(tx, select_ids, values)? {
        if let Some(outflow) = Outflow::load(tx, &id)? {
            outflows.push(outflow);
        }
    }
    Ok(outflows)
}

/// Returns a batch of the outflows in a state that are due, oldest first.
pub(crate) fn due(tx: &Tx<'_>, state: MovementState, now_ms: u64) -> Stored<Vec<Outflow>> {
    let select = format!(
        "SELECT id FROM movement WHERE state = :state AND due_ms <= :now_ms \
        AND chain IN (SELECT chain FROM follower) ORDER BY due_ms LIMIT {BATCH}"
    );
    load_all(tx, &select, named![state, now_ms])
}

/// Returns a batch of the undecided outflows that were seen before this time and have raised no
/// alert.
pub(crate) fn overdue(tx: &Tx<'_>, before_ms: u64) -> Stored<Vec<Outflow>> {
    // Each `+` rules out that column's index. The one by state selects far fewer movements.
    let select = format!(
        "SELECT id FROM movement \
        WHERE state IN ('new', 'matched') AND +seen_ms < :before_ms AND +alerted_ms IS NULL \
        AND chain IN (SELECT chain FROM follower) LIMIT {BATCH}"
    );
    load_all(tx, &select, named![before_ms])
}

/// Returns a batch of a chain's unsigned outflows that a quorum reports and that have no incident
/// yet.
pub(crate) fn unanswered(tx: &Tx<'_>, chain: Chain, quorum: usize) -> Stored<Vec<Outflow>> {
    // A traced loss has no sightings, because it is stored only once a quorum agrees on it.
    let select = format!(
        "SELECT id FROM movement WHERE state = 'unsigned' AND chain = :chain \
        AND (body ->> 'kind' = 'traced' \
            OR (SELECT count(*) FROM sighting WHERE sighting.movement = movement.id) >= :quorum) \
        LIMIT {BATCH}"
    );
    load_all(tx, &select, named![chain, quorum])
}

pub(crate) fn set_state(tx: &Tx<'_>, id: &Digest, state: MovementState) -> Stored<()> {
    execute(tx, "UPDATE movement SET state = :state WHERE id = :id", named![id, state])
}

/// Makes an outflow's rows wait for a cluster file that has this node.
pub(crate) fn note_unknown_signer(tx: &Tx<'_>, id: &Digest, node: u32, now_ms: u64) -> Stored<()> {
    let oldest_ms = now_ms.saturating_sub(CLUSTER_FILE_WAIT_MS);
    let insert = "INSERT OR REPLACE INTO unknown_signer \
        SELECT id, :node, seen_ms FROM movement WHERE id = :id AND seen_ms >= :oldest_ms";
    execute(tx, insert, named![id, node, oldest_ms])
}

/// Makes the matched outflows due, because a restart may have brought a current cluster file.
pub(crate) fn make_matched_due(tx: &Tx<'_>) -> Stored<()> {
    execute(tx, "UPDATE movement SET due_ms = 0 WHERE state = 'matched'", NO_VALUES)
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
    let still_undecided = "SELECT id FROM movement \
        WHERE id = :id AND state IN ('new', 'matched') AND request IS :request";
    let values = named![id = outflow.id, request = outflow.request];
    let Some(outflow) = load_all(tx, still_undecided, values)?.pop() else { return Ok(()) };
    let id = &outflow.id;

    match finding {
        Finding::Matched { request, is_partial } => {
            // A partial request explains one outflow only, so another may have taken it.
            if is_partial && !claims::try_claim(tx, &request, id, directory.quorum, now_ms)? {
                return Ok(());
            }
            let update = "UPDATE movement SET state = 'matched', request = :request, \
                is_partial = :is_partial WHERE id = :id";
            execute(tx, update, named![id, request, is_partial])
        }
        Finding::Postponed(due_ms) => {
            let update = "UPDATE movement SET due_ms = :due_ms WHERE id = :id";
            execute(tx, update, named![id, due_ms])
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
    let update = "UPDATE movement SET state = :state, alerted_ms = NULL WHERE id = :id";
    execute(tx, update, named![id = outflow.id, state])?;

    // Its recipients are now known ones, which a sender of dust may imitate.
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
    let update = "UPDATE movement SET alerted_ms = :now_ms WHERE id = :id";
    execute(tx, update, named![id = outflow.id, now_ms])?;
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
    let select = "SELECT endpoint FROM sighting JOIN follower ON follower.id = sighting.follower \
        WHERE movement = :id";
    let endpoints = query_values(tx, select, named![id = outflow.id])?;
    outbox::queue(tx, &events::outflow(event, directory, outflow, endpoints, now_ms))
}

/// Stores the final row of coins that code at a watched address sent as an unsigned outflow, and
/// queues its alert.
pub(super) fn add_traced_loss(
    tx: &Tx<'_>,
    directory: &Directory,
    row: &Row,
    now_ms: u64,
) -> Stored<()> {
    let movement = Movement {
        kind: MovementKind::Traced,
        address: row.address.clone(),
        transaction: row.transaction_hash.clone().unwrap_or_default(),
        position: 0,
        asset: row.asset.clone(),
        amount: row.amount.magnitude().to_string(),
        counterparties: Vec::from_iter(row.counterparty.clone()),
        callers: Vec::new(),
        exact: None,
        partial: None,
    };
    let id = movement.id(directory.chain);
    let body = serde_json::to_string(&movement).map_err(storage)?;

    let insert = "INSERT OR IGNORE INTO movement \
        (id, chain, body, state, seen_ms, due_ms, height, block, has_quorum, is_final) \
        VALUES (:id, :chain, :body, 'new', :now_ms, :now_ms, :height, '', TRUE, TRUE)";
    execute(tx, insert, named![id, chain = directory.chain, body, now_ms, height = row.block])?;

    match Outflow::load(tx, &id)? {
        Some(outflow) => record(tx, directory, &outflow, Finding::Unsigned, now_ms),
        None => Ok(()),
    }
}

/// Records the alert about a withdrawal that only reconciliation has found, for [`counts`].
pub(super) fn note_unverified_withdrawal(tx: &Tx<'_>, chain: Chain, now_ms: u64) -> Stored<()> {
    let insert = "INSERT INTO unverified_withdrawal VALUES (:chain, :now_ms)";
    execute(tx, insert, named![chain, now_ms])
}

/// Counts the undecided outflows, and the alerts since a time, by chain.
pub(crate) fn counts(tx: &Tx<'_>, since_ms: u64) -> Stored<BTreeMap<String, OutflowCounts>> {
    let mut by_chain = BTreeMap::<String, OutflowCounts>::new();

    // An alert is about an unsigned outflow (`answered` once it has an incident) or an
    // unverified one.
    let alerts = "WITH alert AS ( \
            SELECT chain, state IN ('unsigned', 'answered') AS is_unsigned FROM movement \
                WHERE alerted_ms > :since_ms \
            UNION ALL SELECT chain, FALSE FROM unverified_withdrawal WHERE alerted_ms > :since_ms) \
        SELECT chain, sum(is_unsigned), sum(NOT is_unsigned) FROM alert GROUP BY chain";
    for (chain, unsigned, unverified) in query_all(tx, alerts, named![since_ms])? {
        by_chain.insert(chain, OutflowCounts { unsigned, unverified, undecided: 0 });
    }

    let open =
        "SELECT chain, count(*) FROM movement WHERE state IN ('new', 'matched') GROUP BY chain";
    for (chain, undecided) in query_all(tx, open, NO_VALUES)? {
        by_chain.entry(chain).or_default().undecided = undecided;
    }
    Ok(by_chain)
}

/// Deletes the old movements that every follower has passed, deposits included.
pub(crate) fn prune(tx: &Tx<'_>, now_ms: u64) -> Stored<()> {
    let oldest_ms = now_ms.saturating_sub(CLUSTER_FILE_WAIT_MS);
    execute(tx, "DELETE FROM unknown_signer WHERE seen_ms < :oldest_ms", named![oldest_ms])?;

    let oldest_ms = now_ms.saturating_sub(RETENTION_MS);
    let delete = "DELETE FROM unverified_withdrawal WHERE alerted_ms < :oldest_ms";
    execute(tx, delete, named![oldest_ms])?;

    // A deposit that is only `seen` stays, because it must still be confirmed or reverted.
    let delete = "DELETE FROM movement WHERE seen_ms < :oldest_ms AND state <> 'seen' \
        AND NOT EXISTS (SELECT 1 FROM follower \
            WHERE follower.chain = movement.chain AND follower.next <= movement.height) \
        RETURNING id, request, is_partial AND has_quorum";
    let deleted: Vec<(Digest, Option<Digest>, bool)> = query_all(tx, delete, named![oldest_ms])?;

    for (id, request, has_used_partial_request) in deleted {
        execute(tx, "DELETE FROM sighting WHERE movement = :id", named![id])?;
        execute(tx, "DELETE FROM held_sighting WHERE movement = :id", named![id])?;

        // A partial request stays used, or it could explain a replay of the transaction.
        if has_used_partial_request && let Some(request) = request {
            execute(tx, "INSERT OR IGNORE INTO used_request VALUES (:request)", named![request])?;
        }
    }
    Ok(())
}
