//! The endpoints' *reports* of the blocks that are not final in the books, and the votes on them.
//!
//! A *posting* is a balance change in a report. Each endpoint that reports it is one vote. The vote
//! is decided once a quorum reports the posting, or too few endpoints remain to form one. So one
//! endpoint can neither add a row nor hide one.
//!
//! The journal has one *follower* for each endpoint, with the endpoint's own final height. The
//! *ledger* is the branch that is booked, and its *tip* is its newest block.

use std::collections::{BTreeSet, HashMap, HashSet};

use quorate_chain_access::{directory::Directory, movement::Block};
use quorate_chain_common::database::storage;
use quorate_policy::chain::Chain;
use serde::{Deserialize, Serialize};

use super::{
    Stored, Tx, execute,
    ledger::{self, LedgerBlock, MAX_TIME_MS},
    named,
    postings::Posting,
    query_all, query_one, query_value, unsigned,
};

/// The span of final blocks after which a vote that honest endpoints may have split is closed.
const MISSING_VOTE_MS: u64 = 600_000;
/// The most addresses of one block's unreadable transactions whose balances are compared at once.
const MAX_UNREAD_ADDRESSES: usize = 1_000;

/// The part of a reported block that endpoints can differ about.
#[derive(Serialize, Deserialize)]
struct BlockContent {
    postings: Vec<Posting>,
    /// The watched addresses that its transactions name.
    mentions: Vec<String>,
    /// The watched addresses that its unreadable transactions name.
    #[serde(default)]
    unread: Vec<String>,
    /// A value that stands for the addresses and tokens that were watched when it was read.
    scope: String,
}

/// Stores a block of one endpoint, unless the ledger is final at its height.
pub(super) fn report(
    tx: &Tx<'_>,
    directory: &Directory,
    follower: i64,
    block: &Block,
    postings: Vec<Posting>,
) -> Stored<()> {
    let extent = ledger::extent(tx, directory.chain)?;
    if extent.is_some_and(|extent| extent.final_height >= block.height) {
        return Ok(());
    }

    let unread: BTreeSet<_> =
        block.unreadable.iter().flat_map(|transaction| &transaction.addresses).collect();
    let content = BlockContent {
        postings,
        mentions: block.mentions.iter().map(|mention| mention.address.to_string()).collect(),
        unread: unread.into_iter().take(MAX_UNREAD_ADDRESSES).map(ToString::to_string).collect(),
        scope: directory.scope(),
    };

    let values = named![
        follower,
        height = block.height,
        hash = block.hash,
        parent = block.parent,
        parent_height = block.parent_height,
        time_ms = block.time_ms.min(MAX_TIME_MS),
        content = serde_json::to_string(&content).map_err(storage)?
    ];
    let insert = "INSERT OR REPLACE INTO reported_block \
        VALUES (:follower, :height, :hash, :parent, :parent_height, :time_ms, :content)";
    execute(tx, insert, values)
}

/// The numbers of endpoints that report a block, and that have it as a final one.
pub(super) struct ReportCounts {
    pub(super) reported: usize,
    pub(super) finalized: usize,
}

pub(super) fn count_reports(
    tx: &Tx<'_>,
    chain: Chain,
    block: &LedgerBlock,
) -> Stored<ReportCounts> {
    let select = "SELECT count(*), count(*) FILTER (WHERE follower.final >= height) \
        FROM follower JOIN reported_block ON reported_block.follower = follower.id \
        WHERE chain = :chain AND height = :height AND hash = :hash";
    let values = named![chain, height = block.height, hash = block.hash];
    let (reported, finalized): (u16, u16) = query_one(tx, select, values)?.unwrap_or_default();
    Ok(ReportCounts { reported: reported.into(), finalized: finalized.into() })
}

/// The place of a block in its chain.
pub(super) struct BlockHeader {
    pub(super) height: u64,
    pub(super) hash: String,
    pub(super) parent: String,
    pub(super) parent_height: u64,
}

/// Returns the block that is the first after `tip` at a quorum of endpoints. New books have no tip,
/// and take the lowest block that a quorum reports.
pub(super) fn next_agreed_header(
    tx: &Tx<'_>,
    directory: &Directory,
    tip: Option<u64>,
) -> Stored<Option<BlockHeader>> {
    let select = if tip.is_some() {
        // Heights can have gaps, so each endpoint votes with its lowest report after the tip.
        "SELECT height, hash, parent, parent_height \
        FROM follower JOIN reported_block ON reported_block.follower = follower.id \
        WHERE chain = :chain AND height = (SELECT min(own.height) FROM reported_block AS own \
            WHERE own.follower = follower.id AND own.height > :after) \
        GROUP BY height, hash, parent, parent_height HAVING count(*) >= :quorum \
        ORDER BY height LIMIT 1"
    } else {
        "SELECT height, hash, parent, parent_height \
        FROM follower JOIN reported_block ON reported_block.follower = follower.id \
        WHERE chain = :chain AND height > :after \
        GROUP BY height, hash, parent, parent_height HAVING count(*) >= :quorum \
        ORDER BY height LIMIT 1"
    };
    let values =
        named![chain = directory.chain, after = tip.unwrap_or(0), quorum = directory.quorum];
    let Some((height, hash, parent, parent_height)) = query_one(tx, select, values)? else {
        return Ok(None);
    };

    Ok(Some(BlockHeader {
        height: unsigned(height),
        hash,
        parent,
        parent_height: unsigned(parent_height),
    }))
}

/// One endpoint's report of a block.
struct StoredReport {
    time_ms: u64,
    /// A [`BlockContent`] as JSON.
    content: String,
    /// The time of the endpoint's newest final block, if that has a report.
    last_final_ms: Option<u64>,
}

impl StoredReport {
    /// Returns whether the endpoint's final blocks reach [`MISSING_VOTE_MS`] beyond this one.
    fn is_old(&self) -> bool {
        let deadline_ms = self.time_ms.saturating_add(MISSING_VOTE_MS);
        self.last_final_ms.is_some_and(|final_ms| final_ms >= deadline_ms)
    }
}

impl TryFrom<&rusqlite::Row<'_>> for StoredReport {
    type Error = rusqlite::Error;

    fn try_from(columns: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            time_ms: unsigned(columns.get(0)?),
            content: columns.get(1)?,
            last_final_ms: columns.get::<_, Option<i64>>(2)?.map(unsigned),
        })
    }
}

/// Returns the time that a quorum reports.
fn agreed_time(reports: &[StoredReport], quorum: usize) -> Option<u64> {
    let mut times: Vec<u64> = reports.iter().map(|report| report.time_ms).collect();
    times.sort_unstable();

    let agreed = times.chunk_by(PartialEq::eq).find(|equal| equal.len() >= quorum)?;
    agreed.first().copied()
}

/// The state of the vote on a posting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VoteOutcome {
    /// A quorum reports it.
    Carried,
    /// Too few endpoints remain to form a quorum.
    Lost,
    /// The books have stopped waiting for it, though it may be real.
    Expired,
    Open,
}

/// A posting with the number of endpoints that report it.
pub(super) struct PostingVotes<'a> {
    pub(super) posting: &'a Posting,
    pub(super) votes: usize,
}

/// All reports of one block.
pub(super) struct BlockVote {
    /// The block's time, unless no quorum can agree on one.
    pub(super) time_ms: Option<u64>,
    contents: Vec<BlockContent>,
    quorum: usize,
    /// The endpoints that may still report the block.
    undecided: usize,
    /// Whether the books no longer wait for those.
    is_overdue: bool,
}

impl BlockVote {
    /// Returns `None` while the vote on the block's time is open.
    pub(super) fn load(
        tx: &Tx<'_>,
        directory: &Directory,
        header: &BlockHeader,
    ) -> Stored<Option<Self>> {
        let block = named![chain = directory.chain, height = header.height, hash = header.hash];

        let select = "SELECT report.time_ms, report.content, \
                (SELECT time_ms FROM reported_block AS own \
                    WHERE own.follower = follower.id AND own.height <= follower.final \
                    ORDER BY own.height DESC LIMIT 1) AS last_final_ms \
            FROM follower JOIN reported_block AS report ON report.follower = follower.id \
            WHERE chain = :chain AND report.height = :height AND report.hash = :hash";
        let reports: Vec<StoredReport> = query_all(tx, select, block)?;

        // The endpoints that have not reported the block yet. One that is final at this height
        // never will, and is not counted.
        let select = "SELECT count(*) FROM follower WHERE chain = :chain AND final < :height \
            AND NOT EXISTS (SELECT 1 FROM reported_block AS own \
                WHERE own.follower = follower.id AND own.height = :height AND own.hash = :hash)";
        let undecided: u16 = query_value(tx, select, block)?.unwrap_or(0);

        let quorum = directory.quorum;
        let time_ms = agreed_time(&reports, quorum);
        if time_ms.is_none() && undecided > 0 {
            return Ok(None);
        }

        let mut contents: Vec<BlockContent> = Vec::with_capacity(reports.len());
        for report in &reports {
            contents.push(serde_json::from_str(&report.content).map_err(storage)?);
        }

        // Endpoints that watched different addresses or tokens at the time can differ honestly. The
        // books then wait only for a while for a missing one; reconciliation reads the block again.
        let scopes_differ = contents
            .first()
            .is_some_and(|first| contents.iter().any(|content| content.scope != first.scope));
        let is_overdue = scopes_differ && reports.iter().all(StoredReport::is_old);

        Ok(Some(Self { time_ms, contents, quorum, undecided: undecided.into(), is_overdue }))
    }

    /// Returns the reported postings, in the order of their first report. An endpoint has one vote
    /// for each.
    pub(super) fn tally(&self) -> Vec<PostingVotes<'_>> {
        let mut tally: Vec<PostingVotes<'_>> = Vec::new();
        let mut positions = HashMap::new();

        for content in &self.contents {
            let mut counted = HashSet::new();
            for posting in &content.postings {
                if !counted.insert(posting) {
                    continue;
                }

                // A new posting gets the position after the last one.
                let position = *positions.entry(posting).or_insert(tally.len());
                match tally.get_mut(position) {
                    Some(known) => known.votes = known.votes.saturating_add(1),
                    None => tally.push(PostingVotes { posting, votes: 1 }),
                }
            }
        }
        tally
    }

    /// Returns the outcome for a posting with this many votes.
    pub(super) const fn outcome(&self, votes: usize) -> VoteOutcome {
        let missing = self.quorum.saturating_sub(votes);
        if missing == 0 {
            VoteOutcome::Carried
        } else if self.is_overdue {
            VoteOutcome::Expired
        } else if missing > self.undecided {
            VoteOutcome::Lost
        } else {
            VoteOutcome::Open
        }
    }

    /// Returns the addresses that the block's transactions name, according to any endpoint.
    pub(super) fn mentions(&self) -> BTreeSet<&String> {
        self.contents.iter().flat_map(|content| &content.mentions).collect()
    }

    /// Returns the number of votes for each address that an unreadable transaction names.
    pub(super) fn unread_addresses(&self) -> HashMap<&String, usize> {
        let mut votes = HashMap::<&String, usize>::new();
        for address in self.contents.iter().flat_map(|content| &content.unread) {
            let count = votes.entry(address).or_default();
            *count = count.saturating_add(1);
        }
        votes
    }
}
