//! Each endpoint's view of its chain: blocks, the movements in them, finality and reorgs.
//!
//! A *follower* reads the blocks of one endpoint, and its *tip* is the last one that it has read. A
//! *movement* is a deposit or an outflow of a watched address, and is stored once. A *sighting*
//! records that one follower has a movement in a block. A block's *postings* are its balance
//! changes, on which the followers vote for the books.

use quorate_chain_access::{
    driver::Digest,
    movement::{Block, FinalityBasis, Head, Movement, MovementKind},
};
use quorate_chain_common::database::storage;
use sha2::{Digest as _, Sha256};

use super::{
    MovementState, NO_VALUES, Stored, Tx,
    addresses::{self, DepositAge},
    agreement, claims, deposits, execute, exists,
    followers::{self, FollowerContext},
    named, outbox,
    postings::{self, Posting},
    query_all, query_one, query_value, query_values, unsigned, votes,
};
use crate::watcher::events;

/// The final blocks that are kept for comparison with slower endpoints.
const RETAINED_FINAL: u64 = 1_024;
/// The most blocks that are kept of an endpoint that reports no finality.
const MAX_RETAINED: u64 = 100_000;
/// The shortest time between two events about one endpoint's disagreement.
const DISAGREEMENT_INTERVAL_MS: u64 = 600_000;

pub(crate) fn hash_at(tx: &Tx<'_>, follower: i64, height: u64) -> Stored<Option<String>> {
    let select = "SELECT hash FROM block WHERE follower = :follower AND height = :height";
    query_value(tx, select, named![follower, height])
}

/// Adds a block that follows the follower's tip. `head` is the endpoint's newest block, as it was
/// before this one was read.
pub(crate) fn apply(
    tx: &Tx<'_>,
    context: FollowerContext<'_>,
    block: &Block,
    head: &Head,
) -> Stored<()> {
    let FollowerContext { follower, directory, .. } = context;

    let mut movements = add_movements(tx, context, block)?;
    let postings = postings::of_block(directory.chain, block);
    let digest = content_digest(&movements, &postings);
    votes::report(tx, directory, follower, block, postings)?;
    add_block(tx, context, block, digest)?;

    let next = block.height.saturating_add(1);
    let newest = head.height.max(block.height);
    let advance = "UPDATE follower SET next = :next, head = :newest WHERE id = :follower";
    execute(tx, advance, named![follower, next, newest])?;

    let final_height = verified_final_height(tx, follower, head, block.height)?;
    movements.extend(finalize(tx, context, final_height)?);

    let oldest_final = final_height.saturating_sub(RETAINED_FINAL);
    let oldest = oldest_final.max(block.height.saturating_sub(MAX_RETAINED));
    let prune = "DELETE FROM block WHERE follower = :follower AND height < :oldest";
    execute(tx, prune, named![follower, oldest])?;

    settle(tx, context, &movements)
}

/// Records that a follower has seen a block's movements. Returns their ids, in the block's order.
fn add_movements(tx: &Tx<'_>, context: FollowerContext<'_>, block: &Block) -> Stored<Vec<Digest>> {
    let chain = context.directory.chain;

    // A replay reads blocks again for the books alone; their movements are evaluated already.
    let replayed = "SELECT 1 FROM replay WHERE chain = :chain AND last >= :height";
    let is_replay = exists(tx, replayed, named![chain, height = block.height])?;

    let mut ids = Vec::new();
    for movement in &block.movements {
        let id = movement.id(chain);
        ids.push(id);

        // A pruned movement must not return: its request would count as used, and so it would be
        // reported as unsigned.
        if is_replay && !exists(tx, "SELECT 1 FROM movement WHERE id = :id", named![id])? {
            continue;
        }
        add_sighting(tx, context, block, movement, &id)?;
    }

    // A sighting of a deposit that cannot be spent is *held*: it does not count to confirm it.
    for change in &block.changes {
        if postings::is_held(change.cause)
            && let Some(deposit) = change.deposit.and_then(|index| ids.get(index))
        {
            let insert = "INSERT OR IGNORE INTO held_sighting VALUES (:deposit, :follower)";
            execute(tx, insert, named![deposit, follower = context.follower])?;
        }
    }
    Ok(ids)
}

/// Stores a movement unless it is known, and that the follower has it in this block.
fn add_sighting(
    tx: &Tx<'_>,
    context: FollowerContext<'_>,
    block: &Block,
    movement: &Movement,
    id: &Digest,
) -> Stored<()> {
    let chain = context.directory.chain;
    let height = block.height;
    let now_ms = context.now_ms;
    let is_deposit = movement.kind == MovementKind::Deposit;

    let state = if is_deposit { MovementState::Pending } else { MovementState::New };
    let body = serde_json::to_string(movement).map_err(storage)?;
    let insert = "INSERT OR IGNORE INTO movement \
        (id, chain, body, state, seen_ms, due_ms, height, block) \
        VALUES (:id, :chain, :body, :state, :now_ms, :now_ms, :height, :hash)";
    let values = named![id, chain, body, state, now_ms, height, hash = block.hash];
    execute(tx, insert, values)?;

    // An outflow that returns after all endpoints had dropped it must be matched to a request
    // again. That is decided first, because with a sighting it no longer counts as dropped.
    claims::reopen_if_dropped(tx, id, context.now_ms)?;
    let insert = "INSERT OR REPLACE INTO sighting VALUES (:id, :follower, :height, :hash)";
    execute(tx, insert, named![id, follower = context.follower, height, hash = block.hash])?;

    if is_deposit {
        addresses::mark_used(tx, chain, &movement.address, DepositAge::New)?;
    }
    Ok(())
}

/// Returns the value by which endpoints compare what they have found in a block.
fn content_digest(movements: &[Digest], postings: &[Posting]) -> Digest {
    let mut digest = Sha256::new();
    for id in movements {
        digest.update(id);
    }
    for posting in postings {
        digest.update(&posting.id);
    }
    digest.finalize().into()
}

/// Stores a follower's block, and reports the endpoints that have found something else in it.
fn add_block(
    tx: &Tx<'_>,
    context: FollowerContext<'_>,
    block: &Block,
    digest: Digest,
) -> Stored<()> {
    let FollowerContext { follower, directory, .. } = context;
    let height = block.height;
    let hash = &block.hash;

    // The scope stands for the watched addresses and tokens, so only digests of one scope are
    // comparable. The suffix sets aside those of older versions, which cover no postings.
    let scope = format!("{} postings", directory.scope());
    let insert = "INSERT INTO block VALUES (:follower, :height, :hash, :scope, :digest)";
    execute(tx, insert, named![follower, height, hash, scope, digest])?;

    let chain = directory.chain;
    let differing = "SELECT endpoint FROM follower JOIN block ON block.follower = follower.id \
        WHERE chain = :chain AND height = :height AND hash = :hash AND scope = :scope \
        AND digest <> :digest";
    let others = query_values(tx, differing, named![chain, height, hash, scope, digest])?;
    if !others.is_empty() {
        let finding = "report different movements in the same block";
        report_disagreement(tx, context, others, block.height, finding)?;
    }
    Ok(())
}

/// Takes over the finality of a head that the follower has already read. Finality can advance
/// without a new block.
pub(crate) fn confirm(tx: &Tx<'_>, context: FollowerContext<'_>, head: &Head) -> Stored<()> {
    let final_height = verified_final_height(tx, context.follower, head, head.height)?;
    let movements = finalize(tx, context, final_height)?;
    settle(tx, context, &movements)
}

/// Returns the height up to which the follower's own blocks, which end at `tip`, are final.
///
/// The final height in `head` is not enough, because a load balancer may have answered that call
/// from another branch.
fn verified_final_height(tx: &Tx<'_>, follower: i64, head: &Head, tip: u64) -> Stored<u64> {
    match &head.finality {
        FinalityBasis::Height => Ok(head.final_height.min(tip)),
        FinalityBasis::Depth => {
            // A block is final once enough blocks follow it, and only those that were read count.
            // So each unread block lowers the final height by one.
            let unread_blocks = head.height.saturating_sub(tip);
            Ok(head.final_height.saturating_sub(unread_blocks))
        }
        FinalityBasis::Hash(hash) => {
            if hash_at(tx, follower, head.final_height)?.as_ref() == Some(hash) {
                return Ok(head.final_height.min(tip));
            }

            // The follower lacks the final block, so none of its blocks is proven final. The result
            // is therefore below its oldest one. It is not simply zero, because zero stands for an
            // endpoint that reports no finality.
            let select = "SELECT height FROM block WHERE follower = :follower \
                ORDER BY height LIMIT 1";
            let oldest_stored = query_value(tx, select, named![follower])?.map_or(0, unsigned);
            Ok(head.final_height.min(oldest_stored.saturating_sub(1)))
        }
    }
}

/// Raises a follower's final height, and returns the movements that have become final for it.
fn finalize(tx: &Tx<'_>, context: FollowerContext<'_>, height: u64) -> Stored<Vec<Digest>> {
    let follower = context.follower;
    let old_height = followers::final_height(tx, follower)?;
    if height <= old_height {
        return Ok(Vec::new());
    }
    let raise = "UPDATE follower SET final = :height WHERE id = :follower";
    execute(tx, raise, named![follower, height])?;

    let chain = context.directory.chain;
    let newly_final = named![follower, chain, low = old_height, high = height];

    // The endpoints that have another final block at one of the newly final heights.
    let forked = "SELECT DISTINCT peer.endpoint FROM block AS own \
        JOIN follower AS peer ON peer.chain = :chain AND peer.final >= own.height \
        JOIN block AS other ON other.follower = peer.id AND other.height = own.height \
        WHERE own.follower = :follower AND own.height > :low AND own.height <= :high \
        AND other.hash <> own.hash";
    let others = query_values(tx, forked, newly_final)?;
    if !others.is_empty() {
        report_disagreement(tx, context, others, height, "have different final blocks")?;
    }

    // The follower's own movements at those heights, and the announced deposits there that have
    // lost their quorum. If only removed endpoints had seen one, nothing else would revert it.
    let select = "SELECT movement FROM sighting \
            WHERE follower = :follower AND height > :low AND height <= :high \
        UNION ALL SELECT id FROM movement \
            WHERE state = 'seen' AND NOT has_quorum \
            AND chain = :chain AND height > :low AND height <= :high";
    query_values(tx, select, newly_final)
}

/// Updates the movements that a follower has seen or made final, and books the blocks on which a
/// quorum now agrees.
fn settle(tx: &Tx<'_>, context: FollowerContext<'_>, movements: &[Digest]) -> Stored<()> {
    for id in movements {
        // A lower count is not saved: replacing an endpoint removes its sightings, but must not
        // undo a quorum. A reorg does that, in `roll_back`.
        let quorum = SightingQuorum::count(tx, context, id)?;
        if quorum.is_reported {
            quorum.save(tx, id, context.now_ms)?;
        }
    }

    agreement::advance(tx, context.directory, context.now_ms)?;

    for id in movements {
        deposits::settle(tx, context, id)?;
    }
    Ok(())
}

/// Removes a follower's newest block after a reorg.
pub(crate) fn roll_back(tx: &Tx<'_>, context: FollowerContext<'_>) -> Stored<()> {
    let follower = context.follower;
    let newest_two = "SELECT height FROM block WHERE follower = :follower \
        ORDER BY height DESC LIMIT 2";
    let heights: Vec<i64> = query_values(tx, newest_two, named![follower])?;
    let Some(&height) = heights.first() else { return Ok(()) };

    if unsigned(height) <= followers::final_height(tx, follower)? {
        let finding = "have replaced a block that was final";
        report_disagreement(tx, context, Vec::new(), unsigned(height), finding)?;
    }

    // The new branch may have blocks at heights that the old one skipped.
    let next = match heights.get(1) {
        Some(parent_height) => parent_height.saturating_add(1),
        None => height,
    };
    let rewind = "UPDATE follower SET next = :next, final = min(final, :next - 1) \
        WHERE id = :follower";
    execute(tx, rewind, named![follower, next])?;

    let removed = named![follower, height];
    execute(tx, "DELETE FROM block WHERE follower = :follower AND height = :height", removed)?;
    let delete = "DELETE FROM reported_block WHERE follower = :follower AND height = :height";
    execute(tx, delete, removed)?;

    let withdraw = "DELETE FROM sighting WHERE follower = :follower AND height = :height \
        RETURNING movement";
    for id in query_values::<Digest>(tx, withdraw, removed)? {
        SightingQuorum::count(tx, context, &id)?.save(tx, &id, context.now_ms)?;
        deposits::settle(tx, context, &id)?;
    }

    agreement::advance(tx, context.directory, context.now_ms)
}

/// The facts about a movement on which a quorum of its sightings agrees.
#[derive(Clone, Copy)]
struct SightingQuorum {
    is_reported: bool,
    is_final: bool,
}

impl SightingQuorum {
    fn count(tx: &Tx<'_>, context: FollowerContext<'_>, id: &Digest) -> Stored<Self> {
        let select = "SELECT count(*), count(*) FILTER (WHERE sighting.height <= follower.final) \
            FROM sighting JOIN follower ON follower.id = sighting.follower WHERE movement = :id";
        let (sightings, final_sightings): (u16, u16) =
            query_one(tx, select, named![id])?.unwrap_or_default();

        let quorum = context.directory.quorum;
        Ok(Self {
            is_reported: usize::from(sightings) >= quorum,
            is_final: usize::from(final_sightings) >= quorum,
        })
    }

    /// Stores the result. A movement stays final for as long as it has a quorum.
    fn save(self, tx: &Tx<'_>, id: &Digest, now_ms: u64) -> Stored<()> {
        let Self { is_reported, is_final } = self;

        // The change can decide which of two outflows gets a request, so it is evaluated at once.
        let update = "UPDATE movement SET has_quorum = :is_reported, \
                is_final = :is_reported AND (is_final OR :is_final), \
                due_ms = min(due_ms, :now_ms) \
            WHERE id = :id";
        execute(tx, update, named![id, is_reported, is_final, now_ms])
    }
}

/// Queues an alert about the follower's endpoint and `others`, unless it has raised one recently.
fn report_disagreement(
    tx: &Tx<'_>,
    context: FollowerContext<'_>,
    others: Vec<String>,
    height: u64,
    finding: &str,
) -> Stored<()> {
    let FollowerContext { follower, directory, now_ms } = context;
    let quiet_since_ms = now_ms.saturating_sub(DISAGREEMENT_INTERVAL_MS);
    let mark = "UPDATE follower SET disagreed_ms = :now_ms \
        WHERE id = :follower AND disagreed_ms < :quiet_since_ms RETURNING endpoint";
    let values = named![follower, now_ms, quiet_since_ms];
    let Some(own) = query_value(tx, mark, values)? else { return Ok(()) };

    let mut endpoints = others;
    endpoints.insert(0, own);
    outbox::queue(tx, &events::disagreement(directory.chain, endpoints, height, finding, now_ms))
}

/// Returns the time of the last disagreement on each chain.
pub(crate) fn disagreements(tx: &Tx<'_>) -> Stored<Vec<(String, u64)>> {
    let select = "SELECT chain, max(disagreed_ms) FROM follower GROUP BY chain";
    let by_chain = query_all(tx, select, NO_VALUES)?;
    Ok(by_chain.into_iter().map(|(chain, time_ms)| (chain, unsigned(time_ms))).collect())
}
