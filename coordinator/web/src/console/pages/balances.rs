//! The overview's totals per asset: from the books, and for chains without books from the relayers'
//! reports.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use quorate_coordinator_engine::{api::books::WalletTotal, clock};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, children::children_of, relayer},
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
        let (t, document, now_ms) = (visit.guest.t, visit.document(), clock::now_ms());
        let status = visit.calls.books_status().await?;
        let totals = visit.calls.wallet_totals(None).await?;
        let has_books =
            |chain: Chain| status.as_ref().is_some_and(|it| it.chain(&chain.to_string()).is_some());

        let mut holdings = BTreeMap::<_, Vec<Holding>>::new();
        for total in totals.iter().filter(|total| !total.amount.is_zero()) {
            // The rows of a chain that the watcher no longer follows are out of date.
            let asset = books::asset(&total.chain, &total.asset).filter(|it| has_books(it.0));
            let Some(asset) = asset else { continue };
            holdings.entry(asset).or_default().push(Holding {
                wallet: total.wallet.clone(),
                amount: total.amount,
                at_deposit_addresses: Some(total.at_deposit_addresses),
                is_stale: false,
            });
        }

        let mut reports = Vec::new();
        for report in visit.calls.balances("").await?.balances {
            let Some((asset, amount)) = reported(document, &report) else { continue };
            if has_books(asset.0) {
                continue;
            }
            holdings.entry(asset).or_default().push(Holding {
                wallet: report.wallet.clone(),
                amount: amount.into(),
                at_deposit_addresses: None,
                is_stale: now_ms.saturating_sub(report.reported_ms) > STALE_MS,
            });
            reports.push((asset.0, report));
        }

        let mut unknown = BTreeSet::from_iter(display::chains(document));
        unknown.retain(|chain| !has_books(*chain) && reports.iter().all(|(it, _)| it != chain));
        let mut warnings = warnings(t, document, &totals);
        let omitted_warnings = warnings.len().saturating_sub(WARNINGS);
        warnings.truncate(WARNINGS);
        let share = WALLETS.checked_div(holdings.len()).unwrap_or_default().max(1);
        let omitted = holdings.values().map(|all| all.len().saturating_sub(share));

        Ok(Self {
            t,
            has_relayer: relayer::relayers(document).next().is_some(),
            books: status.as_ref().map(|it| BooksSource::new(t, it, it.chains.iter())),
            reports: reports.iter().map(|(_, it)| it.reported_ms).min().map(|ms| ReportsSource {
                relayers: reports.iter().map(|(_, it)| it.reported_by.clone()).collect(),
                networks: reports.iter().map(|(chain, _)| display::network(*chain)).collect(),
                oldest: Time::at(ms),
            }),
            unknown_networks: unknown.into_iter().map(display::network).collect(),
            warnings,
            omitted_warnings,
            omitted_wallets: omitted.sum(),
            assets: holdings.into_iter().map(|it| asset_total(document, it, share)).collect(),
        })
    }
}

fn reported(document: &Document, report: &v1::Balance) -> Option<((Chain, Asset), Amount)> {
    let chain = display::wallet(document, &report.wallet)?.chain;
    Some(((chain, Asset::parse(&report.asset).ok()?), Amount::parse(&report.amount).ok()?))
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
        let has_children = wallet.and_then(|it| children_of(document, &it.id)).is_some();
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
        total: format(holdings.iter().map(|it| it.amount).sum()),
        at_deposit_addresses: unless_zero(
            holdings.iter().filter_map(|it| it.at_deposit_addresses).sum(),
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
    // Differences at two addresses can cancel in the sum.
    let unexplained = totals.iter().filter(|it| it.unexplained_addresses > 0);
    let held = totals.iter().filter(|it| !it.held.is_zero());
    let unexplained =
        unexplained.filter_map(|it| warning(it, Tone::Bad, "books.unexplained", it.unexplained));
    unexplained
        .chain(held.filter_map(|it| warning(it, Tone::Wait, "books.held", it.held)))
        .collect()
}
