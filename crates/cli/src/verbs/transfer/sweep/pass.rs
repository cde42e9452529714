//! One pass over the books: finds the addresses that are due, and submits their sweeps.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_client::{
    Client, Transfer,
    internal::{
        FundedAddress, MAX_CONSOLIDATED_COINS, Quote, consolidation_key, consolidation_threshold,
        funded_addresses, new_quote, policy_wallet, written_amount,
    },
    transfer::TransferQuery,
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::Document,
    internal::deposit::WalletSelector,
};
use quorate_proto::internal::books::WalletTotal;
use tokio::task::JoinSet;

use super::{
    Initiator, SweptWallet,
    keys::{base_key, is_open, next_key},
    summary::{SkipReason, Summary, Sweep},
};
use crate::{
    clock::now_ms,
    fail::Fail,
    lifetime::Lifetime,
    verbs::transfer::{balances::wallet_totals, read_pages},
};

/// The most addresses of one wallet that have an open transfer after a pass.
const MAX_OPEN: usize = 500;
/// The most open transfers of one wallet that a pass reads, and the most final ones.
const MAX_LISTED: u32 = 20_000;
const PAGE_SIZE: u32 = 500;
/// The number of sweeps that are prepared at once.
const CONCURRENCY: usize = 16;
/// The longest wait for a quote.
const QUOTE_WAIT: Duration = Duration::from_secs(20);
/// The default lifetimes. They are short because a fee cap follows the fees of its time; one on
/// Bitcoin must still outlast the gaps between blocks.
const LIFETIME: Duration = Duration::from_secs(60 * 60);
const CONSOLIDATION_LIFETIME: Duration = Duration::from_secs(6 * 60 * 60);
/// The payment of a consolidation, in satoshi. It is ten times the usual dust limit, which a
/// node's operator can raise.
const CONSOLIDATION_AMOUNT: u64 = 5_460;

/// The problems that a transfer has with its own token, and that keep it from being signed.
const TOKEN_PROBLEMS: [&str; 3] = ["would_revert", "no_funds", "fee_above_cap"];

/// The connection and the settings of a pass.
pub(super) struct Pass {
    pub(super) client: Client,
    pub(super) policy: Document,
    pub(super) initiator: Arc<Initiator>,
    pub(super) lifetime: Lifetime,
    pub(super) is_dry_run: bool,
}

/// One asset of one wallet.
#[derive(Clone)]
struct Target {
    wallet: String,
    chain: Chain,
    asset: Asset,
    threshold: Amount,
}

/// The open transfers of a wallet.
#[derive(Default)]
struct OpenTransfers {
    /// The deposit addresses that send.
    senders: BTreeSet<u32>,
    /// The deposit addresses and tokens whose transfers cannot be sent. They hold up only that token.
    stuck: BTreeSet<(u32, Asset)>,
    has_consolidation: bool,
}

fn children(addresses: &[FundedAddress]) -> impl Iterator<Item = u32> {
    addresses.iter().map(|it| it.child)
}

impl Pass {
    pub(super) async fn sweep_wallet(
        self: &Arc<Self>,
        wallet: &SweptWallet,
        summary: &mut Summary,
    ) -> Result<(), Fail> {
        let totals = wallet_totals(&self.client, &wallet.id).await?;
        let Some(total) = totals.iter().find(|it| it.chain == wallet.chain.to_string()) else {
            summary.add_wallet_without_rows(&wallet.id);
            return Ok(());
        };

        let open = self.open_transfers(&wallet.id).await?;
        let spent = self.unbooked_spending(total).await?;
        let is_bitcoin = matches!(wallet.chain, Chain::Bitcoin(_));
        let mut room = if is_bitcoin {
            MAX_CONSOLIDATED_COINS
        } else {
            MAX_OPEN.saturating_sub(open.senders.len())
        };

        // The coins of these addresses pay for their tokens. Sweeping them would only cause top-ups.
        let mut with_tokens = BTreeSet::new();
        for (index, &(asset, threshold)) in wallet.thresholds.iter().enumerate() {
            let (mut due, mut holders) = (BTreeSet::new(), BTreeSet::new());
            let select = |it: &FundedAddress| {
                if it.amount <= threshold {
                    return false;
                }
                let is_stuck = open.stuck.contains(&(it.child, asset));
                if asset != Asset::Native && !is_stuck {
                    holders.insert(it.child);
                }
                let reason = if it.is_marked {
                    SkipReason::Marked
                } else if is_stuck || open.has_consolidation || open.senders.contains(&it.child) {
                    SkipReason::OpenTransfer
                } else if spent.contains(&(it.child, asset)) {
                    SkipReason::AlreadySwept
                } else if asset == Asset::Native && with_tokens.contains(&it.child) {
                    SkipReason::TokensFirst
                } else {
                    due.insert(it.child);
                    return true;
                };
                summary.skip(reason, &wallet.id, [it.child]);
                false
            };

            // One asset's backlog must not hold up the others.
            let reserved = wallet
                .thresholds
                .len()
                .saturating_sub(index)
                .saturating_sub(1)
                .saturating_mul(CONCURRENCY);
            let share = room.saturating_sub(reserved).max(room.div_ceil(wallet.thresholds.len()));
            let stuck = open.stuck.iter().filter(|it| it.1 == asset).count();
            let share = share.saturating_sub(stuck);

            let addresses =
                funded_addresses(&self.client, (&wallet.id, asset), share, select).await?;
            let chosen = BTreeSet::from_iter(children(&addresses));
            summary.skip(SkipReason::Deferred, &wallet.id, due.difference(&chosen).copied());
            // No coins wait for the backlog of a token that is stuck.
            holders.retain(|it| stuck == 0 || chosen.contains(it) || !due.contains(it));
            if addresses.is_empty() {
                with_tokens.append(&mut holders);
                continue;
            }

            let target =
                Target { wallet: wallet.id.clone(), chain: wallet.chain, asset, threshold };
            // One quote shows that the relayer answers, and rules out amounts that are far too low.
            let quote = match new_quote(&self.client, &wallet.id, asset, QUOTE_WAIT).await {
                Ok(quote) => quote,
                Err(error) => {
                    summary.add_failure(&wallet.id, error.into());
                    continue;
                }
            };

            if is_bitcoin {
                self.consolidate(&target, &addresses, quote, summary).await?;
            } else {
                let (sent, stuck) = self.sweep_each(&target, addresses, quote, summary).await?;
                room = room.saturating_sub(sent);
                with_tokens.extend(holders.difference(&stuck).copied());
            }
        }
        Ok(())
    }

    async fn open_transfers(&self, wallet: &str) -> Result<OpenTransfers, Fail> {
        let mut query = TransferQuery::default();
        (query.state, query.wallet, query.limit) =
            ("open".to_owned(), wallet.to_owned(), MAX_LISTED);
        let mut open = OpenTransfers::default();
        for status in read_pages(&self.client, query).await?.0.iter().filter(|it| is_open(it)) {
            let child = WalletSelector::parse(&status.wallet).ok().and_then(|it| it.child);
            let is_stuck = status.transaction_hash.is_empty()
                && status.problem.as_deref().is_some_and(|it| TOKEN_PROBLEMS.contains(&it));
            match Asset::parse(&status.asset).ok().filter(|it| is_stuck && *it != Asset::Native) {
                Some(token) => open.stuck.extend(child.map(|it| (it, token))),
                None => open.senders.extend(child),
            }
            open.has_consolidation |= consolidation_threshold(&status.idempotency_key).is_some()
                && status.initiator == self.initiator.id;
        }
        Ok(open)
    }

    /// Returns the deposit addresses and assets of the final transfers that the books lack. What
    /// those addresses hold by now may be a deposit that is not screened.
    async fn unbooked_spending(&self, books: &WalletTotal) -> Result<BTreeSet<(u32, Asset)>, Fail> {
        let mut query = TransferQuery::default();
        (query.state, query.wallet, query.limit) =
            ("final".to_owned(), books.wallet.clone(), PAGE_SIZE);
        let mut spent = BTreeSet::new();
        for _ in 0..MAX_LISTED / PAGE_SIZE {
            let mut page = self.client.list_transfers(&query).await?;
            page.transfers.retain(|it| it.chain == books.chain && it.block > Some(books.block));
            spent.extend(page.transfers.iter().filter_map(|it| {
                WalletSelector::parse(&it.wallet).ok()?.child.zip(Asset::parse(&it.asset).ok())
            }));
            if page.transfers.is_empty() || page.next.is_empty() {
                break;
            }
            query.page = page.next;
        }
        Ok(spent)
    }

    /// Returns the amount and the fee cap for sweeping a balance, unless the amount of a coin is
    /// below its cap. The remainder of a sweep is below that cap too, so it is not swept again.
    fn terms(&self, target: &Target, quote: Quote) -> Result<Option<(Amount, Amount)>, Fail> {
        let fee_cap =
            quote.sweep_fee_cap(policy_wallet(&self.policy, &target.wallet)?, target.asset);
        let amount = quote.spendable(target.asset, fee_cap);
        Ok((target.asset != Asset::Native || amount >= fee_cap).then_some((amount, fee_cap)))
    }

    /// Sweeps each address by itself. Returns the number of new transfers, and the addresses whose
    /// sweeps are denied or have failed.
    async fn sweep_each(
        self: &Arc<Self>,
        target: &Target,
        mut addresses: Vec<FundedAddress>,
        quote: Quote,
        summary: &mut Summary,
    ) -> Result<(usize, BTreeSet<u32>), Fail> {
        let is_too_small = |it: &mut FundedAddress| {
            !matches!(self.terms(target, Quote { balance: it.amount, ..quote }), Ok(Some(_)))
        };
        let too_small = addresses.extract_if(.., is_too_small).map(|it| it.child);
        summary.skip(SkipReason::FeeTooHigh, &target.wallet, too_small);

        let (mut sent, mut stuck) = (0_usize, BTreeSet::new());
        let mut chunks = addresses.chunks(CONCURRENCY);
        for chunk in chunks.by_ref() {
            let mut tasks = JoinSet::new();
            for address in chunk.iter().cloned() {
                let (pass, target) = (Arc::clone(self), target.clone());
                tasks.spawn(async move {
                    let account = format!("{}/{}", target.wallet, address.child);
                    let result = pass.sweep_address(&target, &account, &address).await;
                    (address.child, account, result)
                });
            }
            let (mut results, mut failures) = (tasks.join_all().await, 0_usize);
            results.sort_by_key(|(child, ..)| *child);
            for (child, account, result) in results {
                match result {
                    Ok(Ok(sweep)) => {
                        let counter = if sweep.is_denied() { &mut failures } else { &mut sent };
                        *counter = counter.saturating_add(1);
                        stuck.extend(sweep.is_denied().then_some(child));
                        summary.add(sweep);
                    }
                    Ok(Err(reason)) => {
                        stuck.extend((reason == SkipReason::FailedEarlier).then_some(child));
                        summary.skip(reason, &target.wallet, [child]);
                    }
                    Err(fail) => {
                        failures = failures.saturating_add(1);
                        stuck.insert(child);
                        summary.add_failure(&account, fail);
                    }
                }
            }
            // The others would meet the same missing rule or outage.
            if failures == CONCURRENCY {
                break;
            }
        }
        summary.skip(SkipReason::Deferred, &target.wallet, chunks.flat_map(children));
        Ok((sent, stuck))
    }

    async fn sweep_address(
        &self,
        target: &Target,
        account: &str,
        address: &FundedAddress,
    ) -> Result<Result<Sweep, SkipReason>, Fail> {
        let now_ms = now_ms()?;
        let base = base_key(account, &target.asset.to_string(), &address.latest_row, now_ms);
        let key = match next_key(&self.client, &self.initiator.id, &base, now_ms).await? {
            Ok(key) => key,
            Err(reason) => return Ok(Err(reason)),
        };
        // The books lack the latest spending, and the chain has deposits that are not screened yet.
        let quote = new_quote(&self.client, account, target.asset, QUOTE_WAIT).await?;
        let balance = quote.balance.min(address.amount);
        if balance <= target.threshold {
            return Ok(Err(SkipReason::AlreadySwept));
        }
        let Some((amount, fee_cap)) = self.terms(target, Quote { balance, ..quote })? else {
            return Ok(Err(SkipReason::FeeTooHigh));
        };
        let mut transfer = self.transfer(target, account, (amount, fee_cap), key).await?;
        transfer.lifetime = self.lifetime.of(LIFETIME, account, &self.initiator.id);
        self.submit(target, &transfer, (amount, 1)).await.map(Ok)
    }

    /// Submits the one transfer to which the relayer adds the coins of all these addresses.
    async fn consolidate(
        &self,
        target: &Target,
        addresses: &[FundedAddress],
        quote: Quote,
        summary: &mut Summary,
    ) -> Result<(), Fail> {
        let wallet = policy_wallet(&self.policy, &target.wallet)?;
        let (worthwhile, too_small): (Vec<_>, Vec<_>) =
            addresses.iter().cloned().partition(|it| it.amount > quote.fee_cap(wallet, 1));
        summary.skip(SkipReason::FeeTooHigh, &target.wallet, children(&too_small));

        let total =
            worthwhile.iter().map(|it| it.amount).fold(Amount::ZERO, Amount::saturating_add);
        let (count, amount) = (worthwhile.len(), Amount::from_u64(CONSOLIDATION_AMOUNT));
        let fee_cap = quote.fee_cap(wallet, count);
        if total <= amount.saturating_add(fee_cap) {
            summary.skip(SkipReason::FeeTooHigh, &target.wallet, children(&worthwhile));
            return Ok(());
        }

        let (rows, now_ms) =
            (Vec::from_iter(addresses.iter().map(|it| it.latest_row.as_str())), now_ms()?);
        let name = base_key(&target.wallet, &target.asset.to_string(), &rows.join(","), now_ms);
        let base = consolidation_key(target.threshold, &name);
        match next_key(&self.client, &self.initiator.id, &base, now_ms).await? {
            Ok(key) => {
                let mut transfer =
                    self.transfer(target, &target.wallet, (amount, fee_cap), key).await?;
                transfer.lifetime =
                    self.lifetime.of(CONSOLIDATION_LIFETIME, &target.wallet, &self.initiator.id);
                "Sweep: the relayer adds deposit coins, which return as change"
                    .clone_into(&mut transfer.note);
                summary.add(self.submit(target, &transfer, (total, count)).await?);
            }
            Err(reason) => summary.skip(reason, &target.wallet, children(&worthwhile)),
        }
        Ok(())
    }

    /// Describes a transfer to the wallet's main address.
    async fn transfer(
        &self,
        target: &Target,
        account: &str,
        (amount, fee_cap): (Amount, Amount),
        key: String,
    ) -> Result<Transfer, Fail> {
        let main = self.client.wallet(&target.wallet).await?.address;
        let amount = written_amount(&self.policy, target.chain, target.asset, amount);
        let mut transfer = Transfer::new(account, amount, main, key, &self.initiator.id);
        transfer.fee_cap = fee_cap.to_string();
        Ok(transfer)
    }

    /// Sends a transfer that sweeps an amount from a number of addresses, unless this is a dry run.
    async fn submit(
        &self,
        target: &Target,
        transfer: &Transfer,
        (amount, addresses): (Amount, usize),
    ) -> Result<Sweep, Fail> {
        let status = if self.is_dry_run {
            None
        } else {
            Some(self.client.send_transfer(transfer, &*self.initiator.key).await?)
        };
        Ok(Sweep {
            wallet: transfer.wallet.clone(),
            asset: target.asset,
            amount,
            amount_text: written_amount(&self.policy, target.chain, target.asset, amount),
            addresses,
            status,
        })
    }
}
