//! The rotation: compares the balances of all addresses of a chain with the books in turn, within
//! the daily budget of calls.
//!
//! A *pass* goes once through the addresses, in steps of about one call. There are two: one for
//! the chain's coin, and one for its tokens. A pass's `cursor` is the last address that it has
//! read, or `None` once it is complete; it then proves the books right up to its `start` block.
//! A *holding* is one asset at one address. `extent` is the range of blocks that is booked.

use std::{sync::Arc, time::Duration};

use quorate_chain_access::{directory::Directory, time::now_ms};
use quorate_policy::{
    chain::{Asset, Family},
    wallet_selector::wallet_id,
};
use tokio::time::Instant;

use super::batch::BatchReconciler;
use crate::watcher::{
    StepError, Watcher,
    store::{
        Stored, Tx,
        holdings::Holding,
        ledger::{self, HeightRange, LedgerExtent},
        passes::{self, PassAssets, RotationPass},
    },
};

const DAY: Duration = Duration::from_secs(86_400);
/// In each cycle of this many steps, [`TOKEN_STEP`] is for tokens and the others are for the coin.
const STEPS_PER_CYCLE: u8 = 5;
const TOKEN_STEP: u8 = 1;

/// The pause that the calls of a step require.
#[derive(Clone, Copy)]
struct BudgetPause {
    started: Instant,
    length: Duration,
}

impl BudgetPause {
    fn remaining(self) -> Duration {
        self.length.saturating_sub(self.started.elapsed())
    }
}

/// The pace of one chain's passes.
#[derive(Default)]
pub(super) struct Rotation {
    pause: Option<BudgetPause>,
    step_in_cycle: u8,
}

impl Rotation {
    /// Takes one step if the budget allows. Returns the time until the next, or `None` if neither
    /// pass has work.
    pub(super) async fn step(
        &mut self,
        batches: &mut BatchReconciler,
        watcher: &Watcher,
        directory: &Arc<Directory>,
        extent: LedgerExtent,
    ) -> Result<Option<Duration>, StepError> {
        let remaining = self.pause.map_or(Duration::ZERO, BudgetPause::remaining);
        if !remaining.is_zero() {
            return Ok(Some(remaining));
        }

        // This pause stays if the step fails, because a failed call counts too.
        let per_call = DAY.checked_div(watcher.settings.books.calls_per_day).unwrap_or(DAY);
        let started = Instant::now();
        self.pause = Some(BudgetPause { started, length: per_call });

        // A pass without work leaves its step to the other one.
        let order = if self.step_in_cycle == TOKEN_STEP {
            [PassAssets::Tokens, PassAssets::Coin]
        } else {
            [PassAssets::Coin, PassAssets::Tokens]
        };
        for assets in order {
            let calls = advance_pass(batches, watcher, directory, extent, assets).await?;
            if calls > 0 {
                let pause = BudgetPause { started, length: per_call.saturating_mul(calls) };
                self.pause = Some(pause);
                self.step_in_cycle = self.step_in_cycle.saturating_add(1) % STEPS_PER_CYCLE;
                return Ok(Some(pause.remaining()));
            }
        }

        self.pause = None;
        Ok(None)
    }
}

/// Takes one step of a pass, and begins a new one if that is due. Returns the calls that it took.
async fn advance_pass(
    batches: &mut BatchReconciler,
    watcher: &Watcher,
    directory: &Arc<Directory>,
    extent: LedgerExtent,
    assets: PassAssets,
) -> Result<u32, StepError> {
    let chain = directory.chain;
    let mut pass = watcher.database.transact(move |tx| passes::latest(tx, chain, assets)).await?;
    if pass.cursor.is_none() {
        let Some(start) = next_start(watcher, directory, extent, &pass).await? else {
            return Ok(0);
        };
        pass = RotationPass { start, started_ms: now_ms(), scan: directory.last_scan, ..pass };
    }

    let batch_size = batches.reader.batch_size();
    let Some(holdings) = take_holdings(watcher, directory, &mut pass, batch_size).await? else {
        return Ok(0);
    };
    let calls = if holdings.is_empty() { 0 } else { batches.reader.calls(holdings.len()) };

    let mut read_heights = HeightRange::at(pass.start);
    for batch in holdings.chunks(batch_size) {
        // After a reorg the position is not saved, so the same addresses are read again.
        let Some(heights) = batches.reconcile(watcher, directory, batch.to_vec()).await? else {
            return Ok(calls);
        };
        read_heights = read_heights.union(heights);
    }

    // An endpoint may have answered from before the start, and the pass proves no more than that.
    pass.start = read_heights.low;
    watcher.database.transact(move |tx| passes::save(tx, chain, &pass, read_heights.high)).await?;
    Ok(calls)
}

/// Returns the height at which the pass after a complete one starts, or `None` if it is not due.
async fn next_start(
    watcher: &Watcher,
    directory: &Directory,
    extent: LedgerExtent,
    last: &RotationPass,
) -> Stored<Option<u64>> {
    // `last_scan` rises whenever addresses are added that may have funds already.
    let has_new_addresses = last.scan < directory.last_scan;

    let start = match directory.chain.family() {
        Family::Ethereum => extent.tip,
        // A pass scans all unspent outputs of the chain, which is too costly for every block.
        Family::Bitcoin => {
            let age = age_of(watcher, directory, extent, last).await?;
            if age < watcher.settings.books.scan_interval && !has_new_addresses {
                return Ok(None);
            }
            extent.tip
        }
        // The other chains report only final balances, so the books need a final block.
        _ if extent.final_height > extent.opened => extent.final_height,
        _ => return Ok(None),
    };

    let could_find_more = start > last.start || last.is_void() || has_new_addresses;
    Ok(if could_find_more { Some(start) } else { None })
}

/// Returns the time since a pass began, by the watcher's clock or by block time if that is longer.
/// Account statements wait for a pass after a given block time, which the clock may trail.
async fn age_of(
    watcher: &Watcher,
    directory: &Directory,
    extent: LedgerExtent,
    pass: &RotationPass,
) -> Stored<Duration> {
    let by_clock_ms = now_ms().saturating_sub(pass.started_ms);

    let chain = directory.chain;
    let heights = HeightRange { low: pass.start, high: extent.tip };
    let query = move |tx: &Tx<'_>| ledger::duration_ms(tx, chain, heights);
    let by_blocks_ms = watcher.database.transact(query).await?;

    Ok(Duration::from_millis(by_clock_ms.max(by_blocks_ms)))
}

/// Moves a pass over its next addresses, and returns their holdings: about one batch, but at least
/// those of one address. Returns `None` if the pass must wait.
async fn take_holdings(
    watcher: &Watcher,
    directory: &Directory,
    pass: &mut RotationPass,
    batch_size: usize,
) -> Stored<Option<Vec<Holding>>> {
    let assets: Vec<Asset> = match pass.assets {
        PassAssets::Coin => vec![Asset::Native],
        PassAssets::Tokens => directory.tokens.iter().copied().collect(),
    };
    let limit = match batch_size.checked_div(assets.len()) {
        Some(addresses_per_batch) => addresses_per_batch.max(1),
        // Without assets, it takes no address and is complete at once.
        None => 0,
    };

    let chain = directory.chain;
    let cursor = pass.cursor.take().unwrap_or_default();
    let query = move |tx: &Tx<'_>| passes::addresses_after(tx, chain, &cursor, limit);
    let addresses = watcher.database.transact(query).await?;
    // Fewer addresses than asked for are the last ones. The pass then keeps no cursor.
    if addresses.len() == limit {
        pass.cursor = addresses.last().map(|last| last.address.to_string());
    }

    let mut holdings = Vec::with_capacity(addresses.len().saturating_mul(assets.len()));
    for next in addresses {
        if watcher.settings.ignored_wallets.contains(wallet_id(&next.account)) {
            continue;
        }
        // A new address is stored before the directory has it, and has no rows until then.
        if !directory.has(next.address) {
            return Ok(None);
        }
        for &asset in &assets {
            holdings.push(Holding { address: next.address, asset });
        }
    }
    Ok(Some(holdings))
}
