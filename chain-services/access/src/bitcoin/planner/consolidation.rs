//! Spends the coins of many deposit addresses in one transaction to the main address.
//!
//! Every attempt of a round spends the round's conflict key, as in any other batch. A transfer from
//! one of these addresses may compete for a coin, but the chain then confirms only one of the two,
//! and each is reported as paid only by its own transaction.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ::bitcoin::{OutPoint, ScriptBuf, psbt::Input};
use tokio::{task::JoinHandle, time::timeout};

use super::{Batch, Step, drafting::MAX_PSBT, payments};
use crate::{
    bitcoin::{
        BitcoinDriver,
        coins::Coin,
        node::Spends,
        scan::ScannedCoins,
        selection::{MAX_INPUTS, Selection, Spending},
        transaction::{AttemptTransaction, WalletKey, conflict_key},
    },
    driver::{DepositSources, Draft, Job, Problem},
    obstacle::Obstacle,
    rpc::RpcError,
};

/// The longest time for which the scan delays the main address's other transfers in one step.
const SCAN_WAIT: Duration = Duration::from_secs(1);
/// An upper bound on the bytes that an input adds to a PSBT, without its funding transaction.
const INPUT_BYTES: usize = 512;
/// The most coins that one step checks with the endpoints.
const MAX_CHECKED: usize = 2 * MAX_INPUTS;

/// A scan for the coins of deposit addresses.
#[derive(Debug)]
pub(super) struct DepositScan {
    sources: Arc<DepositSources>,
    running: Option<JoinHandle<Result<ScannedCoins, RpcError>>>,
    coins: BTreeMap<ScriptBuf, Vec<Coin>>,
}

/// A deposit address whose coins a consolidation may spend.
struct Source {
    key: WalletKey,
    /// The height through which the watcher has screened its deposits.
    screened_height: u64,
}

impl BitcoinDriver {
    pub(super) fn is_consolidation(&self, job: &Job) -> bool {
        self.account.consolidation_threshold(job).is_some()
    }

    /// Drafts the first attempt of a consolidation.
    pub(super) async fn start_consolidation(
        &mut self,
        job: &Job,
        batches: &[Batch<'_>],
        step: &mut Step<'_>,
    ) -> Result<(), Obstacle> {
        let sources =
            step.work.deposit_sources.as_ref().filter(|sources| sources.transfer == job.id);
        let detail = "the relayer has yet to read the deposit addresses from the books; wait";
        let sources = sources.ok_or_else(|| Obstacle::new(Problem::Queued, detail))?;

        let mut keys = Vec::new();
        for (wallet, screened_height) in &sources.addresses {
            if let Some(key) = WalletKey::of(wallet) {
                keys.push(Source { key, screened_height: *screened_height });
            }
        }
        if !keys.is_empty() && !self.scan_deposits(sources, &keys).await? {
            step.plan.next_plan_at = Some(step.work.monotonic_now);
            let detail = "an endpoint is scanning for the deposit coins, which takes minutes; wait";
            return Err(Obstacle::new(Problem::Queued, detail));
        }

        let payments = payments(&[job])?;
        let fee_cap = step.fee_cap(&[job]);
        let candidates = self.deposit_coins(&keys, batches, step);
        let (coins, inputs) = self.checked_inputs(candidates, fee_cap, step).await?;
        if coins.is_empty() {
            let detail = "no unmarked deposit address has a free, confirmed coin that is worth its fee; wait, or cancel the transfer";
            return Err(Obstacle::new(Problem::AwaitingConfirmations, detail));
        }

        let spending = self.spending(&payments, fee_cap, step);
        let spending = Spending { required: &coins, available: &[], ..spending };
        let selection = spending.select_above(self.fee_floor())?;
        self.draft_consolidation(&[job], &selection, &inputs, step)
    }

    /// Returns whether the coins of these sources, or of those just before them, are known.
    async fn scan_deposits(
        &mut self,
        sources: &Arc<DepositSources>,
        keys: &[Source],
    ) -> Result<bool, RpcError> {
        let known = &mut self.planner.deposit_scan;
        known.take_if(|scan| scan.running.is_none() && !Arc::ptr_eq(&scan.sources, sources));
        let scan = known.get_or_insert_with(|| {
            let node = self.chain.node.clone();
            let scripts = Vec::from_iter(keys.iter().map(|source| source.key.script.clone()));
            let running = tokio::spawn(async move {
                node.scan(&Vec::from_iter(scripts.iter().map(ScriptBuf::as_script))).await
            });
            DepositScan {
                sources: Arc::clone(sources),
                running: Some(running),
                coins: BTreeMap::new(),
            }
        });

        let Some(running) = &mut scan.running else { return Ok(true) };
        let Ok(result) = timeout(SCAN_WAIT, running).await else { return Ok(false) };

        let interrupted = |_| Err(RpcError::Unavailable("the scan was interrupted".to_owned()));
        match result.unwrap_or_else(interrupted) {
            Ok((_, coins)) => {
                scan.running = None;
                scan.coins = coins;
            }
            Err(error) => {
                *known = None;
                return Err(error);
            }
        }
        Ok(true)
    }

    /// Returns the scanned coins that may be added, largest first.
    fn deposit_coins<'k>(
        &self,
        keys: &'k [Source],
        batches: &[Batch<'_>],
        step: &Step<'_>,
    ) -> Vec<(Coin, &'k WalletKey)> {
        let Some(scan) = &self.planner.deposit_scan else { return Vec::new() };
        let attempts = batches.iter().flat_map(|batch| &batch.attempts);
        let reserved: BTreeSet<&OutPoint> =
            attempts.flat_map(|attempt| &attempt.transaction.inputs).collect();
        let rate = step.rates.market;
        let input_fee = self.fee_for(2, rate).saturating_sub(self.fee_for(1, rate));

        let mut by_value = BTreeMap::new();
        for Source { key, screened_height } in keys {
            for coin in scan.coins.get(&key.script).into_iter().flatten() {
                // The watcher has not yet screened the sender of a later coin.
                if coin.height <= *screened_height
                    && coin.value > input_fee.saturating_mul(2)
                    && self.is_usable(coin, step.tip)
                    && !reserved.contains(&coin.outpoint)
                {
                    by_value.insert((Reverse(coin.value), coin.outpoint), (*coin, key));
                }
            }
        }
        by_value.into_values().take(MAX_CHECKED).collect()
    }

    /// Checks coins with a quorum, and returns as many as fit. The first attempt takes only half of
    /// the cap, so that it can be replaced.
    async fn checked_inputs(
        &self,
        candidates: Vec<(Coin, &WalletKey)>,
        fee_cap: u64,
        step: &Step<'_>,
    ) -> Result<(Vec<Coin>, BTreeMap<OutPoint, Input>), RpcError> {
        let mut coins = Vec::new();
        let mut inputs = BTreeMap::new();
        let mut room = MAX_PSBT;
        for (coin, key) in candidates {
            let fee = self.fee_for(coins.len().saturating_add(1), step.rates.market);
            if coins.len() >= MAX_INPUTS || (!coins.is_empty() && fee > fee_cap / 2) {
                break;
            }
            if !self.chain.node.is_spendable(coin, self.coin_depth()).await? {
                continue;
            }

            let funding = if key.script.is_p2tr() {
                None
            } else {
                Some(self.chain.node.transaction(coin.outpoint.txid, coin.height).await?)
            };
            let size = funding.as_ref().map_or(0, |tx| tx.base_size()).saturating_add(INPUT_BYTES);
            if let Some(rest) = room.checked_sub(size) {
                room = rest;
                inputs.insert(coin.outpoint, key.input(coin.value, funding));
                coins.push(coin);
            }
        }
        Ok((coins, inputs))
    }

    /// Removes the coins, other than the first, that another transaction spends. No attempt of the
    /// round may be in the mempool.
    pub(super) async fn remove_spent(&self, coins: &mut Vec<Coin>) -> Result<(), RpcError> {
        for coin in coins.split_off(coins.len().min(1)) {
            if !self.chain.node.is_spent(coin.outpoint, Spends::WithMempool).await? {
                coins.push(coin);
            }
        }
        Ok(())
    }

    /// Drafts an attempt of a consolidation, or without jobs its cancellation.
    pub(super) fn draft_consolidation(
        &self,
        jobs: &[&Job],
        selection: &Selection,
        inputs: &BTreeMap<OutPoint, Input>,
        step: &mut Step<'_>,
    ) -> Result<(), Obstacle> {
        let Some(first) = selection.coins.first() else { return Ok(()) };
        let input = |coin: &Coin| inputs.get(&coin.outpoint).cloned().unwrap_or_default();
        let transaction = self.keys.psbt(input, &payments(jobs)?, selection)?;
        let key = conflict_key(self.account.chain, first.outpoint);
        let claims = jobs.iter().map(|job| (job.id, key)).collect();
        step.plan.drafts.push(Draft { transaction, number: 0, claims });
        Ok(())
    }
}

/// Returns a coin that an attempt spends. A restarted relayer knows deposit coins only from there.
/// Its height is unknown, and is not used.
pub(super) fn spent_coin(attempt: &AttemptTransaction, outpoint: OutPoint) -> Option<Coin> {
    let value = attempt.details.get(&outpoint)?.witness_utxo.as_ref()?.value.to_sat();
    Some(Coin { outpoint, value, height: 0, is_coinbase: false })
}
