//! Chooses which of a chain's balances to compare with the books next.
//!
//! A *holding* is one asset at one address. It is *due* once a block has touched or named its
//! address, and is then compared first. The *rotation* compares all holdings in turn. A difference
//! without a known cause becomes an `unexplained` row, for whose cause the watcher searches again
//! later. The *ledger* is the branch of blocks that is booked, and its *tip* the newest.

use std::{sync::Arc, time::Duration};

use quorate_chain_access::{configured::Chains, directory::Directory, time::now_ms};
use quorate_chain_common::cluster::RETRY_PAUSE;
use quorate_io::backoff::Backoff;
use tokio::time::Instant;

use super::{
    batch::{self, BatchReconciler},
    history::ChainHistory,
    quorum_reader::QuorumReader,
    rotation::Rotation,
    search,
};
use crate::watcher::{
    StepError, Task, Wait, Watcher,
    store::{
        Stored, Tx,
        checks::{self, DueHoldings},
        followers,
        holdings::Holding,
        ledger::{self, LedgerExtent},
        retries,
    },
};

/// The most blocks by which the ledger may trail the endpoints. They delete older state.
const MAX_LAG: u64 = 64;
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// The task of one chain.
pub(crate) struct Reconciler {
    batches: BatchReconciler,
    rotation: Rotation,
    poll_interval: Duration,
    /// The time of the last batch of due holdings. `None` lets the next one follow at once.
    checked_at: Option<Instant>,
}

/// Creates a reconciler for each chain.
pub(crate) fn for_chains(chains: &Chains) -> Vec<Reconciler> {
    let mut reconcilers = Vec::new();
    for (settings, endpoints) in chains.iter() {
        let reader = QuorumReader::new(settings, endpoints);
        reconcilers.push(Reconciler {
            batches: BatchReconciler::new(reader, settings.poll_interval),
            rotation: Rotation::default(),
            poll_interval: settings.poll_interval,
            checked_at: None,
        });
    }
    reconcilers
}

impl Task for Reconciler {
    fn name(&self) -> String {
        format!("reconciliation of {}", self.batches.reader.chain)
    }

    /// Reconciles a batch of due holdings and one of the rotation, and retries an unexplained row.
    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let chain = self.batches.reader.chain;
        let settings = &watcher.settings.books;
        // Without a budget, reconciliation is off, and the due holdings would pile up.
        if settings.calls_per_day == 0 {
            watcher.metrics.note_rotation_off(chain);
            watcher.database.transact(move |tx| checks::clear(tx, chain)).await?;
            return Ok(Wait::For(MAX_PAUSE));
        }

        let Some(directory) = watcher.directories.get(chain) else { return Ok(Wait::ForChange) };
        let own_directory = Arc::clone(&directory);
        let extent =
            watcher.database.transact(move |tx| current_extent(tx, &own_directory)).await?;
        let Some(extent) = extent else { return Ok(Wait::ForChange) };

        let has_more_due = self.check_due(watcher, &directory, extent).await?;

        let next_rotation = if settings.rotation.unwrap_or(true) {
            self.rotation.step(&mut self.batches, watcher, &directory, extent).await?
        } else {
            watcher.metrics.note_rotation_off(chain);
            None
        };

        if has_more_due {
            return Ok(Wait::None);
        }
        // A new search needs the balances after past blocks.
        if self.batches.reader.has_history() {
            self.retry_unexplained(watcher, &directory).await?;
        }

        // Holdings can become due with every block, so only a shorter pause is waited out.
        match next_rotation {
            Some(pause) if pause < self.poll_interval => Ok(Wait::For(pause)),
            _ => Ok(Wait::ForChange),
        }
    }

    fn retry_pause(&self, previous: Duration, _: &StepError) -> Duration {
        Backoff::new(RETRY_PAUSE, MAX_PAUSE).after(previous)
    }
}

impl Reconciler {
    /// Reconciles one batch of the holdings that are due. Returns whether more may be waiting.
    async fn check_due(
        &mut self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
        extent: LedgerExtent,
    ) -> Result<bool, StepError> {
        // Unless batches are full, one in each poll interval suffices, and saves calls.
        if self.checked_at.is_some_and(|checked_at| checked_at.elapsed() < self.poll_interval) {
            return Ok(false);
        }

        let reader = &self.batches.reader;
        // Endpoints that cannot be asked about a given block report only final balances.
        let height = if reader.has_history() { extent.tip } else { extent.final_height };
        let limit = reader.batch_size();
        let own_directory = Arc::clone(directory);
        let query = move |tx: &Tx<'_>| due_and_watched(tx, &own_directory, height, limit);
        let DueHoldings { holdings, is_full } = watcher.database.transact(query).await?;

        if !holdings.is_empty() {
            self.checked_at = if is_full { None } else { Some(Instant::now()) };
            self.batches.reconcile(watcher, directory, holdings).await?;
        }
        Ok(is_full)
    }

    /// Searches again for the cause of one unexplained row, if one is due.
    async fn retry_unexplained(
        &self,
        watcher: &Watcher,
        directory: &Arc<Directory>,
    ) -> Result<(), StepError> {
        let chain = directory.chain;
        let database = &watcher.database;
        let due = database.transact(move |tx| retries::take_due(tx, chain, now_ms())).await?;
        let Some(unexplained) = due else { return Ok(()) };

        let holding = Holding::parse(&unexplained.row.address, &unexplained.row.asset)?;
        if !directory.has(holding.address) {
            return Ok(());
        }

        let reader = &self.batches.reader;
        let mut history = ChainHistory::new(reader, database, directory, vec![holding]);
        let entries = search::replacement_for(&mut history, holding, unexplained).await?;

        let directory = Arc::clone(directory);
        Ok(watcher.write(move |tx| batch::book_found(tx, &directory, &entries)).await?)
    }
}

/// Returns the ledger's range of blocks, unless it is empty or still catching up with the chain.
fn current_extent(tx: &Tx<'_>, directory: &Directory) -> Stored<Option<LedgerExtent>> {
    let Some(extent) = ledger::extent(tx, directory.chain)? else { return Ok(None) };

    // The heads are sorted from the highest, so a quorum of endpoints has reached this one.
    let heads = followers::heads(tx, directory.chain)?;
    let agreed_head = heads.get(directory.quorum.saturating_sub(1)).map_or(0, |head| head.height);
    if extent.tip <= extent.opened || agreed_head.saturating_sub(extent.tip) > MAX_LAG {
        return Ok(None);
    }
    Ok(Some(extent))
}

/// Returns the watched holdings that are due. Those of ignored wallets cease to be due, or they
/// would fill every batch.
fn due_and_watched(
    tx: &Tx<'_>,
    directory: &Directory,
    height: u64,
    limit: usize,
) -> Stored<DueHoldings> {
    let mut due = checks::due(tx, directory.chain, height, now_ms(), limit)?;
    for ignored in due.holdings.extract_if(.., |holding| !directory.has(holding.address)) {
        checks::finish(tx, directory.chain, ignored, height)?;
    }
    Ok(due)
}
