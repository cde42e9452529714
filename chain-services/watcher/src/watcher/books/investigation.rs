//! Gathers the evidence about a holding's change in one block, and decides whether it suffices.
//!
//! A *holding* is one asset at one address, and its *difference* is its balance on the chain minus
//! the sum of its rows. An *entry* is a row that is ready to be booked. A change of the difference
//! is explained by the first of these that suffices:
//!
//! 1. *Postings*: the balance changes that the block's transactions and receipts state.
//! 2. *Traces*: the transfers of the chain's coin that contracts made within those transactions.
//! 3. The address's own transactions, which may have unwrapped coins or misstated a fee.
//! 4. The balance alone, for a deposit of coins.
//!
//! In doubt, a change stays unexplained, because a deposit is never reversed.

use std::{collections::BTreeSet, sync::Arc};

use quorate_chain_access::directory::Directory;
use quorate_policy::{chain::Asset, document::units::format::network_unit};
use quorate_proto::books::{RowKind, SignedAmount};

use super::{
    comparison::ComparisonTarget,
    explanation::{HoldingInBlock, may_return_in},
    history::ChainHistory,
    quorum_reader::RereadBlock,
};
use crate::watcher::{
    StepError,
    store::{
        Stored, Tx,
        breaches::{self, BreachExposure},
        entries::{Entry, total},
        holdings::Holding,
        ledger::HeightRange,
    },
};

/// The most decimals by which a coin can exceed a token that is the same coin under another name.
const MAX_DECIMALS: u8 = 18;

/// A change of a holding's difference from the books, in one block.
#[derive(Clone, Copy, Debug)]
pub(super) struct BlockChange {
    pub(super) height: u64,
    /// The difference before the block.
    pub(super) before: SignedAmount,
    pub(super) amount: SignedAmount,
}

impl BlockChange {
    /// Returns the heights within which a replaced final block may have caused it.
    /// If an earlier loss is unexplained, its block is unknown, so all earlier heights count.
    const fn replacement_range(self) -> HeightRange {
        let low = if self.before.is_negative() { 0 } else { self.height.saturating_sub(1) };
        HeightRange { low, high: self.height }
    }
}

/// The way in which a search handles a query that the endpoints fail to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnFailure {
    /// The search fails, and is repeated later.
    Abort,
    /// The search has failed too often, and continues without the answer.
    Continue,
}

impl OnFailure {
    /// Returns the answer to a query, or `None` if the search continues without it.
    fn apply<T>(self, result: Result<T, StepError>) -> Result<Option<T>, StepError> {
        match result {
            Ok(answer) => Ok(Some(answer)),
            Err(StepError::Rpc(_)) if self == Self::Continue => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// The queries of one search, all about one holding.
pub(super) struct Investigation<'h, 'a> {
    pub(super) history: &'h mut ChainHistory<'a>,
    pub(super) holding: Holding,
    pub(super) on_failure: OnFailure,
    /// Whether it has found that the difference may stem from a replaced final block.
    pub(super) suspects_replaced_block: bool,
}

impl<'h, 'a> Investigation<'h, 'a> {
    pub(super) const fn new(
        history: &'h mut ChainHistory<'a>,
        holding: Holding,
        on_failure: OnFailure,
    ) -> Self {
        Self { history, holding, on_failure, suspects_replaced_block: false }
    }

    /// Returns the difference after a block, or `None` if the endpoints have deleted its balances.
    pub(super) async fn difference_at(
        &mut self,
        height: u64,
    ) -> Result<Option<SignedAmount>, StepError> {
        let difference = self.history.difference(self.holding, height).await;
        Ok(self.on_failure.apply(difference)?.flatten())
    }

    /// Returns entries for all or a part of a change, which is never zero.
    ///
    /// Postings are booked only if the balance confirms them. It does not if the *rest*, the change
    /// without them, is doubtful or an unexplained loss. The whole change then stays unexplained:
    /// that can be corrected, while a deposit cannot.
    pub(super) async fn explain(&mut self, change: BlockChange) -> Result<Vec<Entry>, StepError> {
        let Some(reread) = self.reread(change.height).await? else {
            // The change stays unexplained, but its row must be marked if a block was replaced.
            self.note_if_replaced(change.replacement_range(), change.amount).await?;
            return Ok(Vec::new());
        };

        let mut entries = self.in_block(&reread, |block| block.missed_postings()).await?;
        let rest = change.amount.saturating_sub(total(&entries));
        if rest.is_zero() {
            return Ok(entries);
        }
        if self.is_rest_doubtful(&reread, change, rest).await? {
            return Ok(Vec::new());
        }

        let rest_entries = self.explain_coins(&reread, rest).await?;
        let is_unexplained_loss = rest_entries.is_empty() && rest.is_negative();
        if is_unexplained_loss {
            return Ok(Vec::new());
        }
        entries.extend(rest_entries);
        Ok(entries)
    }

    /// Returns whether the rest of a change may be anything but coins that moved without a posting.
    async fn is_rest_doubtful(
        &mut self,
        reread: &RereadBlock,
        change: BlockChange,
        rest: SignedAmount,
    ) -> Result<bool, StepError> {
        // This comes first, because it also sets `suspects_replaced_block`.
        let may_be_replaced = self.note_if_replaced(change.replacement_range(), rest).await?;

        // Only coins move without a posting, and an unreadable transaction may hide one.
        if self.holding.asset != Asset::Native || !reread.is_complete {
            return Ok(true);
        }

        // The books may have these coins already: from a replaced block, as an earlier loss that is
        // coming back, or as a token that is the coin under another name.
        Ok(may_be_replaced
            || may_return_in(change.before, rest)
            || self.has_mirrored_gain(reread, change.height).await?)
    }

    /// Returns entries that add up to a change of coins which no posting shows, or none.
    async fn explain_coins(
        &mut self,
        reread: &Arc<RereadBlock>,
        change: SignedAmount,
    ) -> Result<Vec<Entry>, StepError> {
        let mut entries = self.traced(reread).await?;
        let traced = total(&entries);
        let untraced = change.saturating_sub(traced);
        if untraced.is_zero() {
            return Ok(entries);
        }

        let own_change = self.in_block(reread, move |block| block.own_change(untraced)).await?;
        if let Some(entry) = own_change {
            entries.push(entry);
            return Ok(entries);
        }

        // The balance alone proves a deposit only if the traces show nothing but deposits.
        if change.is_negative() || entries.iter().any(|entry| entry.row.kind != RowKind::Deposit) {
            return Ok(Vec::new());
        }
        // One deposit for the whole change then takes the place of the traced one.
        let deposit =
            self.in_block(reread, move |block| block.untraced_deposit(change, traced)).await?;
        let Some(mut deposit) = deposit else { return Ok(Vec::new()) };

        // It keeps the warnings about the senders of the traced part.
        for traced_part in entries {
            deposit.row.marks.extend(traced_part.row.marks);
        }
        Ok(vec![deposit])
    }

    /// Returns the traced entries of a *mention*: a block with a transaction that names the address
    /// without a visible payment. `read_at` is a block whose balances the endpoints have.
    ///
    /// There are none if the coins may be the wallet's own, or may be booked as a token already.
    pub(super) async fn trace_mention(
        &mut self,
        height: u64,
        read_at: u64,
    ) -> Result<Vec<Entry>, StepError> {
        let Some(reread) = self.reread(height).await? else { return Ok(Vec::new()) };
        if !reread.is_complete || self.has_mirrored_gain(&reread, read_at).await? {
            return Ok(Vec::new());
        }
        self.traced(&reread).await
    }

    /// Returns whether a change within a range may stem from a final block that the chain has
    /// replaced, and notes that in `suspects_replaced_block`.
    ///
    /// Endpoints still answer with such a block's old balances, so the replacement shows as a
    /// change in the next one. Its deposits can also return under other ids, and be credited twice.
    pub(super) async fn note_if_replaced(
        &mut self,
        heights: HeightRange,
        change: SignedAmount,
    ) -> Result<bool, StepError> {
        let holding = self.holding;
        if holding.asset != Asset::Native {
            return Ok(false);
        }

        let chain = self.history.reader.chain;
        let query = move |tx: &Tx<'_>| breaches::exposure(tx, chain, holding, heights, change);
        let exposure = self.history.database.transact(query).await?;

        let is_affected = match exposure {
            BreachExposure::Unaffected => false,
            BreachExposure::Affected => true,
            // It depends on whether the chain still has the block of an earlier deposit.
            BreachExposure::IfReplaced(booked) => {
                let current_hash = self.history.hash(booked.height).await;
                // Without an answer, assume the worst but do not note it. A later search with other
                // endpoints can then still credit the deposit.
                let Some(current_hash) = self.on_failure.apply(current_hash)? else {
                    return Ok(true);
                };
                *current_hash != booked.hash
            }
        };
        self.suspects_replaced_block |= is_affected;
        Ok(is_affected)
    }

    /// Returns whether new readings before and after a block show this change of the difference
    /// again. An endpoint may answer every query with its newest balance, and a balance that moved
    /// between two queries then looks like such a change, but only once.
    pub(super) async fn recurs(
        &self,
        height: u64,
        change: SignedAmount,
    ) -> Result<bool, StepError> {
        let before = self.uncached_difference_at(height.saturating_sub(1)).await?;
        let after = self.uncached_difference_at(height).await?;
        match (before, after) {
            (Some(before), Some(after)) => Ok(after.saturating_sub(before) == change),
            _ => Ok(false),
        }
    }

    async fn uncached_difference_at(&self, height: u64) -> Result<Option<SignedAmount>, StepError> {
        let holdings = [self.holding];
        let target = ComparisonTarget::Past(height);
        let result = self.history.reader.compare(self.history.database, &holdings, target).await;

        let comparisons = self.on_failure.apply(result)?.unwrap_or_default();
        Ok(comparisons.first().and_then(|comparison| comparison.difference()))
    }

    /// Returns whether a block shows a gain of a token that is the coin under another name. The
    /// books then have the gain already. The balances are compared after the block `read_at`.
    async fn has_mirrored_gain(
        &self,
        reread: &RereadBlock,
        read_at: u64,
    ) -> Result<bool, StepError> {
        let mut gained_tokens = BTreeSet::new();
        for posting in &reread.postings {
            if posting.amount.is_positive()
                && let Some(holding) = posting.holding()
                && holding.address == self.holding.address
                && holding.asset != Asset::Native
            {
                gained_tokens.insert(holding);
            }
        }

        for token in gained_tokens {
            let scales = mirror_scales(self.history.directory, token.asset);
            let is_mirror = self.history.reader.mirrors_coins(token, &scales, read_at).await;
            let is_mirror = self.on_failure.apply(is_mirror.map_err(StepError::Rpc))?;
            // Without an answer, it may be one.
            if is_mirror.unwrap_or(true) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads a booked block again. Returns `None` if the search continues without it.
    async fn reread(&mut self, height: u64) -> Result<Option<Arc<RereadBlock>>, StepError> {
        let reread = self.history.block(height).await;
        self.on_failure.apply(reread)
    }

    /// Returns the entries for the coins that contracts and validators moved in a block.
    async fn traced(&mut self, reread: &Arc<RereadBlock>) -> Result<Vec<Entry>, StepError> {
        let traces = self.history.inner_transfers(&reread.block).await;
        let traces = self.on_failure.apply(traces)?.unwrap_or_default();

        let transfers = [traces, reread.payouts.as_slice()].concat();
        Ok(self.in_block(reread, move |block| block.traced(&transfers)).await?)
    }

    /// Examines the holding in a block, in one transaction of the journal.
    async fn in_block<T: Send + 'static>(
        &self,
        reread: &Arc<RereadBlock>,
        examine: impl FnOnce(HoldingInBlock<'_>) -> Stored<T> + Send + 'static,
    ) -> Stored<T> {
        let holding = self.holding;
        let directory = Arc::clone(self.history.directory);
        let reread = Arc::clone(reread);
        let work = move |tx: &Tx<'_>| {
            examine(HoldingInBlock { tx, directory: &directory, holding, reread: &reread })
        };
        self.history.database.transact(work).await
    }
}

/// Returns the base units of the coin for which one base unit of a token may stand. Unless the
/// decimals of both are known, that is any power of ten.
fn mirror_scales(directory: &Directory, token: Asset) -> Vec<u64> {
    let decimals_of = |asset| {
        network_unit(&directory.policy, directory.chain, asset).map(|(_, decimals)| decimals)
    };
    let known_decimals = decimals_of(Asset::Native).zip(decimals_of(token));

    let mut scales = Vec::new();
    for power in 0..=MAX_DECIMALS {
        let is_possible = match known_decimals {
            Some((of_coin, of_token)) => of_coin.checked_sub(of_token) == Some(power),
            None => true,
        };
        if is_possible && let Some(scale) = 10_u64.checked_pow(power.into()) {
            scales.push(scale);
        }
    }
    scales
}
