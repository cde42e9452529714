//! Moves the ledger: the branch on which a quorum of endpoints agrees, and whose blocks are booked.
//!
//! A *posting* is a balance change that an endpoint reports, and each such report is a vote. A
//! block is booked once the vote on each of its postings is decided. It is final once a quorum has
//! it as final and its outflows are decided. Until then, a reorg removes it with its rows.
//!
//! A block can also change a *holding*, one asset at one address, without a posting. So booking it
//! schedules *checks*, which compare holdings with the chain. A check is a *mention* if the block
//! may contain such a hidden change.

use quorate_chain_access::directory::Directory;
use quorate_policy::chain::{Address, Asset, Chain};

use super::{
    Stored, Tx, breaches, checks,
    entries::{self, EntryState},
    execute, finality,
    holdings::Holding,
    ledger::{self, LedgerBlock, LedgerExtent, UNKNOWN_HASH},
    named, passes,
    postings::{Posting, PostingSource},
    query_value, unsigned,
    votes::{self, BlockHeader, BlockVote, PostingVotes, VoteOutcome},
};

/// The most blocks that one call books, and that it makes final. It bounds a transaction's time.
const MAX_STEPS: usize = 256;
/// The final blocks whose hashes and times are kept for rows that are found later.
const RETAINED_BLOCKS: u64 = 100_000;

/// Follows a reorg, books the blocks that are decided, and finishes the rows that are final.
pub(crate) fn advance(tx: &Tx<'_>, directory: &Directory, now_ms: u64) -> Stored<()> {
    while let Some(tip) = orphaned_tip(tx, directory)? {
        remove_tip(tx, directory.chain, tip)?;
    }

    for _ in 0..MAX_STEPS {
        if !book_next(tx, directory, now_ms)? {
            break;
        }
    }

    for _ in 0..MAX_STEPS {
        let Some(height) = next_final_height(tx, directory)? else { break };
        make_final(tx, directory.chain, height)?;
    }

    finality::finish_rows(tx, directory, now_ms)
}

/// Returns the height of the tip if it is not final and has lost its quorum.
fn orphaned_tip(tx: &Tx<'_>, directory: &Directory) -> Stored<Option<u64>> {
    let chain = directory.chain;
    let Some(extent) = ledger::extent(tx, chain)? else { return Ok(None) };
    if extent.tip <= extent.final_height {
        return Ok(None);
    }

    if let Some(tip) = ledger::block_from(tx, chain, extent.tip)?
        && votes::count_reports(tx, chain, &tip)?.reported >= directory.quorum
    {
        return Ok(None);
    }
    Ok(Some(extent.tip))
}

/// Removes the tip, with the rows and the reconciliation progress that depend on it.
fn remove_tip(tx: &Tx<'_>, chain: Chain, tip: u64) -> Stored<()> {
    let delete = "DELETE FROM ledger_block WHERE chain = :chain AND height >= :tip";
    execute(tx, delete, named![chain, tip])?;

    let select = "SELECT coalesce(max(height), 0) FROM ledger_block WHERE chain = :chain";
    let newest_stored: i64 = query_value(tx, select, named![chain])?.unwrap_or(0);

    // The last final block is not stored if it was skipped, and the tip never falls below it.
    let rewind = "UPDATE ledger SET tip = max(final, :newest_stored) WHERE chain = :chain \
        RETURNING tip";
    let new_tip = query_value(tx, rewind, named![chain, newest_stored])?.map_or(0, unsigned);

    entries::discard(tx, chain, EntryState::Provisional, new_tip)?;
    passes::rewind(tx, chain, new_tip)
}

/// Books the next block if all votes on it are decided. Returns whether it did.
fn book_next(tx: &Tx<'_>, directory: &Directory, now_ms: u64) -> Stored<bool> {
    let chain = directory.chain;
    let extent = ledger::extent(tx, chain)?;
    let tip = extent.map(|extent| extent.tip);
    let Some(header) = votes::next_agreed_header(tx, directory, tip)? else { return Ok(false) };
    if let Some(extent) = extent
        && !may_follow_tip(tx, chain, extent, &header)?
    {
        return Ok(false);
    }

    let Some(vote) = BlockVote::load(tx, directory, &header)? else { return Ok(false) };
    let tally = vote.tally();
    if tally.iter().any(|posting| vote.outcome(posting.votes) == VoteOutcome::Open) {
        return Ok(false);
    }

    let block = append_block(tx, chain, extent, header, vote.time_ms, now_ms)?;
    for PostingVotes { posting, votes } in tally {
        book_posting(tx, directory, &block, posting, vote.outcome(votes))?;
    }
    entries::release_mature(tx, chain, &block)?;

    check_mentions(tx, chain, &vote, block.height)?;
    check_unread_addresses(tx, directory, &vote, block.height, now_ms)?;
    Ok(true)
}

/// Returns whether a block continues the ledger.
fn may_follow_tip(
    tx: &Tx<'_>,
    chain: Chain,
    extent: LedgerExtent,
    header: &BlockHeader,
) -> Stored<bool> {
    // A final tip is never removed, so a block without a gap follows it even on another branch. The
    // rows of the replaced blocks stay, and reconciliation reports the differences.
    if extent.tip == extent.final_height {
        return Ok(header.parent_height <= extent.tip);
    }

    let tip_hash = ledger::hash_at(tx, chain, extent.tip)?;
    Ok(tip_hash.as_ref() == Some(&header.parent))
}

/// Makes a block the tip. The first block opens the books. A later one that is no child of the old
/// tip shows a *breach*: the chain has replaced a final block.
fn append_block(
    tx: &Tx<'_>,
    chain: Chain,
    extent: Option<LedgerExtent>,
    header: BlockHeader,
    agreed_time_ms: Option<u64>,
    now_ms: u64,
) -> Stored<LedgerBlock> {
    let old_tip = match extent {
        Some(extent) => ledger::block_from(tx, chain, extent.tip)?,
        None => None,
    };

    // One endpoint must not date a block, so without a quorum it takes the time of the old tip.
    let fallback_ms = old_tip.as_ref().map_or(now_ms, |tip| tip.time_ms);
    let time_ms = agreed_time_ms.unwrap_or(fallback_ms);

    // `opened` is the last block before the books. If a reorg has removed all later ones, this
    // block opens the books again.
    let is_first = extent.is_none_or(|extent| extent.tip == extent.opened);
    // A skipped tip has no hash to contradict.
    let is_child = old_tip.is_none_or(|tip| tip.hash == header.parent || tip.hash == UNKNOWN_HASH);
    if is_first {
        let parent = LedgerBlock { height: header.parent_height, hash: header.parent, time_ms };
        ledger::start(tx, chain, parent.height, time_ms, &parent)?;
    } else if !is_child {
        breaches::record(tx, chain, header.height)?;
    }

    let block = LedgerBlock { height: header.height, hash: header.hash, time_ms };
    ledger::push_block(tx, chain, &block)?;
    Ok(block)
}

/// Books a posting if a quorum reports it. Its holding gets a check in any case.
fn book_posting(
    tx: &Tx<'_>,
    directory: &Directory,
    block: &LedgerBlock,
    posting: &Posting,
    outcome: VoteOutcome,
) -> Stored<()> {
    let chain = directory.chain;
    if outcome == VoteOutcome::Carried
        && let Some(entry) = posting.entry(tx, directory, block, PostingSource::Vote)?
    {
        entries::book(tx, chain, &entry)?;
    }

    let Some(holding) = posting.holding() else { return Ok(()) };
    if outcome == VoteOutcome::Expired {
        // The posting may be real. Without a mention, reconciliation could take its amount for a
        // balance from before the books.
        checks::add_mention(tx, chain, holding, block.height)
    } else {
        checks::add(tx, chain, holding, block.height)
    }
}

/// Schedules a check of the coin at each address that a block's transactions name. A check books
/// nothing by itself, so one endpoint's report suffices.
fn check_mentions(tx: &Tx<'_>, chain: Chain, vote: &BlockVote, height: u64) -> Stored<()> {
    for address in vote.mentions() {
        let Ok(address) = Address::parse(address) else { continue };
        checks::add_mention(tx, chain, Holding { address, asset: Asset::Native }, height)?;
    }
    Ok(())
}

/// Schedules a check of every asset at the addresses in a block's unreadable transactions. Without
/// a quorum the checks are deferred and merged, so that one endpoint cannot use up the budget of
/// RPC calls.
fn check_unread_addresses(
    tx: &Tx<'_>,
    directory: &Directory,
    vote: &BlockVote,
    height: u64,
    now_ms: u64,
) -> Stored<()> {
    for (address, votes) in vote.unread_addresses() {
        let Ok(address) = Address::parse(address) else { continue };

        for asset in directory.tokens.iter().copied().chain([Asset::Native]) {
            let holding = Holding { address, asset };
            if votes >= directory.quorum {
                checks::add_mention(tx, directory.chain, holding, height)?;
            } else {
                checks::add_deferred_mention(tx, directory.chain, holding, height, now_ms)?;
            }
        }
    }
    Ok(())
}

/// Returns the height of the block after the last final one, if a quorum has it as final and its
/// outflows are decided.
fn next_final_height(tx: &Tx<'_>, directory: &Directory) -> Stored<Option<u64>> {
    let chain = directory.chain;
    let Some(extent) = ledger::extent(tx, chain)? else { return Ok(None) };
    let next = ledger::block_from(tx, chain, extent.final_height.saturating_add(1))?;
    let Some(block) = next else { return Ok(None) };

    if votes::count_reports(tx, chain, &block)?.finalized < directory.quorum
        || finality::has_undecided_outflow(tx, chain, block.height)?
    {
        return Ok(None);
    }
    Ok(Some(block.height))
}

/// Makes a block final, and forgets its reports and the hashes that have become too old.
fn make_final(tx: &Tx<'_>, chain: Chain, height: u64) -> Stored<()> {
    let block = named![chain, height];
    execute(tx, "UPDATE ledger SET final = :height WHERE chain = :chain", block)?;

    let forget = "DELETE FROM reported_block \
        WHERE follower IN (SELECT id FROM follower WHERE chain = :chain) AND height <= :height";
    execute(tx, forget, block)?;

    // The hashes before a breach stay, so that reconciliation can tell a booked block from the one
    // that has replaced it.
    let select = "SELECT coalesce(max(height), 0) FROM finality_breach WHERE chain = :chain";
    let last_breach: i64 = query_value(tx, select, named![chain])?.unwrap_or(0);

    let oldest = height.saturating_sub(RETAINED_BLOCKS);
    let expire = "DELETE FROM ledger_block \
        WHERE chain = :chain AND height >= :last_breach AND height < :oldest";
    execute(tx, expire, named![chain, last_breach, oldest])
}
