//! Reconciles a batch of holdings: compares them with the chain, has each difference searched, and
//! books the results in one transaction.
//!
//! A *holding* is one asset at one address. Its *difference* is its balance on the chain minus the
//! sum of its rows. The *ledger* is the branch of blocks that is booked, and its *tip* the newest.
//! A *check* is a stored reminder to compare a holding with the chain.
//!
//! An endpoint may only know that it has read a balance after one of the blocks in a range. A
//! difference then certainly exists by the range's highest block, so it is dated to that one. The
//! books are certainly right only up to the lowest, so later checks of the holding stay.

use std::{collections::HashMap, sync::Arc, time::Duration};

use quorate_chain_access::{
    directory::Directory,
    rpc::RpcError,
    time::{now_ms, to_ms},
};
use quorate_policy::chain::Family;

use super::{
    comparison::{Comparison, ComparisonTarget},
    history::ChainHistory,
    investigation::OnFailure,
    quorum_reader::QuorumReader,
    remainder::Difference,
    search::{self, DifferenceRows},
};
use crate::watcher::{
    StepError, Watcher,
    store::{
        Stored, Tx,
        addresses::{self, DepositAge},
        agreement, checks, coverage,
        entries::{self, Entry},
        holdings::Holding,
        ledger::{self, HeightRange, LedgerBlock},
    },
};

/// The failed searches for one holding after which its difference is booked as unexplained.
const MAX_FAILURES: u8 = 4;
/// The poll intervals after which a holding without a result is read again.
const RECHECK_POLLS: u32 = 4;

/// Books the entries that a search has found, and completes those whose blocks are final. Their
/// addresses count as used, so that the watcher derives more addresses beyond them.
pub(super) fn book_found(tx: &Tx<'_>, directory: &Directory, found: &[Entry]) -> Stored<()> {
    for entry in found {
        entries::book(tx, directory.chain, entry)?;
        addresses::mark_used(tx, directory.chain, &entry.row.address, DepositAge::New)?;
    }
    agreement::advance(tx, directory, now_ms())
}

/// The reconciliation of one chain's batches.
pub(super) struct BatchReconciler {
    pub(super) reader: QuorumReader,
    /// The pause before a holding without a result is read again.
    recheck_pause: Duration,
    /// The failed searches in a row, by holding.
    failures: HashMap<Holding, u8>,
}

impl BatchReconciler {
    pub(super) fn new(reader: QuorumReader, poll_interval: Duration) -> Self {
        let recheck_pause = poll_interval.saturating_mul(RECHECK_POLLS);
        Self { reader, recheck_pause, failures: HashMap::new() }
    }

    /// Compares the holdings with the chain, and books rows for their differences. Returns the
    /// heights that were read, or `None` if a reorg has made the result void.
    pub(super) async fn reconcile(
        &mut self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
        holdings: Vec<Holding>,
    ) -> Result<Option<HeightRange>, StepError> {
        let Some(mut tip) = self.tip(watcher).await? else { return Ok(None) };
        let comparisons = self.compare(watcher, &holdings, tip.height).await?;

        // An endpoint may have answered from a later block, which the ledger has reached since.
        let ranges = comparisons.iter().filter_map(|comparison| comparison.heights());
        let heights = ranges.reduce(HeightRange::union);
        let heights = heights.unwrap_or_else(|| HeightRange::at(tip.height));
        if heights.high > tip.height {
            tip = self.tip(watcher).await?.unwrap_or(tip);
        }

        let findings = self.examine(watcher, directory, holdings, comparisons, tip.height).await?;

        let directory = Arc::clone(directory);
        let recheck_ms = now_ms().saturating_add(to_ms(self.recheck_pause));
        let commit = move |tx: &Tx<'_>| {
            // The findings hold only while the ledger has every block that was read.
            if heights.high > tip.height
                || ledger::hash_at(tx, directory.chain, tip.height)? != Some(tip.hash)
            {
                return Ok(None);
            }
            findings.save(tx, &directory, heights.low, recheck_ms)?;
            Ok(Some(heights))
        };
        Ok(watcher.write(commit).await?)
    }

    async fn tip(&self, watcher: &Watcher) -> Stored<Option<LedgerBlock>> {
        let chain = self.reader.chain;
        let read_tip = move |tx: &Tx<'_>| match ledger::extent(tx, chain)? {
            Some(extent) => ledger::block_from(tx, chain, extent.tip),
            None => Ok(None),
        };
        watcher.database.transact(read_tip).await
    }

    /// Compares holdings at `tip`. Some chains' endpoints cannot tie a balance to one block, and a
    /// load balancer may answer from a node that lags. There a difference must show twice.
    async fn compare(
        &self,
        watcher: &Watcher,
        holdings: &[Holding],
        tip: u64,
    ) -> Result<Vec<Comparison>, StepError> {
        let target = ComparisonTarget::Tip(tip);
        let first = self.reader.compare(&watcher.database, holdings, target).await?;

        let is_tied_to_block =
            self.reader.has_history() || self.reader.chain.family() == Family::Bitcoin;
        if is_tied_to_block || !first.iter().any(|comparison| comparison.differs()) {
            return Ok(first);
        }

        let mut second = self.reader.compare(&watcher.database, holdings, target).await?;
        for (later, earlier) in second.iter_mut().zip(first) {
            if later.difference() != earlier.difference() {
                *later = Comparison::Undecided;
            }
        }
        Ok(second)
    }

    /// Searches for the cause of each difference, and sorts the holdings into finished and
    /// postponed ones. `comparisons` has one element for each holding.
    async fn examine(
        &mut self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
        holdings: Vec<Holding>,
        comparisons: Vec<Comparison>,
        tip: u64,
    ) -> Result<BatchFindings, StepError> {
        let differing = differing_holdings(&holdings, &comparisons);
        let mut history = ChainHistory::new(&self.reader, &watcher.database, directory, differing);
        let mut findings = BatchFindings::default();

        for (holding, comparison) in holdings.into_iter().zip(comparisons) {
            let (amount, heights) = match comparison {
                Comparison::Agreed { difference, heights } => (difference, heights),
                // A token that reports no balance would otherwise be read again for ever.
                Comparison::Unreadable => {
                    findings.finish(holding, tip);
                    continue;
                }
                Comparison::Pruned | Comparison::Undecided => {
                    findings.postponed.push(holding);
                    continue;
                }
            };

            let failures = self.failures.remove(&holding).unwrap_or(0);
            if amount.is_zero() {
                findings.finish(holding, heights.low);
                continue;
            }

            let difference = Difference { height: heights.high, amount };
            let on_failure =
                if failures < MAX_FAILURES { OnFailure::Abort } else { OnFailure::Continue };
            let is_rebasing = watcher.settings.books.rebasing.contains(&holding.asset);
            match search::rows_for(&mut history, holding, difference, on_failure, is_rebasing).await
            {
                Ok(rows) => findings.add_rows(holding, heights, rows),
                Err(StepError::Rpc(error)) => {
                    // An outage fails the searches of many holdings, and one message suffices.
                    if self.failures.is_empty() {
                        warn_of_failed_search(holding, &error);
                    }
                    self.failures.insert(holding, failures.saturating_add(1));
                    findings.postponed.push(holding);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(findings)
    }
}

fn differing_holdings(holdings: &[Holding], comparisons: &[Comparison]) -> Vec<Holding> {
    let mut differing = Vec::new();
    for (holding, comparison) in holdings.iter().zip(comparisons) {
        if comparison.differs() {
            differing.push(*holding);
        }
    }
    differing
}

fn warn_of_failed_search(holding: Holding, error: &RpcError) {
    tracing::warn!(
        address = %holding.address,
        %error,
        "failed to search for a difference from the books; retrying"
    );
}

/// A holding whose books are right up to a height.
struct FinishedHolding {
    holding: Holding,
    height: u64,
}

/// The results of one batch. A holding can be both finished up to a height and postponed.
#[derive(Default)]
struct BatchFindings {
    entries: Vec<Entry>,
    /// The holdings whose books are right once the entries are booked.
    finished: Vec<FinishedHolding>,
    /// The holdings to read again.
    postponed: Vec<Holding>,
}

impl BatchFindings {
    fn finish(&mut self, holding: Holding, height: u64) {
        self.finished.push(FinishedHolding { holding, height });
    }

    /// Adds the rows for a difference that was read after one of the blocks in `read_at`.
    fn add_rows(&mut self, holding: Holding, read_at: HeightRange, rows: DifferenceRows) {
        self.entries.extend(rows.entries);

        // The balance may be as old as the lowest block, so it proves nothing about later ones.
        // Nor are the books right beyond the last block that the rows account for.
        self.finish(holding, read_at.low.min(rows.last_block));

        // The search has started at the highest block. It leaves that one out if only a balance
        // shows its change, which another reading must then confirm.
        let has_left_out_newest_block = rows.last_block < read_at.high;
        if has_left_out_newest_block {
            self.postponed.push(holding);
        }
    }

    /// Books the entries, and has the postponed holdings checked at `height` or later, from
    /// `recheck_ms` on.
    fn save(self, tx: &Tx<'_>, directory: &Directory, height: u64, recheck_ms: u64) -> Stored<()> {
        let chain = directory.chain;

        // Only a holding's first comparison can find an opening balance, so a postponed one must
        // not count as compared. If it is also finished, `checks::finish` overrides this below.
        for &holding in &self.postponed {
            coverage::keep_unread(tx, chain, holding)?;
        }

        book_found(tx, directory, &self.entries)?;

        // Finishing removes checks, so it comes before postponing.
        for finished in self.finished {
            checks::finish(tx, chain, finished.holding, finished.height)?;
        }
        for holding in self.postponed {
            checks::postpone(tx, chain, holding, height, recheck_ms)?;
        }
        Ok(())
    }
}
