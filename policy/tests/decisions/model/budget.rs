//! Generated budgets, prices and earlier charges. They serialise as the model's input, and display
//! as TOML.

use std::fmt;

use quorate_policy::amount::Amount;
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter, LimitDemand};
use quorate_policy::time::Period;
use serde::Serialize;

use super::fixture::Generator;
use super::policy::{DenominationSpec, GROUPS, INITIATORS, PolicySpec, WALLETS};
use super::rule::{
    ConditionSpec, DestinationSpec, Names, RuleSpec, WINDOWS, initiator_pair, inline_table, pair,
    period,
};
use crate::decisions::support::{HOUR, MINUTE};

/// Amounts of budgets and prices are in 10^-18 of their unit.
const DECIMALS: u32 = 18;

/// The worth of one of the fixture's units at the lowest price.
const CURRENCY_STEP: u64 = 2;

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct BudgetSpec {
    id: String,
    pub(super) wallets: Option<Names>,
    pub(super) initiators: Option<Names>,
    pub(super) initiator_group: Option<&'static str>,
    except_to: Option<DestinationSpec>,
    per: Option<&'static str>,
    unit: Option<UnitSpec>,
    each: Option<u64>,
    max: Option<u64>,
    count: Option<u64>,
    window_ms: Option<u64>,
    ignores_other_assets: bool,
    above: Option<RuleSpec>,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
enum UnitSpec {
    Asset(String),
    Currency(&'static str),
}

#[derive(Clone, PartialEq, Serialize)]
pub(super) struct PriceSpec {
    symbol: String,
    currency: &'static str,
    ceiling: u64,
}

/// An earlier request's charge on one counter.
#[derive(Serialize)]
pub(super) struct ChargeSpec {
    counter: CounterSpec,
    amount: u64,
}

#[derive(Serialize)]
struct CounterSpec {
    budget: String,
    unit: Option<String>,
    initiator: Option<&'static str>,
    wallet: Option<&'static str>,
    quantity: &'static str,
}

impl Generator<'_> {
    /// Adds prices and one or two budgets.
    pub(super) fn add_budgets(&self, policy: &mut PolicySpec) {
        let priced = policy.denominations.iter().filter(|_| self.random.percent(85));
        policy.prices = priced.map(|it| self.price(it)).collect();
        for number in 0..=self.random.below(2) {
            let budget = self.budget(format!("budget{number}"), policy);
            policy.budgets.push(budget);
        }
        // The parser accepts a wait without an approver only under a bound. No total reaches it.
        if self.uses_time_locks(85) {
            policy.budgets.push(BudgetSpec {
                id: "cap".to_owned(),
                unit: Some(UnitSpec::Currency("USD")),
                max: Some(1_000 * CURRENCY_STEP),
                ..BudgetSpec::default()
            });
        }
    }

    fn price(&self, asset: &DenominationSpec) -> PriceSpec {
        let lowest = CURRENCY_STEP * 10_u64.pow(asset.decimals) / self.fixture.unit;
        // The addition makes charges that have to be rounded.
        let ceiling = lowest * self.random.pick(&[1, 1, 2]) + self.random.pick(&[0, 0, 1]);
        PriceSpec { symbol: asset.symbol.clone(), currency: "USD", ceiling }
    }

    fn budget(&self, id: String, policy: &PolicySpec) -> BudgetSpec {
        let random = &self.random;
        let unit = match random.below(10) {
            0..=3 => UnitSpec::Currency("USD"),
            4..=7 => UnitSpec::Asset(self.fixture.coin.to_owned()),
            _ => UnitSpec::Asset(random.pick(&policy.denominations).symbol),
        };
        let step = self.step(&unit, policy);

        BudgetSpec {
            id,
            wallets: random.percent(20).then(|| random.few(&WALLETS)),
            initiators: random.percent(15).then(|| random.few(&INITIATORS)),
            initiator_group: random.percent(15).then(|| random.pick(&GROUPS)),
            except_to: random.percent(45).then(|| self.destinations()),
            per: random.percent(40).then(|| random.pick(&["initiator", "wallet"])),
            unit: Some(unit),
            each: random.percent(35).then(|| step * random.below(6)),
            max: random.percent(70).then(|| step * (2 + random.below(7))),
            count: random.percent(35).then(|| 1 + random.below(4)),
            window_ms: Some(random.pick(&WINDOWS)),
            ignores_other_assets: random.percent(40),
            above: random.percent(70).then(|| self.above()),
        }
    }

    /// Returns the worth of one of the fixture's units, so that totals often equal a bound.
    fn step(&self, unit: &UnitSpec, policy: &PolicySpec) -> u64 {
        let UnitSpec::Asset(symbol) = unit else { return CURRENCY_STEP };
        let asset = policy.denominations.iter().find(|it| it.symbol == *symbol).unwrap();
        self.fixture.unit * 10_u64.pow(DECIMALS - asset.decimals)
    }

    fn above(&self) -> RuleSpec {
        if self.uses_time_locks(70) {
            return self.wait();
        }

        let random = &self.random;
        let groups = random.few(&GROUPS).into_iter();
        let conditions = ConditionSpec {
            require: groups.map(|group| self.requirement(group)).collect(),
            delay_ms: MINUTE * random.pick(&[0, 0, 10, 20]),
            is_delay_from_approval: true,
            ..ConditionSpec::default()
        };
        RuleSpec { conditions, ..RuleSpec::default() }
    }

    /// Changes one key of a budget, a price, or the decimals of a token.
    pub(super) fn change_budgets(&self, policy: &mut PolicySpec) {
        let random = &self.random;
        let other = self.budget(format!("budget-{}", random.below(u64::MAX)), policy);
        if policy.budgets.is_empty() || random.percent(5) {
            policy.budgets.push(other);
            return;
        }

        let index = random.index(&policy.budgets);
        let unit = policy.budgets[index].unit.as_ref();
        let step = unit.map_or(CURRENCY_STEP, |unit| self.step(unit, policy));
        let budget = &mut policy.budgets[index];
        match random.below(20) {
            0 => budget.id = other.id,
            1 => budget.wallets = random.percent(70).then(|| random.few(&WALLETS)),
            2 => budget.initiators = random.percent(70).then(|| random.few(&INITIATORS)),
            3 => budget.initiator_group = other.initiator_group,
            4 => budget.except_to = other.except_to,
            5 => budget.per = other.per,
            6 => budget.unit = other.unit,
            7 => budget.each = other.each.map(|_| step * random.below(6)),
            8 => budget.max = other.max.map(|_| step * (2 + random.below(7))),
            9 => budget.count = other.count,
            10 => budget.window_ms = other.window_ms,
            11 => budget.ignores_other_assets ^= true,
            12 => budget.above = other.above,
            13..=15 => budget.above.iter_mut().for_each(|it| self.change_approvals(it)),
            16 => drop(policy.budgets.remove(index)),
            _ => self.change_worth(policy),
        }
    }

    /// Replaces each wait without an approver with another `above`, which is usually a wait too.
    pub(super) fn change_waits(&self, budgets: &mut [BudgetSpec]) {
        for budget in budgets.iter_mut().filter(|budget| budget.wait_ms().is_some()) {
            budget.above = Some(self.above());
        }
    }

    fn change_worth(&self, policy: &mut PolicySpec) {
        let random = &self.random;
        let index = random.index(&policy.denominations);
        match random.below(8) {
            0 if index > 0 => policy.denominations[index].decimals = 7,
            1 => policy.prices.iter_mut().for_each(|it| it.currency = "EUR"),
            _ => {
                let price = self.price(&policy.denominations[index]);
                policy.prices.retain(|it| it.symbol != price.symbol);
                policy.prices.extend(random.percent(75).then_some(price));
            }
        }
    }

    /// Returns the charges of one earlier request.
    pub(super) fn charges(&self, policy: &PolicySpec) -> Vec<ChargeSpec> {
        let random = &self.random;
        let mut charges = Vec::new();
        for budget in policy.budgets.iter().filter(|_| random.percent(75)) {
            let initiator = (budget.per == Some("initiator")).then(|| random.pick(&INITIATORS));
            let wallet = (budget.per == Some("wallet")).then(|| random.pick(&WALLETS));
            let counter = |quantity| CounterSpec {
                budget: budget.id.clone(),
                unit: budget.unit.as_ref().map(|unit| unit.symbol().to_owned()),
                initiator,
                wallet,
                quantity,
            };

            let step = budget.unit.as_ref().map_or(0, |unit| self.step(unit, policy));
            let amount = step * (1 + random.below(3));
            charges.push(ChargeSpec { counter: counter("amounts"), amount });
            charges.push(ChargeSpec { counter: counter("payments"), amount: 1 });
        }
        charges
    }
}

/// Gives all prices one currency, and returns it.
pub(super) fn unify_currency(prices: &mut [PriceSpec]) -> Option<&'static str> {
    let currency = prices.first()?.currency;
    for price in prices {
        price.currency = currency;
    }
    Some(currency)
}

impl UnitSpec {
    fn symbol(&self) -> &str {
        match self {
            Self::Asset(symbol) => symbol,
            Self::Currency(symbol) => symbol,
        }
    }
}

impl BudgetSpec {
    /// Removes the combinations of keys that the parser refuses. Returns whether it still bounds
    /// anything.
    pub(super) fn normalise(&mut self, currency: Option<&'static str>) -> bool {
        if matches!(self.unit, Some(UnitSpec::Currency(_))) {
            self.unit = currency.map(UnitSpec::Currency);
            self.ignores_other_assets = false;
        }
        if self.unit.is_none() || (self.each.is_none() && self.max.is_none()) {
            self.unit = None;
            self.each = None;
            self.max = None;
        }

        let has_counter = self.max.is_some() || self.count.is_some();
        self.window_ms = has_counter.then_some(self.window_ms.unwrap_or(HOUR));
        self.per.take_if(|_| !has_counter);
        self.except_to.take_if(|it| *it == DestinationSpec::Any);
        if let Some(above) = &mut self.above {
            above.id.clone_from(&self.id);
            above.conditions.is_delay_from_approval = !above.conditions.require.is_empty();
        }
        has_counter || self.each.is_some()
    }

    /// Returns the delay of its `above`, if that requires no approval.
    pub(super) fn wait_ms(&self) -> Option<u64> {
        let conditions = &self.above.as_ref()?.conditions;
        conditions.require.is_empty().then_some(conditions.delay_ms)
    }

    pub(super) fn remove_wait(&mut self) {
        self.above.take_if(|above| above.conditions.require.is_empty());
    }

    /// Returns whether it is a hard cap on the amount of all payments.
    pub(super) const fn caps_everything(&self) -> bool {
        let covers_all = self.wallets.is_none() && self.initiators.is_none();
        let exempts_nothing = self.except_to.is_none() && !self.ignores_other_assets;
        self.above.is_none() && self.max.is_some() && covers_all && exempts_nothing
    }
}

impl ChargeSpec {
    /// Returns the demand that the request made, under a window that the budget need not have now.
    pub(super) fn demand(&self) -> LimitDemand {
        let CounterSpec { budget, unit, initiator, wallet, quantity } = &self.counter;
        let initiator = initiator.map(|name| format!("/initiator/{name}"));
        let wallet = wallet.map(|name| format!("/wallet/{name}"));
        let owner = initiator.or(wallet).unwrap_or_default();
        let scope = format!("budget/{budget}/{}{owner}", unit.as_deref().unwrap_or("*"));

        let counted = match *quantity {
            "amounts" => CountedQuantity::Amounts,
            _ => CountedQuantity::Requests,
        };
        LimitDemand {
            meter: LimitCounter::named(&scope, Period::from_ms(HOUR), counted).unwrap(),
            name: String::new(),
            asked: Amount::from_u64(self.amount),
            limit: Amount::MAX,
        }
    }
}

fn written(amount: u64, symbol: &str) -> String {
    let one = 10_u64.pow(DECIMALS);
    format!("{}.{:018} {symbol}", amount / one, amount % one)
}

impl fmt::Display for PriceSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} = '{}'", self.symbol, written(self.ceiling, self.currency))
    }
}

impl fmt::Display for BudgetSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let matches = inline_table([
            pair("wallet", self.wallets.as_ref()),
            initiator_pair(self.initiator_group, self.initiators.as_ref()),
            pair("except_to", self.except_to.as_ref()),
        ]);
        writeln!(f, "[[budget]]\nid = '{}'\nmatch = {matches}", self.id)?;

        let amount = |amount: Option<u64>| Some(written(amount?, self.unit.as_ref()?.symbol()));
        let above = self.above.as_ref().map(|above| {
            let keys = [above.conditions.require_pair(), above.conditions.delay_pair()];
            format!("above = {}", inline_table(keys))
        });
        let lines = [
            pair("per", self.per),
            pair("each", amount(self.each)),
            pair("max", amount(self.max)),
            pair("count", self.count),
            pair("window", self.window_ms.map(period)),
            pair("other_assets", self.ignores_other_assets.then_some("ignore")),
            above,
        ];
        lines.into_iter().flatten().try_for_each(|line| writeln!(f, "{line}"))
    }
}
