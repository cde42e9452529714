//! The overview's totals per asset: from the books, and for chains without books from the relayers'
//! reports.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use quorate_coordinator_engine::{api::books::WalletTotal, clock};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, Wallet, children::children_of, relayer},
};
use quorate_proto::{books::SignedAmount, v1};

use crate::{
    console::{
        books::{self, BooksSource},
        display::{self, Time, Tone},
        rounded::Rounded,
        text::Text,
        visit::Visit,
    },
    http::Problem,
};

/// Maximum wallets listed, over all assets. Totals include the others.
const WALLETS: usize = 200;
/// Maximum warnings listed.
const WARNINGS: usize = 10;
/// The age from which a reported balance is marked as out of date: ten minutes.
const STALE_MS: u64 = 600_000;

#[derive(Template)]
#[template(path = "balances.html")]
pub(super) struct Balances {
    t: Text,
    has_relayer: bool,
    books: Option<BooksSource>,
    reports: Option<ReportsSource>,
    /// The networks of wallets that have neither books nor reports.
    unknown_networks: BTreeSet<String>,
    warnings: Vec<Warning>,
    omitted_warnings: usize,
    assets: Vec<AssetTotal>,
    omitted_wallets: usize,
}

/// The source of the balances that are not in the books.
struct ReportsSource {
    relayers: BTreeSet<String>,
    networks: BTreeSet<String>,
    oldest: Time,
}

struct Warning {
    tone: Tone,
    text: String,
    statement: String,
}

/// One wallet's balance of one asset.
struct Holding {
    wallet: String,
    amount: SignedAmount,
    /// `None` for a relayer's report, which lacks deposit addresses.
    at_deposit_addresses: Option<SignedAmount>,
    is_stale: bool,
}

struct AssetTotal {
    id: String,
    name: String,
    network: String,
    total: Rounded,
    at_deposit_addresses: Option<Rounded>,
    /// Whether one wallet holds all of it, so that the wallet's row is also the total.
    has_one_wallet: bool,
    wallets: Vec<WalletRow>,
}

struct WalletRow {
    wallet: String,
    path: String,
    total: Rounded,
    at_deposit_addresses: Option<Rounded>,
    /// Whether the wallet has deposit addresses that the total omits.
    is_incomplete: bool,
    is_stale: bool,
}

impl Balances {
    pub(super) async fn load(visit: &Visit) -> Result<Self, Problem> {
        let t = visit.guest.t;
        let document = visit.document();
        let now_ms = clock::now_ms();
        let status = visit.calls.books_status().await?;
        let totals = visit.calls.wallet_totals(None).await?;
        let has_books = |chain: Chain| {
            status.as_ref().is_some_and(|status| status.chain(&chain.to_string()).is_some())
        };

        let mut holdings = BTreeMap::<_, Vec<Holding>>::new();
        for total in totals.iter().filter(|total| !total.amount.is_zero()) {
            // The rows of a chain that the watcher no longer follows are out of date.
            if let Some((chain, asset)) = books::asset(&total.chain, &total.asset)
                && has_books(chain)
            {
                holdings.entry((chain, asset)).or_default().push(Holding {
                    wallet: total.wallet.clone(),
                    amount: total.amount,
                    at_deposit_addresses: Some(total.at_deposit_addresses),
                    is_stale: false,
                });
            }
        }

        let mut unknown_chains: BTreeSet<_> =
            display::chains(document).filter(|chain| !has_books(*chain)).collect();
        let mut reports = Vec::new();
        for report in visit.calls.balances("").await?.balances {
            if let Some(&Wallet { chain, .. }) = display::wallet(document, &report.wallet)
                && !has_books(chain)
                && let Ok(asset) = Asset::parse(&report.asset)
                && let Ok(amount) = Amount::parse(&report.amount)
            {
                holdings.entry((chain, asset)).or_default().push(Holding {
                    wallet: report.wallet.clone(),
                    amount: amount.into(),
                    at_deposit_addresses: None,
                    is_stale: now_ms.saturating_sub(report.reported_ms) > STALE_MS,
                });
                unknown_chains.remove(&chain);
                reports.push((chain, report));
            }
        }

        let mut warnings = warnings(t, document, &totals);
        let omitted_warnings = warnings.len().saturating_sub(WARNINGS);
        warnings.truncate(WARNINGS);
        let wallets_per_asset = WALLETS.checked_div(holdings.len()).unwrap_or_default().max(1);
        let omitted = holdings.values().map(|all| all.len().saturating_sub(wallets_per_asset));

        Ok(Self {
            t,
            has_relayer: relayer::relayers(document).next().is_some(),
            books: status.as_ref().map(|status| BooksSource::new(t, status, status.chains.iter())),
            reports: ReportsSource::new(&reports),
            unknown_networks: unknown_chains.into_iter().map(display::network).collect(),
            warnings,
            omitted_warnings,
            omitted_wallets: omitted.sum(),
            assets: holdings
                .into_iter()
                .map(|held| asset_total(document, held, wallets_per_asset))
                .collect(),
        })
    }
}

impl ReportsSource {
    /// Returns `None` if there are no reports.
    fn new(reports: &[(Chain, v1::Balance)]) -> Option<Self> {
        Some(Self {
            oldest: Time::at(reports.iter().map(|(_, report)| report.reported_ms).min()?),
            relayers: reports.iter().map(|(_, report)| report.reported_by.clone()).collect(),
            networks: reports.iter().map(|(chain, _)| display::network(*chain)).collect(),
        })
    }
}

/// Sums an asset's holdings, and lists the largest `listed` of them.
fn asset_total(
    document: &Document,
    ((chain, asset), mut holdings): ((Chain, Asset), Vec<Holding>),
    listed: usize,
) -> AssetTotal {
    let format = |amount| Rounded::balance(document, (chain, asset), amount);
    let unless_zero = |amount: SignedAmount| (!amount.is_zero()).then(|| format(amount));
    let row = |holding: &Holding| {
        let wallet = display::wallet(document, &holding.wallet);
        let has_children = wallet.and_then(|wallet| children_of(document, &wallet.id)).is_some();
        WalletRow {
            wallet: holding.wallet.clone(),
            path: match holding.at_deposit_addresses {
                Some(_) => books::statement_path(&holding.wallet, &asset.to_string()),
                None => format!("/console/payments?wallet={}", holding.wallet),
            },
            total: format(holding.amount),
            at_deposit_addresses: holding.at_deposit_addresses.and_then(unless_zero),
            is_incomplete: has_children && holding.at_deposit_addresses.is_none(),
            is_stale: holding.is_stale,
        }
    };

    holdings.sort_by_key(|holding| std::cmp::Reverse(holding.amount.magnitude()));
    AssetTotal {
        id: format!("{chain}/{asset}"),
        name: display::asset(document, chain, asset),
        network: display::network(chain),
        total: format(holdings.iter().map(|holding| holding.amount).sum()),
        at_deposit_addresses: unless_zero(
            holdings.iter().filter_map(|holding| holding.at_deposit_addresses).sum(),
        ),
        has_one_wallet: holdings.len() == 1,
        wallets: holdings.iter().take(listed).map(row).collect(),
    }
}

/// Returns the warnings about unexplained funds, then those about held funds. Amounts are exact.
fn warnings(t: Text, document: &Document, totals: &[WalletTotal]) -> Vec<Warning> {
    let warning = |total: &WalletTotal, tone, key, amount| {
        let amount = Rounded::balance(document, books::asset(&total.chain, &total.asset)?, amount);
        let addresses = t.count("inbox.addresses", total.unexplained_addresses);
        Some(Warning {
            tone,
            text: t.fill(key, &[&total.wallet, &amount.into_exact(), &addresses]),
            statement: books::statement_path(&total.wallet, &total.asset),
        })
    };

    let mut warnings = Vec::new();
    // Differences at two addresses can cancel in the sum.
    for total in totals.iter().filter(|total| total.unexplained_addresses > 0) {
        warnings.extend(warning(total, Tone::Bad, "books.unexplained", total.unexplained));
    }
    for total in totals.iter().filter(|total| !total.held.is_zero()) {
        warnings.extend(warning(total, Tone::Wait, "books.held", total.held));
    }
    warnings
}
