//! Checks the selected coins with the endpoints, and turns them into an attempt.

use std::collections::{BTreeMap, btree_map::Entry};

use ::bitcoin::{Transaction, TxOut, Txid};
use quorate_policy::intent::MAX_RAW_TX;

use super::{AVOID_MS, Step};
use crate::{
    bitcoin::{BitcoinDriver, coins::Coin, selection::Selection, transaction::conflict_key},
    driver::{Draft, Job, Problem},
    obstacle::Obstacle,
};

/// The longest PSBT, which leaves room for the transfers in the same request.
pub(super) const MAX_PSBT: usize = MAX_RAW_TX / 4 * 3;

impl BitcoinDriver {
    /// Drafts an attempt whose first `reused` coins are reserved already. If another coin proves
    /// unusable, the next step selects again.
    pub(super) async fn draft(
        &mut self,
        jobs: &[&Job],
        payments: &[TxOut],
        selection: &Selection,
        reused: usize,
        step: &mut Step<'_>,
    ) -> Result<(), Obstacle> {
        self.check_funding_size(&selection.coins)?;

        let mut is_spendable = true;
        for coin in selection.coins.iter().skip(reused) {
            if !self.chain.node.is_spendable(*coin, self.coin_depth()).await? {
                let now = step.work.monotonic_now;
                self.planner.avoided.insert(coin.outpoint, now.plus_ms(AVOID_MS));
                step.free.retain(|free| free != coin);
                step.awaited.push(*coin);
                step.plan.next_plan_at = Some(now);
                is_spendable = false;
            }
        }
        if !is_spendable {
            return Ok(());
        }
        let Some(first) = selection.coins.first() else { return Ok(()) };

        let funding = self.funding_transactions(&selection.coins).await?;
        let input = |coin: &Coin| {
            self.keys.sender.input(coin.value, funding.get(&coin.outpoint.txid).cloned())
        };
        let transaction = self.keys.psbt(input, payments, selection)?;
        check_size(transaction.len())?;

        let key = conflict_key(self.account.chain, first.outpoint);
        let claims = jobs.iter().map(|job| (job.id, key)).collect();
        step.plan.drafts.push(Draft { transaction, number: 0, claims });
        step.free.retain(|coin| !selection.coins.contains(coin));
        // The change of a batch that has started is awaited already.
        if reused == 0 && self.keys.change.script == self.keys.sender.script {
            step.await_change(selection.change);
        }
        Ok(())
    }

    /// Downloads the transactions that created a P2WPKH sender's coins, as long as they fit.
    async fn funding_transactions(
        &mut self,
        coins: &[Coin],
    ) -> Result<BTreeMap<Txid, Transaction>, Obstacle> {
        let mut funding = BTreeMap::new();
        if self.keys.sender.script.is_p2tr() {
            return Ok(funding);
        }
        for &Coin { outpoint, height, .. } in coins {
            let transaction = match funding.entry(outpoint.txid) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    new.insert(self.chain.node.transaction(outpoint.txid, height).await?)
                }
            };
            self.planner.funding_sizes.insert(outpoint, transaction.base_size());
            self.check_funding_size(coins)?;
        }
        Ok(funding)
    }

    /// Checks the known sizes. A PSBT repeats a transaction for each input that spends from it.
    fn check_funding_size(&self, coins: &[Coin]) -> Result<(), Obstacle> {
        let sizes = coins.iter().filter_map(|coin| self.planner.funding_sizes.get(&coin.outpoint));
        check_size(sizes.sum())
    }
}

fn check_size(bytes: usize) -> Result<(), Obstacle> {
    let detail = "the transactions that created the sender's coins are too large for one request; consolidate the coins";
    if bytes > MAX_PSBT { Err(Obstacle::new(Problem::NoFunds, detail)) } else { Ok(()) }
}
