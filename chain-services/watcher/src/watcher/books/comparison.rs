//! Compares the endpoints' readings of balances with the books.
//!
//! A *holding* is one asset at one address. A *reading* is one endpoint's balances of several
//! holdings, with the range of blocks from which it may have answered. The *ledger* is the branch
//! of blocks that is booked.
//!
//! Endpoints may answer from different blocks, so they vote on the difference from the books at
//! their own block, not on the balance.

use std::cmp::Reverse;

use quorate_chain_access::balances::Reading;
use quorate_policy::{amount::Amount, chain::Chain};
use quorate_proto::books::SignedAmount;

use super::quorum::with_quorum;
use crate::watcher::store::{
    Stored, Tx,
    holdings::{self, Holding},
    ledger::{self, HeightRange},
};

/// The result of comparing one balance with the books.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// The balance exceeds the booked one by `difference`, after each of these blocks.
    Agreed { difference: SignedAmount, heights: HeightRange },
    /// The token reports no balance.
    Unreadable,
    /// Too many endpoints have deleted the block's state, or answer from another block.
    Pruned,
    /// There is no result yet: no quorum agrees, or the balance changed while it was read.
    Undecided,
}

impl Comparison {
    pub(super) fn differs(self) -> bool {
        self.difference().is_some_and(|difference| !difference.is_zero())
    }

    pub(super) const fn difference(self) -> Option<SignedAmount> {
        match self {
            Self::Agreed { difference, .. } => Some(difference),
            Self::Unreadable | Self::Pruned | Self::Undecided => None,
        }
    }

    /// Returns the blocks for which it holds.
    pub(super) const fn heights(self) -> Option<HeightRange> {
        match self {
            Self::Agreed { heights, .. } => Some(heights),
            Self::Unreadable | Self::Pruned | Self::Undecided => None,
        }
    }
}

/// The blocks whose readings count in a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ComparisonTarget {
    /// The ledger's newest block is asked for, but an answer from another one counts too.
    Tip(u64),
    /// Only this block counts.
    Past(u64),
}

impl ComparisonTarget {
    /// Returns the block that is asked for.
    pub(super) const fn height(self) -> u64 {
        match self {
            Self::Tip(height) | Self::Past(height) => height,
        }
    }
}

/// A reading of blocks that the ledger has.
struct UsableReading<'a> {
    heights: HeightRange,
    amounts: &'a [Option<Amount>],
}

/// One endpoint's vote on one holding.
struct DifferenceVote {
    /// `None` if the token reports no balance.
    difference: Option<SignedAmount>,
    heights: HeightRange,
}

/// Compares each holding with the readings, which have one amount for each, in order.
pub(super) fn compare(
    tx: &Tx<'_>,
    chain: Chain,
    quorum: usize,
    holdings: &[Holding],
    readings: &[Reading],
    target: ComparisonTarget,
) -> Stored<Vec<Comparison>> {
    let readings = usable_readings(tx, chain, readings)?;

    let mut comparisons = Vec::with_capacity(holdings.len());
    for (position, &holding) in holdings.iter().enumerate() {
        // A reading counts only from the block at which the holding's last difference was booked.
        // An endpoint that lags could otherwise have that difference booked again.
        let oldest_counted = match target {
            ComparisonTarget::Tip(_) => holdings::corrected_through(tx, chain, holding)?,
            ComparisonTarget::Past(_) => 0,
        };

        let mut votes = Vec::new();
        for reading in &readings {
            if reading.heights.low >= oldest_counted
                && let Some(&balance) = reading.amounts.get(position)
                && let Some(vote) = vote_of(tx, chain, holding, reading.heights, balance)?
            {
                votes.push(vote);
            }
        }
        comparisons.push(count_votes(&votes, quorum));
    }
    Ok(comparisons)
}

/// Returns the readings that lie within the ledger and on its branch, newest first.
fn usable_readings<'a>(
    tx: &Tx<'_>,
    chain: Chain,
    readings: &'a [Reading],
) -> Stored<Vec<UsableReading<'a>>> {
    let Some(extent) = ledger::extent(tx, chain)? else { return Ok(Vec::new()) };
    let booked = extent.opened..=extent.tip;

    let mut usable = Vec::new();
    for reading in readings {
        let heights = HeightRange { low: *reading.heights.start(), high: *reading.heights.end() };
        if !booked.contains(&heights.low) || !booked.contains(&heights.high) {
            continue;
        }
        if reading.hash.is_some() && reading.hash != ledger::hash_at(tx, chain, heights.high)? {
            continue;
        }
        usable.push(UsableReading { heights, amounts: &reading.amounts });
    }

    usable.sort_by_key(|reading| Reverse(reading.heights.low));
    Ok(usable)
}

/// Returns the vote of a balance that was read after one of these blocks. It has none if the
/// holding has moved between them, because the booked balance then depends on the block.
fn vote_of(
    tx: &Tx<'_>,
    chain: Chain,
    holding: Holding,
    heights: HeightRange,
    balance: Option<Amount>,
) -> Stored<Option<DifferenceVote>> {
    if heights.low != heights.high && holdings::has_moved(tx, chain, holding, heights)? {
        return Ok(None);
    }

    let difference = match balance {
        Some(balance) => Some(holdings::difference(tx, chain, holding, heights.low, balance)?),
        None => None,
    };
    Ok(Some(DifferenceVote { difference, heights }))
}

/// Returns the comparison on which a quorum of the votes, which are newest first, agrees.
fn count_votes(votes: &[DifferenceVote], quorum: usize) -> Comparison {
    let Some(winner) =
        with_quorum(votes, quorum, |left, right| left.difference == right.difference)
    else {
        return Comparison::Undecided;
    };
    let Some(difference) = winner.difference else { return Comparison::Unreadable };

    // The newest quorum suffices, and older votes would only widen the range.
    let newest_quorum =
        votes.iter().filter(|vote| vote.difference == Some(difference)).take(quorum);
    let heights = newest_quorum.map(|vote| vote.heights).fold(winner.heights, HeightRange::union);
    Comparison::Agreed { difference, heights }
}
