//! The overview's table of rolling limits, with a chart of the selected one.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use askama::Template;
use quorate_coordinator_engine::api::{Spending, Usage};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, Limit, Rule, Scope, Wallet, units::format::format_amount},
    id::{RuleId, WalletId},
    limit_counter::{CountedQuantity, LimitCounter, standing},
};

use super::chart::Chart;
use crate::{
    console::{
        display::{self, Tone},
        rounded::Rounded,
        run_blocking,
        text::Text,
        visit::Visit,
    },
    http::Problem,
};

/// Limit counters per page.
const COUNTERS: usize = 24;

#[derive(Template)]
#[template(path = "limits.html")]
pub(super) struct Limits {
    t: Text,
    rows: Vec<LimitRow>,
    /// Whether less is left of a limit than its use explains.
    is_reduced: bool,
    /// The chart, and the title of its limit.
    chart: Option<(Chart, String)>,
    /// The id of the row whose chart is shown.
    selected: String,
    first: usize,
    previous: Option<usize>,
    next: Option<usize>,
}

struct LimitRow {
    id: String,
    /// The position of its counter on this page.
    counter: usize,
    /// The rules that set this limit.
    rules: String,
    scope: String,
    name: String,
    percent: usize,
    tone: Tone,
    used: Rounded,
    left: Rounded,
    is_reduced: bool,
}

/// A limit counter that applies to a wallet or to a whole chain.
struct Counter<'d> {
    meter: &'d LimitCounter,
    /// `None` for all wallets on the chain.
    wallet: Option<&'d Wallet>,
    chain: Chain,
    asset: Option<Asset>,
}

impl<'d> Counter<'d> {
    fn new(document: &'d Document, meter: &'d LimitCounter) -> Option<Self> {
        let mut parts = meter.scope().splitn(3, '/');
        let (kind, owner, asset) = (parts.next()?, parts.next()?, Asset::parse(parts.next()?).ok());
        if kind != "wallet" {
            return Some(Self { meter, wallet: None, chain: Chain::parse(owner).ok()?, asset });
        }
        let wallet = display::wallet(document, owner)?;
        Some(Self { meter, wallet: Some(wallet), chain: wallet.chain, asset })
    }

    /// Returns the maximum that a rule sets for this counter. Several rules can share a counter.
    fn maximum(&self, document: &Document, rule: &Rule) -> Option<Amount> {
        let scope = if self.wallet.is_some() { Scope::Wallet } else { Scope::Asset };
        let counts = |limit: &&Limit| {
            (limit.scope, limit.asset, limit.window)
                == (scope, self.asset, Some(self.meter.window()))
        };
        let maxima =
            rule.limits.iter().filter(counts).filter_map(|limit| match self.meter.counted() {
                CountedQuantity::Amounts => limit.max,
                CountedQuantity::Requests => {
                    limit.count.map(|count| Amount::from_u64(count.into()))
                }
            });
        let is_counted = |id: &WalletId| match self.wallet {
            Some(wallet) => wallet.id == *id,
            None => document.wallets().get(id).is_some_and(|it| it.chain == self.chain),
        };
        maxima
            .min()
            .filter(|_| rule.matches.wallets.as_ref().is_none_or(|it| it.iter().any(is_counted)))
    }

    fn format(&self, t: Text, document: &Document, amount: Amount) -> String {
        match (self.meter.counted(), self.asset) {
            (CountedQuantity::Amounts, Some(asset)) => {
                format_amount(document, self.chain, asset, amount)
            }
            (_, Some(asset)) => {
                let name = display::asset(document, self.chain, asset);
                t.fill("value.of", &[&t.count("value.payments", amount), &name])
            }
            (_, None) => t.count("value.payments", amount),
        }
    }

    /// Returns one row for each maximum that rules set for this counter.
    fn rows(&self, t: Text, document: &Document, counter: usize, usage: &Usage) -> Vec<LimitRow> {
        let mut maxima = BTreeMap::<Amount, Vec<&RuleId>>::new();
        for rule in document.rules().iter().chain(document.bounds()) {
            if let Some(most) = self.maximum(document, rule) {
                maxima.entry(most).or_default().push(&rule.id);
            }
        }

        let used = usage.used();
        let format = |amount| self.format(t, document, amount);
        let window = display::period(t, self.meter.window());
        let row = |(most, rules): (Amount, Vec<&RuleId>)| {
            let percent = display::percent(used, most);
            Some(LimitRow {
                id: format!("{:.16}-{}", hex::encode(self.meter.digest()), rules.first()?),
                counter,
                rules: t.list(rules),
                scope: self.wallet.map_or_else(
                    || t.one("overview.all_wallets", display::network(self.chain)),
                    |wallet| wallet.id.to_string(),
                ),
                name: t.fill("overview.limit", &[&format(most), &window]),
                percent,
                tone: Tone::of_use(percent),
                used: Rounded::new(&format(used)),
                left: Rounded::new(&format(usage.left(most))),
                is_reduced: usage.is_reduced(most),
            })
        };
        maxima.into_iter().filter_map(row).collect()
    }
}

impl Limits {
    /// Lists the counters from `first`, and charts the row `selected` or else the most used one.
    pub(super) async fn load(
        visit: &Visit,
        first: usize,
        selected: Option<String>,
    ) -> Result<Self, Problem> {
        let (t, policy) = (visit.guest.t, Arc::clone(&visit.policy));
        let mut all = run_blocking(move || standing(policy.document())).await?;
        all.retain(|counter, _| !counter.is_budget());
        let next = Some(first.saturating_add(COUNTERS)).filter(|next| *next < all.len());
        let meters = Vec::from_iter(all.into_keys().skip(first).take(COUNTERS));
        let spending = visit.calls.spending(meters.clone()).await?;
        let (policy, counters) = (Arc::clone(&visit.policy), meters.into_iter().zip(spending));
        let counters = Vec::from_iter(counters);
        let table = run_blocking(move || Self::new(t, policy.document(), &counters, selected));
        let previous = (first > 0).then(|| first.saturating_sub(COUNTERS));
        Ok(Self { first, previous, next, ..table.await? })
    }

    fn new(
        t: Text,
        document: &Document,
        counters: &[(LimitCounter, Spending)],
        selected: Option<String>,
    ) -> Self {
        let rows = counters.iter().enumerate().filter_map(|(at, (meter, spending))| {
            Some(Counter::new(document, meter)?.rows(t, document, at, &spending.usage))
        });
        let mut rows = Vec::from_iter(rows.flatten());
        rows.sort_by_key(|row| Reverse(row.percent));
        let chosen = selected.and_then(|id| rows.iter().find(|row| row.id == id));
        let chosen = chosen.filter(|row| row.percent > 0).or_else(|| rows.first());
        let chart = chosen.and_then(|row| {
            let (meter, spending) = counters.get(row.counter)?;
            let counter = Counter::new(document, meter)?;
            let format = |amount| Rounded::new(&counter.format(t, document, amount));
            let title = t.fill("overview.spending", &[&row.rules, &row.scope, &row.name]);
            Some((Chart::new(spending, meter.window(), format)?, title))
        });
        let selected = chosen.map(|row| row.id.clone()).unwrap_or_default();
        let is_reduced = rows.iter().any(|row| row.is_reduced);
        Self { t, rows, is_reduced, chart, selected, first: 0, previous: None, next: None }
    }
}
