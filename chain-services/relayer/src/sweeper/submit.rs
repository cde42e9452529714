//! Prices and submits the sweeps of the addresses that a pass has selected.
//!
//! Each address gets a transfer of its own, except on Bitcoin. There, one *consolidation* gathers
//! the coins of all of them. It is a small payment from the wallet to itself, to which the relayer
//! adds those coins as inputs; they return as change.
//!
//! A *target* is one asset of one wallet, and a *child* is the index of a deposit address. A
//! *quote* is the relayer's report of an address's balance and of the current fee.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_client::{
    Transfer,
    transfer::{
        funded::FundedAddress,
        quotes::{Quote, new_quote},
        sweeps::{consolidation_key, written_amount},
    },
};
use quorate_clock::wall_ms;
use quorate_policy::{amount::Amount, chain::Asset};
use tokio::task::JoinSet;

use super::{
    SweepError,
    keys::{NextKey, base_key, next_key},
    pass::Pass,
    summary::{SkipReason, Summary, Sweep, SweepKind},
    targets::SweepTarget,
};

/// The number of sweeps that are prepared at once.
pub(super) const BATCH_SIZE: usize = 16;
/// The longest wait for a quote.
const QUOTE_WAIT: Duration = Duration::from_secs(20);
/// The default lifetime of a sweep. It is short because a quoted fee cap soon becomes outdated.
const LIFETIME: Duration = Duration::from_secs(60 * 60);
/// That of a consolidation, which must outlast the gaps between Bitcoin's blocks.
const CONSOLIDATION_LIFETIME: Duration = Duration::from_secs(6 * 60 * 60);
/// The payment of a consolidation, in satoshi. It is ten times the usual dust limit, which a
/// node's operator can raise.
const CONSOLIDATION_AMOUNT: u64 = 5_460;
const CONSOLIDATION_NOTE: &str = "Sweep: the relayer adds deposit coins, which return as change";

/// The results of the sweeps of one asset.
#[derive(Default)]
pub(super) struct SweepTally {
    /// The number of new transfers.
    pub(super) sent: usize,
    /// The addresses whose sweeps are denied or have failed, in this pass or an earlier one.
    pub(super) failed: BTreeSet<u32>,
}

impl SweepTally {
    fn count(&mut self, child: u32, outcome: &SweepOutcome) {
        let has_failed_earlier =
            matches!(outcome, SweepOutcome::Skipped(SkipReason::FailedEarlier));
        if outcome.is_new_failure() || has_failed_earlier {
            self.failed.insert(child);
        } else if matches!(outcome, SweepOutcome::Submitted(_)) {
            self.sent = self.sent.saturating_add(1);
        }
    }
}

/// The result of a try to sweep one address.
enum SweepOutcome {
    Submitted(Box<Sweep>),
    Skipped(SkipReason),
    Failed(SweepError),
}

impl SweepOutcome {
    /// Returns whether the sweep was denied or has failed in this pass.
    fn is_new_failure(&self) -> bool {
        match self {
            Self::Submitted(sweep) => sweep.is_denied(),
            Self::Skipped(_) => false,
            Self::Failed(_) => true,
        }
    }
}

/// The amount and the fee cap of a sweep.
#[derive(Clone, Copy)]
struct SweepTerms {
    amount: Amount,
    fee_cap: Amount,
}

impl SweepTerms {
    /// Returns the terms for sweeping a balance; `None` if fewer coins would arrive than the fee
    /// may cost. That also keeps the unused fee of one sweep from causing another.
    fn of(target: &SweepTarget, balance: Amount, quote: Quote) -> Option<Self> {
        let quote = Quote { balance, ..quote };
        let fee_cap = quote.sweep_fee_cap(&target.wallet, target.asset);
        let amount = quote.spendable(target.asset, fee_cap);
        if target.asset == Asset::Native && amount < fee_cap {
            return None;
        }
        Some(Self { amount, fee_cap })
    }
}

impl Pass {
    /// Waits for a new quote for sending an asset from a main or deposit address.
    pub(super) async fn quote(&self, account: &str, asset: Asset) -> Result<Quote, SweepError> {
        Ok(new_quote(&self.client, account, asset, QUOTE_WAIT).await?)
    }

    /// Sweeps each address by itself. `quote` is the main address's.
    pub(super) async fn sweep_each(
        self: &Arc<Self>,
        target: &SweepTarget,
        addresses: Vec<FundedAddress>,
        quote: Quote,
        summary: &mut Summary,
    ) -> SweepTally {
        let wallet = target.wallet_id();
        let mut worthwhile = Vec::new();
        for address in addresses {
            if SweepTerms::of(target, address.amount, quote).is_some() {
                worthwhile.push(address);
            } else {
                summary.skip(SkipReason::FeeTooHigh, wallet, address.child);
            }
        }

        let mut tally = SweepTally::default();
        let mut has_given_up = false;
        for batch in worthwhile.chunks(BATCH_SIZE) {
            if has_given_up {
                summary.skip_all(SkipReason::Deferred, wallet, batch);
                continue;
            }

            let outcomes = self.sweep_batch(target, batch).await;
            // If a whole batch fails, the rest would meet the same missing rule or outage.
            has_given_up = outcomes.values().all(SweepOutcome::is_new_failure);
            for (child, outcome) in outcomes {
                tally.count(child, &outcome);
                match outcome {
                    SweepOutcome::Submitted(sweep) => summary.sweeps.push(*sweep),
                    SweepOutcome::Skipped(reason) => summary.skip(reason, wallet, child),
                    SweepOutcome::Failed(error) => {
                        summary.add_failure(&target.account(child), error);
                    }
                }
            }
        }
        tally
    }

    /// Sweeps a few addresses concurrently, and returns the outcome for each child.
    async fn sweep_batch(
        self: &Arc<Self>,
        target: &SweepTarget,
        batch: &[FundedAddress],
    ) -> BTreeMap<u32, SweepOutcome> {
        let mut tasks = JoinSet::new();
        for address in batch {
            let pass = Arc::clone(self);
            let target = target.clone();
            let address = address.clone();
            tasks.spawn(async move {
                let result = pass.sweep_address(&target, &address).await;
                (address.child, result.unwrap_or_else(SweepOutcome::Failed))
            });
        }
        BTreeMap::from_iter(tasks.join_all().await)
    }

    async fn sweep_address(
        &self,
        target: &SweepTarget,
        address: &FundedAddress,
    ) -> Result<SweepOutcome, SweepError> {
        let account = target.account(address.child);
        let now_ms = wall_ms().map_err(SweepError::Clock)?;
        let base = base_key(&account, &target.asset.to_string(), &address.latest_row, now_ms);
        let key = match next_key(&self.client, &self.initiator.id, &base, now_ms).await? {
            NextKey::Unused(key) => key,
            NextKey::Skip(reason) => return Ok(SweepOutcome::Skipped(reason)),
        };

        // The lower balance counts. The books may lack the latest spending, and the chain may have
        // deposits that the watcher has yet to check against the block lists.
        let quote = self.quote(&account, target.asset).await?;
        let balance = quote.balance.min(address.amount);
        if balance <= target.threshold {
            return Ok(SweepOutcome::Skipped(SkipReason::AlreadySwept));
        }
        let Some(terms) = SweepTerms::of(target, balance, quote) else {
            return Ok(SweepOutcome::Skipped(SkipReason::FeeTooHigh));
        };

        let transfer = self.transfer(target, &account, terms, key, LIFETIME).await?;
        let sweep = self.submit(target, &transfer, terms.amount, SweepKind::Address).await?;
        Ok(SweepOutcome::Submitted(Box::new(sweep)))
    }

    /// Submits the one transfer to which the relayer adds the coins of all these addresses.
    pub(super) async fn consolidate(
        &self,
        target: &SweepTarget,
        addresses: &[FundedAddress],
        quote: Quote,
        summary: &mut Summary,
    ) -> Result<(), SweepError> {
        let wallet = target.wallet_id();
        // An address is worth adding if it holds more than a sweep of it alone may cost.
        let fee_cap_of_one = quote.fee_cap(&target.wallet, 1);
        let mut worthwhile = Vec::new();
        let mut total = Amount::ZERO;
        for address in addresses {
            if address.amount > fee_cap_of_one {
                total = total.saturating_add(address.amount);
                worthwhile.push(address.clone());
            } else {
                summary.skip(SkipReason::FeeTooHigh, wallet, address.child);
            }
        }

        let terms = SweepTerms {
            amount: Amount::from_u64(CONSOLIDATION_AMOUNT),
            fee_cap: quote.fee_cap(&target.wallet, worthwhile.len()),
        };
        if total <= terms.amount.saturating_add(terms.fee_cap) {
            summary.skip_all(SkipReason::FeeTooHigh, wallet, &worthwhile);
            return Ok(());
        }

        // The idempotency key depends on all addresses, not only the worthwhile ones. Otherwise a
        // change of fees would lead to a new key, and so to a second consolidation.
        let key = match self.next_consolidation_key(target, addresses).await? {
            NextKey::Unused(key) => key,
            NextKey::Skip(reason) => {
                summary.skip_all(reason, wallet, &worthwhile);
                return Ok(());
            }
        };

        let mut transfer =
            self.transfer(target, wallet, terms, key, CONSOLIDATION_LIFETIME).await?;
        transfer.note = CONSOLIDATION_NOTE.to_owned();
        let kind = SweepKind::Consolidation(worthwhile.len());
        summary.sweeps.push(self.submit(target, &transfer, total, kind).await?);
        Ok(())
    }

    async fn next_consolidation_key(
        &self,
        target: &SweepTarget,
        addresses: &[FundedAddress],
    ) -> Result<NextKey, SweepError> {
        let now_ms = wall_ms().map_err(SweepError::Clock)?;
        let rows: Vec<&str> = addresses.iter().map(|address| address.latest_row.as_str()).collect();
        let name = base_key(target.wallet_id(), &target.asset.to_string(), &rows.join(","), now_ms);
        // The relayer reads the threshold from the key, to choose the coins.
        let base = consolidation_key(target.threshold, &name);
        Ok(next_key(&self.client, &self.initiator.id, &base, now_ms).await?)
    }

    /// Describes a transfer from `account` to the wallet's main address.
    async fn transfer(
        &self,
        target: &SweepTarget,
        account: &str,
        terms: SweepTerms,
        key: String,
        default_lifetime: Duration,
    ) -> Result<Transfer, SweepError> {
        let main = self.client.confirmed_wallet(target.wallet_id()).await?;
        let amount = written_amount(&self.policy, target.wallet.chain, target.asset, terms.amount);

        let mut transfer = Transfer::new(account, amount, main.address, key, &self.initiator.id);
        transfer.fee_cap = terms.fee_cap.to_string();
        transfer.lifetime = self.lifetime_of(account, default_lifetime);
        Ok(transfer)
    }

    /// Sends a transfer that moves an amount, unless this is a dry run.
    pub(super) async fn submit(
        &self,
        target: &SweepTarget,
        transfer: &Transfer,
        amount: Amount,
        kind: SweepKind,
    ) -> Result<Sweep, SweepError> {
        let status = if self.is_dry_run {
            None
        } else {
            Some(self.client.send_transfer(transfer, &*self.initiator.key).await?)
        };

        Ok(Sweep {
            kind,
            account: transfer.wallet.clone(),
            asset: target.asset,
            amount,
            amount_text: written_amount(&self.policy, target.wallet.chain, target.asset, amount),
            status,
        })
    }
}
