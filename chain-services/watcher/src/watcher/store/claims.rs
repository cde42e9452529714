//! The claims of outflows to *partial* requests, which leave a part of their transaction open, such
//! as a Solana blockhash.
//!
//! Several transactions can match such a request, but it explains only one. So the first outflow
//! claims it, and a second one is a replay, unless a reorg or a lying endpoint has produced the
//! first.
//!
//! Outflows are stored as *movements*. A *sighting* is one endpoint's report of a movement. A
//! movement is *dropped* if it has neither a sighting nor a quorum.

use quorate_chain_access::driver::Digest;

use super::{Stored, Tx, execute, exists, named, query_all, query_value, query_values};

/// The availability of a request to an outflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestAvailability {
    Free,
    /// Another movement has claimed it. A reorg or a lying endpoint may be the cause.
    Contested,
    /// It explains another movement on the same branch of the chain.
    Used,
}

/// Another transaction's movement that has claimed the request which an outflow matches.
struct RivalMovement {
    id: Digest,
    has_quorum: bool,
    is_final: bool,
}

pub(super) fn availability(
    tx: &Tx<'_>,
    request: &Digest,
    outflow: &Digest,
    quorum: usize,
) -> Stored<RequestAvailability> {
    // A dropped outflow is no replay. Its claim binds nobody, and is withdrawn if it returns.
    if is_dropped(tx, outflow)? {
        return Ok(RequestAvailability::Free);
    }
    // The movement that used the request may have been pruned.
    if exists(tx, "SELECT 1 FROM used_request WHERE id = :request", named![request])? {
        return Ok(RequestAvailability::Used);
    }

    let outflow_has_quorum = has_quorum(tx, outflow)?;
    let mut availability = RequestAvailability::Free;
    for rival in rivals(tx, request, outflow)? {
        // No reorg removes a final rival, and a quorum that reports both has them on one branch.
        if rival.is_final || count_common_endpoints(tx, &rival.id, outflow)? >= quorum {
            return Ok(RequestAvailability::Used);
        }

        // A quorum outweighs a rival without one, which a single endpoint may have made up.
        let outflow_prevails = outflow_has_quorum && !rival.has_quorum;
        if !outflow_prevails {
            availability = RequestAvailability::Contested;
        }
    }
    Ok(availability)
}

/// Returns whether a request is free for an outflow. An outflow with a quorum then takes it from
/// its rivals, none of which has one.
pub(super) fn try_claim(
    tx: &Tx<'_>,
    request: &Digest,
    outflow: &Digest,
    quorum: usize,
    now_ms: u64,
) -> Stored<bool> {
    if availability(tx, request, outflow, quorum)? != RequestAvailability::Free {
        return Ok(false);
    }

    if has_quorum(tx, outflow)? {
        for rival in rivals(tx, request, outflow)? {
            withdraw_claim(tx, &rival.id, now_ms)?;
        }
    }
    Ok(true)
}

/// Withdraws the claim of a dropped movement that an endpoint reports again. Another movement may
/// have used its request meanwhile.
pub(super) fn reopen_if_dropped(tx: &Tx<'_>, id: &Digest, now_ms: u64) -> Stored<()> {
    if is_dropped(tx, id)? {
        withdraw_claim(tx, id, now_ms)?;
    }
    Ok(())
}

/// Withdraws a movement's claim, if it has one, so that it is matched again like a new outflow.
fn withdraw_claim(tx: &Tx<'_>, id: &Digest, now_ms: u64) -> Stored<()> {
    let update = "UPDATE movement \
        SET state = 'new', request = NULL, is_partial = 0, seen_ms = :now_ms, due_ms = :now_ms \
        WHERE id = :id AND is_partial AND state IN ('matched', 'signed')";
    execute(tx, update, named![id, now_ms])
}

/// Returns the movements of other transactions that have claimed a request and are not dropped.
fn rivals(tx: &Tx<'_>, request: &Digest, outflow: &Digest) -> Stored<Vec<RivalMovement>> {
    // The field `exact` is the fingerprint of the signed transaction, if that is known.
    let select = "SELECT body ->> 'exact' FROM movement WHERE id = :outflow";
    let own_fingerprint: Option<String> = query_value(tx, select, named![outflow])?.flatten();

    let select = "SELECT id, has_quorum, is_final, body ->> 'exact' FROM movement \
        WHERE request = :request AND id <> :outflow";
    let claimants: Vec<(Digest, bool, bool, Option<String>)> =
        query_all(tx, select, named![request, outflow])?;

    let mut rivals = Vec::new();
    for (id, has_quorum, is_final, fingerprint) in claimants {
        // One transaction becomes two movements if the policy gains a token between the reads of
        // two endpoints.
        let is_same_transaction = fingerprint.is_some() && fingerprint == own_fingerprint;
        if !is_same_transaction && !is_dropped(tx, &id)? {
            rivals.push(RivalMovement { id, has_quorum, is_final });
        }
    }
    Ok(rivals)
}

/// Returns whether a movement is dropped. A quorum counts without sightings, because it outlasts
/// the replacement of the endpoints that formed it.
fn is_dropped(tx: &Tx<'_>, id: &Digest) -> Stored<bool> {
    let reported = "SELECT 1 FROM movement WHERE id = :id \
        AND (has_quorum OR EXISTS (SELECT 1 FROM sighting WHERE sighting.movement = :id))";
    Ok(!exists(tx, reported, named![id])?)
}

fn has_quorum(tx: &Tx<'_>, id: &Digest) -> Stored<bool> {
    exists(tx, "SELECT 1 FROM movement WHERE id = :id AND has_quorum", named![id])
}

/// Returns the number of endpoints that report both movements.
fn count_common_endpoints(tx: &Tx<'_>, first: &Digest, second: &Digest) -> Stored<usize> {
    let select = "SELECT follower FROM sighting WHERE movement = :first \
        INTERSECT SELECT follower FROM sighting WHERE movement = :second";
    let common: Vec<i64> = query_values(tx, select, named![first, second])?;
    Ok(common.len())
}
