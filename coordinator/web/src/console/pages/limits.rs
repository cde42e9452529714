//! The overview's table of rolling limits, with a chart of the selected one.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use askama::Template;
use quorate_coordinator_engine::api::{Spending, Usage};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    document::{Document, Limit, Rule, Scope, Wallet},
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
    position: usize,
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
struct ScopedCounter<'d> {
    counter: &'d LimitCounter,
    /// `None` for all wallets on the chain.
    wallet: Option<&'d Wallet>,
    chain: Chain,
    asset: Option<Asset>,
}

impl<'d> ScopedCounter<'d> {
    /// Reads a counter's scope, such as `wallet/ID/ASSET`. Returns `None` if it is no wallet or chain.
    fn new(document: &'d Document, counter: &'d LimitCounter) -> Option<Self> {
        let mut parts = counter.scope().splitn(3, '/');
        let kind = parts.next()?;
        let owner = parts.next()?;
        let asset = Asset::parse(parts.next()?).ok();
        if kind != "wallet" {
            return Some(Self { counter, wallet: None, chain: Chain::parse(owner).ok()?, asset });
        }
        let wallet = display::wallet(document, owner)?;
        Some(Self { counter, wallet: Some(wallet), chain: wallet.chain, asset })
    }

    /// Returns the maximum that a rule sets for this counter. Several rules can share a counter.
    fn maximum(&self, document: &Document, rule: &Rule) -> Option<Amount> {
        let is_counted = |id: &WalletId| match self.wallet {
            Some(wallet) => wallet.id == *id,
            None => document.wallets().get(id).is_some_and(|wallet| wallet.chain == self.chain),
        };
        if rule.matches.wallets.as_ref().is_some_and(|ids| !ids.iter().any(is_counted)) {
            return None;
        }

        let scope = if self.wallet.is_some() { Scope::Wallet } else { Scope::Asset };
        let window = Some(self.counter.window());
        let is_own = |limit: &&Limit| {
            limit.scope == scope && limit.asset == self.asset && limit.window == window
        };
        let maximum = |limit: &Limit| match self.counter.counted() {
            CountedQuantity::Amounts => limit.max,
            CountedQuantity::Requests => limit.count.map(|count| Amount::from_u64(count.into())),
        };
        rule.limits.iter().filter(is_own).filter_map(maximum).min()
    }

    fn format(&self, t: Text, document: &Document, amount: Amount) -> String {
        match (self.counter.counted(), self.asset) {
            (CountedQuantity::Amounts, Some(asset)) => {
                display::amount(document, self.chain, asset, amount)
            }
            (_, Some(asset)) => {
                let name = display::asset(document, self.chain, asset);
                t.fill("value.of", &[&t.count("value.payments", amount), &name])
            }
            (_, None) => t.count("value.payments", amount),
        }
    }

    /// Returns one row for each maximum that rules set for this counter.
    fn rows(&self, t: Text, document: &Document, position: usize, usage: &Usage) -> Vec<LimitRow> {
        let mut maxima = BTreeMap::<Amount, Vec<&RuleId>>::new();
        for rule in document.rules().iter().chain(document.bounds()) {
            if let Some(most) = self.maximum(document, rule) {
                maxima.entry(most).or_default().push(&rule.id);
            }
        }

        let used = usage.used();
        let format = |amount| self.format(t, document, amount);
        let window = display::period(t, self.counter.window());
        let row = |(most, rules): (Amount, Vec<&RuleId>)| {
            let percent = display::percent(used, most);
            Some(LimitRow {
                id: format!("{:.16}-{}", hex::encode(self.counter.digest()), rules.first()?),
                position,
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
        let t = visit.guest.t;
        let policy = Arc::clone(&visit.policy);
        let mut all = run_blocking(move || standing(policy.document())).await?;
        all.retain(|counter, _| !counter.is_budget());
        let next = Some(first.saturating_add(COUNTERS)).filter(|next| *next < all.len());
        let previous = (first > 0).then(|| first.saturating_sub(COUNTERS));

        let counters = Vec::from_iter(all.into_keys().skip(first).take(COUNTERS));
        let spending = visit.calls.spending(counters.clone()).await?;
        let counters = Vec::from_iter(counters.into_iter().zip(spending));
        let policy = Arc::clone(&visit.policy);
        let table = run_blocking(move || Self::new(t, policy.document(), &counters, selected));
        Ok(Self { first, previous, next, ..table.await? })
    }

    fn new(
        t: Text,
        document: &Document,
        counters: &[(LimitCounter, Spending)],
        selected: Option<String>,
    ) -> Self {
        let mut rows = Vec::new();
        for (position, (counter, spending)) in counters.iter().enumerate() {
            if let Some(scoped) = ScopedCounter::new(document, counter) {
                rows.extend(scoped.rows(t, document, position, &spending.usage));
            }
        }
        rows.sort_by_key(|row| Reverse(row.percent));

        let chosen = selected.and_then(|id| rows.iter().find(|row| row.id == id));
        let chosen = chosen.filter(|row| row.percent > 0).or_else(|| rows.first());
        let chart = chosen.and_then(|row| {
            let (counter, spending) = counters.get(row.position)?;
            let scoped = ScopedCounter::new(document, counter)?;
            let format = |amount| Rounded::new(&scoped.format(t, document, amount));
            let title = t.fill("overview.spending", &[&row.rules, &row.scope, &row.name]);
            Some((Chart::new(spending, counter.window(), format)?, title))
        });
        let selected = chosen.map(|row| row.id.clone()).unwrap_or_default();
        let is_reduced = rows.iter().any(|row| row.is_reduced);
        Self { t, rows, is_reduced, chart, selected, first: 0, previous: None, next: None }
    }
}
