//! The balances from which a waiting payment would be paid, according to the books.

use std::collections::BTreeMap;

use quorate_coordinator_store::store::search::Payment;
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::Wallet,
    wallet_selector::WalletSelector,
};
use quorate_proto::{
    books::SignedAmount,
    v1::{self, AddressBalancesQuery},
};

use crate::console::{
    books,
    display::{self, Time},
    outgoing::pools_coins,
    rounded::Rounded,
    visit::Visit,
};

/// Maximum tokens listed. The shortfall covers all.
const TOKENS: usize = 8;

pub(super) struct Funds {
    /// The names of the paid assets and the fee's coin, each with its balance. The watcher may not
    /// follow an asset or address that its books lack, so that is `None` and not zero.
    pub(super) balances: Vec<(String, Option<Rounded>)>,
    /// Whether a balance is less than the amount, without the fee.
    pub(super) has_shortfall: bool,
    /// The time of the last block in the books.
    pub(super) time: Time,
    pub(super) silent_since: Option<Time>,
}

/// The balances from which one wallet selector pays.
pub(super) struct SenderBalances {
    chain: Chain,
    by_asset: BTreeMap<String, SignedAmount>,
    time: Time,
    silent_since: Option<Time>,
}

impl SenderBalances {
    /// Returns `None` if the wallet's chain has no books.
    pub(super) async fn load(visit: &Visit, selector: &str) -> Result<Option<Self>, v1::Failure> {
        let Some(wallet) = display::wallet(visit.document(), selector) else { return Ok(None) };
        let Some(status) = visit.calls.books_status().await? else { return Ok(None) };
        let Some(progress) = status.chain(&wallet.chain.to_string()) else { return Ok(None) };
        Ok(Some(Self {
            chain: wallet.chain,
            by_asset: sender_balances(visit, wallet, selector).await?,
            time: Time::at(progress.block_ms),
            silent_since: books::silent_since(&status),
        }))
    }

    fn of(&self, asset: Asset) -> Option<SignedAmount> {
        self.by_asset.get(&asset.to_string()).copied()
    }

    /// Returns whether a balance is less than a payment's amount, without the fee.
    pub(super) fn lacks(&self, payment: &Payment) -> bool {
        paid_amounts(payment).into_iter().any(|(asset, amount)| {
            self.of(asset).unwrap_or_default().saturating_sub(amount.into()).is_negative()
        })
    }
}

fn paid_amounts(payment: &Payment) -> BTreeMap<Asset, Amount> {
    let mut amounts = BTreeMap::new();
    for transfer in payment.transfers.iter().filter(|transfer| display::is_payment(transfer.kind)) {
        let sum = amounts.entry(transfer.asset).or_insert(Amount::ZERO);
        *sum = sum.saturating_add(transfer.amount);
    }
    amounts
}

impl Funds {
    /// Returns `None` if the payment's chain has no books.
    pub(super) async fn load(
        visit: &Visit,
        selector: &str,
        payment: &Payment,
    ) -> Result<Option<Self>, v1::Failure> {
        let Some(sender) = SenderBalances::load(visit, selector).await? else { return Ok(None) };
        let document = visit.document();
        let row = |asset: Asset| {
            let round = |amount| Rounded::balance(document, (sender.chain, asset), amount);
            (display::asset(document, sender.chain, asset), sender.of(asset).map(round))
        };

        let tokens = paid_amounts(payment).into_keys().filter(|asset| *asset != Asset::Native);
        Ok(Some(Self {
            balances: tokens.take(TOKENS).chain([Asset::Native]).map(row).collect(),
            has_shortfall: sender.lacks(payment),
            time: sender.time,
            silent_since: sender.silent_since,
        }))
    }
}

/// Returns the balances, by asset, of only those addresses from which a selector pays.
async fn sender_balances(
    visit: &Visit,
    wallet: &Wallet,
    selector: &str,
) -> Result<BTreeMap<String, SignedAmount>, v1::Failure> {
    if let Ok(WalletSelector { child: Some(child), .. }) = WalletSelector::parse(selector) {
        let wallet = format!("{}/{child}", wallet.id);
        let query = AddressBalancesQuery { wallet, ..Default::default() };
        let rows = visit.calls.address_balances(query).await?.balances.into_iter();
        let parsed =
            rows.filter_map(|row| Some((row.asset, SignedAmount::parse(&row.amount).ok()?)));
        return Ok(parsed.collect());
    }

    let mut totals = visit.calls.wallet_totals(Some(wallet.id.to_string())).await?;
    totals.retain(|total| Chain::parse(&total.chain).ok() == Some(wallet.chain));
    let balances = totals.into_iter().map(|total| {
        // Pooled coins pay from any address unless they are held. Otherwise only the main one pays.
        let excluded = if pools_coins(wallet) { total.held } else { total.at_deposit_addresses };
        (total.asset, total.amount.saturating_sub(excluded))
    });
    Ok(balances.collect())
}
