//! One pass over the books: finds the deposit addresses that are due for a sweep.
//!
//! A *target* is one asset of one wallet, with the balance above which it is swept. A *child* is
//! the index of a deposit address. A wallet has a limited number of *slots*, one for each address
//! with an open transfer.
//!
//! Tokens are swept before the chain's coin. A *token holder* is an address with a token that
//! awaits its sweep. Its coins pay the gas for that, so they stay. They do not wait for a *stuck*
//! token, whose sweep cannot be sent.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_chain_common::initiator::Initiator;
use quorate_client::{
    Client, Error,
    delays::Delays,
    transfer::{
        funded::{FundedAddress, funded_addresses},
        sweeps::MAX_CONSOLIDATED_COINS,
    },
};
use quorate_policy::{
    chain::{Asset, Chain},
    document::Document,
};
use quorate_proto::v1::WalletTotalsQuery;

use super::{
    SweepError,
    spending::{DepositHolding, UnbookedSpending},
    submit::BATCH_SIZE,
    summary::{SkipReason, Summary},
    targets::{SweepTarget, SweptWallet},
};

/// The slots of a wallet. On Bitcoin, the size of one transaction is the limit instead.
const MAX_OPEN: usize = 500;

/// The connection and the settings of a pass.
pub(super) struct Pass {
    pub(super) client: Client,
    pub(super) policy: Document,
    pub(super) initiator: Arc<Initiator>,
    pub(super) lifetime: Lifetime,
    pub(super) is_dry_run: bool,
}

/// The source of the lifetimes of a pass's transfers.
pub(super) enum Lifetime {
    Stated(Duration),
    /// Each has its default lifetime, and outlasts these delays too.
    Default(Delays),
}

/// The state of a pass in one wallet.
struct WalletProgress {
    spending: UnbookedSpending,
    /// The token holders of the targets so far.
    token_holders: BTreeSet<u32>,
}

/// The result of reading the balances of one target.
struct AddressSelection {
    /// The addresses to sweep now, highest balance first.
    addresses: Vec<FundedAddress>,
    /// The holders of the target's asset, if it is a token.
    token_holders: BTreeSet<u32>,
}

impl Pass {
    /// Returns the lifetime of a transfer from an account.
    pub(super) fn lifetime_of(&self, account: &str, default: Duration) -> Duration {
        match &self.lifetime {
            Lifetime::Stated(lifetime) => *lifetime,
            Lifetime::Default(delays) => delays.extend(default, account, &self.initiator.id),
        }
    }

    /// Sweeps each target of a wallet.
    pub(super) async fn sweep_wallet(
        self: &Arc<Self>,
        swept: &SweptWallet,
        summary: &mut Summary,
    ) -> Result<(), SweepError> {
        let SweptWallet { wallet, targets } = swept;
        let id = wallet.id.as_str();
        if !self.has_rows(id, wallet.chain).await? {
            summary.wallets_without_rows.push(id.to_owned());
            return Ok(());
        }

        let spending = UnbookedSpending::read(&self.client, id, &self.initiator.id).await?;
        let is_bitcoin = matches!(wallet.chain, Chain::Bitcoin(_));
        let mut free_slots = if is_bitcoin {
            MAX_CONSOLIDATED_COINS
        } else {
            MAX_OPEN.saturating_sub(spending.senders.len())
        };
        let mut progress = WalletProgress { spending, token_holders: BTreeSet::new() };

        for (index, target) in targets.iter().enumerate() {
            let slots = slots_of_target(free_slots, index, targets.len());
            let AddressSelection { addresses, token_holders } =
                self.select_addresses(target, slots, &progress, summary).await?;
            if addresses.is_empty() {
                progress.token_holders.extend(token_holders);
                continue;
            }

            // The relayer's fee quote for the main address rules out amounts that are far too low.
            // A token without a quote may be broken, so its holders are not noted.
            let quote = match self.quote(id, target.asset).await {
                Ok(quote) => quote,
                Err(error) => {
                    summary.add_failure(id, error);
                    continue;
                }
            };

            if is_bitcoin {
                self.consolidate(target, &addresses, quote, summary).await?;
            } else {
                let tally = self.sweep_each(target, addresses, quote, summary).await;
                free_slots = free_slots.saturating_sub(tally.sent);
                // Coins do not wait for a token whose sweep has failed.
                progress.token_holders.extend(token_holders.difference(&tally.failed));
            }
        }
        Ok(())
    }

    /// Returns whether the books have an entry of a wallet on its chain.
    async fn has_rows(&self, wallet: &str, chain: Chain) -> Result<bool, Error> {
        let mut books = self.client.books_api();
        let call = books.list_wallet_totals(WalletTotalsQuery { wallet: wallet.to_owned() });
        let answer = self.client.with_extended_timeout(Duration::ZERO, call).await?;
        Ok(answer.totals.iter().any(|total| total.chain == chain.to_string()))
    }

    /// Selects the highest balances of a target that are due, and notes the others as skipped.
    async fn select_addresses(
        &self,
        target: &SweepTarget,
        slots: usize,
        progress: &WalletProgress,
        summary: &mut Summary,
    ) -> Result<AddressSelection, SweepError> {
        let wallet = target.wallet_id();
        let asset = target.asset;
        // Stuck sweeps use up the slots of their own token only.
        let stuck_count = progress.spending.stuck_count(asset);
        let limit = slots.saturating_sub(stuck_count);

        // The listing returns only the highest balances, so the others are classified as they pass.
        let mut skipped = BTreeSet::new();
        let mut due = BTreeSet::new();
        let classify = |address: &FundedAddress| {
            if address.amount <= target.threshold {
                return false;
            }
            if let Some(reason) = progress.skip_reason(address, asset) {
                summary.skip(reason, wallet, address.child);
                skipped.insert(address.child);
                return false;
            }
            due.insert(address.child);
            true
        };
        let addresses = funded_addresses(&self.client, (wallet, asset), limit, classify).await?;

        let selected: BTreeSet<u32> = addresses.iter().map(|address| address.child).collect();
        for child in due.difference(&selected) {
            summary.skip(SkipReason::Deferred, wallet, *child);
        }

        let mut token_holders = BTreeSet::new();
        if asset != Asset::Native {
            // Stuck sweeps may keep their slots for long. A deferred address then cannot expect a
            // sweep of this token soon, so only the selected ones keep their coins for it.
            token_holders = if stuck_count > 0 { selected } else { due };
            for child in skipped {
                if !progress.spending.stuck.contains(&DepositHolding { child, asset }) {
                    token_holders.insert(child);
                }
            }
        }
        Ok(AddressSelection { addresses, token_holders })
    }
}

impl WalletProgress {
    /// Returns the reason against sweeping a balance that is above its threshold.
    fn skip_reason(&self, address: &FundedAddress, asset: Asset) -> Option<SkipReason> {
        let spending = &self.spending;
        let holding = DepositHolding { child: address.child, asset };
        let has_open_transfer = spending.has_consolidation
            || spending.senders.contains(&address.child)
            || spending.stuck.contains(&holding);

        if address.is_marked {
            Some(SkipReason::Marked)
        } else if has_open_transfer {
            Some(SkipReason::OpenTransfer)
        } else if spending.spent.contains(&holding) {
            Some(SkipReason::AlreadySwept)
        } else if asset == Asset::Native && self.token_holders.contains(&address.child) {
            Some(SkipReason::TokensFirst)
        } else {
            None
        }
    }
}

/// Returns the number of free slots that the target at `index` may fill.
///
/// One asset's backlog must not hold up the others. One batch of slots is therefore reserved for
/// each later target, but this target gets at least an equal share.
fn slots_of_target(free_slots: usize, index: usize, target_count: usize) -> usize {
    let later_targets = target_count.saturating_sub(index).saturating_sub(1);
    let reserved = later_targets.saturating_mul(BATCH_SIZE);
    let equal_share = free_slots.div_ceil(target_count);
    free_slots.saturating_sub(reserved).max(equal_share)
}
