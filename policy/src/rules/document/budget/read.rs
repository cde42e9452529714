//! Reads and checks `[[budget]]` and `[prices]`, after the parts of the document that they name.
//!
//! A reader records each problem in `problems` and then returns `None`. It reads every key before it
//! applies `?`, so that one pass reports all problems.

use std::collections::BTreeSet;

use super::bound::unbounded_rule;
use super::{Budget, BudgetSplit};
use crate::base::amount::Amount;
use crate::base::id::{GroupId, PrincipalId, RuleId, WalletId};
use crate::base::problem::Problems;
use crate::base::text::suggestion::suggest;
use crate::base::time::Period;
use crate::base::toml_reader::{Table, Value};
use crate::chains::context::entries::AssetEntry;
use crate::chains::types::{Asset, Chain, Coin};
use crate::rules::document::check::{Parts, Placed, named_groups};
use crate::rules::document::group::{GroupMembers, initiator_group, read_initiators};
use crate::rules::document::prices::{
    BudgetUnit, Prices, counts_as_coin, read_prices, read_with_symbol, symbols_on,
};
use crate::rules::document::rule::{read_above, read_destinations};
use crate::rules::document::units::format::network_unit_among;
use crate::rules::document::{Destinations, Rule};

/// The maximum number of budgets in a document.
const MAX_BUDGETS: usize = 32;

/// The keys of a rule's `match` that a budget lacks, each with the way to say what was meant.
const RULE_ONLY_KEYS: [(&str, &str); 3] = [
    ("to", "a budget covers every recipient; exempt some with except_to"),
    ("asset", "a budget takes its asset from the unit of each or max; remove this key"),
    ("amount_over", "a budget covers every amount; bound one request with each"),
];

/// The `match` key of a budget.
#[derive(Default)]
struct BudgetCriteria {
    wallets: Option<BTreeSet<WalletId>>,
    initiators: Option<BTreeSet<PrincipalId>>,
    initiator_group: Option<GroupId>,
    except_to: Option<Destinations>,
}

/// The parts of a document that budgets refer to.
struct BudgetReader<'p> {
    parts: &'p Parts,
    members: &'p GroupMembers,
    assets: Vec<AssetEntry>,
    prices: &'p Prices,
    /// Whether those parts are all valid. Otherwise a name may only seem to be undefined.
    are_parts_valid: bool,
    has_safe_meanings: bool,
}

/// Reads the budgets and the prices of a document.
pub(in crate::rules::document) fn read_budgets(
    table: &mut Table<'_, '_>,
    parts: &Parts,
    members: &GroupMembers,
    has_safe_meanings: bool,
    problems: &mut Problems<'_>,
) -> (Vec<Budget>, Prices) {
    let budget_list = table.take("budget");
    let price_table = table.take("prices");
    if budget_list.is_none() && price_table.is_none() {
        return (Vec::new(), Prices::new());
    }

    let assets: Vec<AssetEntry> = parts.assets.iter().map(|asset| asset.value.clone()).collect();
    let mut chains = chains_of(parts, None);
    chains.extend(assets.iter().map(|entry| entry.chain));
    let symbols = symbols_on(&assets, &chains);
    let prices = price_table.and_then(|value| read_prices(&value, &symbols, problems));
    let prices = prices.unwrap_or_default();

    let are_parts_valid = problems.is_empty();
    let reader = BudgetReader {
        parts,
        members,
        assets,
        prices: &prices,
        are_parts_valid,
        has_safe_meanings,
    };
    let budgets = budget_list.and_then(|list| reader.read_list(&list, problems));
    (budgets.unwrap_or_default(), prices)
}

/// Returns the chains of these wallets on which payments are decoded; `None` means all wallets.
fn chains_of(parts: &Parts, wallets: Option<&BTreeSet<WalletId>>) -> BTreeSet<Chain> {
    let all = parts.wallets.iter().map(|wallet| &wallet.value);
    let selected = all.filter(|wallet| wallets.is_none_or(|ids| ids.contains(&wallet.id)));
    selected.map(|wallet| wallet.chain).filter(|chain| chain.decodes_effects()).collect()
}

impl BudgetReader<'_> {
    fn read_list(&self, list: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Vec<Budget>> {
        problems.note_schema_3_key("budget");
        let items = list.items(problems)?;
        if let Some(beyond) = items.get(MAX_BUDGETS) {
            return beyond.fault(format!("at most {MAX_BUDGETS} budgets are allowed"), problems);
        }

        let mut budgets = Vec::new();
        for item in &items {
            let budget = self.read_budget(item, &budgets, problems);
            budgets.extend(budget);
        }
        // An invalid budget may be the hard cap, and would put the two lists out of step.
        if problems.is_empty() {
            for (item, budget) in items.iter().zip(&budgets) {
                self.check_bound(item, budget, &budgets, problems);
            }
        }
        Some(budgets)
    }

    /// Reports a budget that a wait alone lifts, unless something else bounds those payments.
    fn check_bound(
        &self,
        value: &Value<'_, '_>,
        budget: &Budget,
        budgets: &[Budget],
        problems: &mut Problems<'_>,
    ) {
        if budget.is_lifted_by_waiting()
            && let Some(Rule { id, .. }) = unbounded_rule(budget, budgets, self.parts)
        {
            let message = format!(
                "after the delay, rule {id} could pay any amount without approval; add a hard cap with max over these payments, or give the rule a rolling limit on the amount of each asset that it matches"
            );
            value.fault::<()>(message, problems);
        }
    }

    fn read_budget(
        &self,
        value: &Value<'_, '_>,
        earlier: &[Budget],
        problems: &mut Problems<'_>,
    ) -> Option<Budget> {
        let mut table = value.table(problems)?;
        let id = table.required("id", problems, |v, p| self.read_id(v, earlier, p));
        let criteria = table.optional("match", problems, |v, p| self.read_match(v, p));
        let criteria = criteria.map(Option::unwrap_or_default);
        let per = table.optional("per", problems, |v, p| v.parsed(p, parse_split));

        let chains = criteria.as_ref().map(|it| chains_of(self.parts, it.wallets.as_ref()));
        let each = table.optional("each", problems, |v, p| self.read_bound(v, chains.as_ref(), p));
        let max = table.optional("max", problems, |v, p| self.read_bound(v, chains.as_ref(), p));
        let count = table.optional("count", problems, Value::number);
        let window = table.optional("window", problems, |v, p| v.parsed(p, Period::parse));

        let other_assets = table.optional("other_assets", problems, |v, p| {
            v.parsed(p, |text| match text {
                "ignore" => Ok(()),
                _ => Err("other_assets can only be \"ignore\"; without it they never fit"),
            })
        });
        let above = table.optional("above", problems, |v, p| self.read_above(v, id.as_ref(), p));
        table.finish(problems);

        let (each_unit, each) = each?.unzip();
        let (max_unit, max) = max?.unzip();
        if each_unit.is_some() && max_unit.is_some() && each_unit != max_unit {
            let message = "each and max have different units; use one unit, or write two budgets";
            return value.fault(message, problems);
        }

        let BudgetCriteria { wallets, initiators, initiator_group, except_to } = criteria?;
        let budget = Budget {
            id: id?,
            wallets,
            initiators,
            initiator_group,
            except_to,
            per: per?,
            unit: each_unit.or(max_unit),
            each,
            max,
            count: count?,
            window: window?,
            ignores_other_assets: other_assets?.is_some(),
            above: above?,
        };
        match contradiction(&budget) {
            Some(message) => value.fault(message, problems),
            None => Some(budget),
        }
    }

    fn read_id(
        &self,
        value: &Value<'_, '_>,
        earlier: &[Budget],
        problems: &mut Problems<'_>,
    ) -> Option<RuleId> {
        let id = value.parsed(problems, RuleId::parse)?;
        let rules = self.parts.rules.iter().map(|rule| &rule.value.id);
        let gate = self.parts.defence.gate.iter().map(|gate| gate.value.id());
        if rules.chain(gate).chain(earlier.iter().map(Budget::id)).any(|other| *other == id) {
            let message = format!("a rule, budget or risk gate is already named {id}; rename one");
            return value.fault(message, problems);
        }
        Some(id)
    }

    fn read_match(
        &self,
        value: &Value<'_, '_>,
        problems: &mut Problems<'_>,
    ) -> Option<BudgetCriteria> {
        for (key, entry) in value.entries(problems)? {
            if let Some((_, message)) = RULE_ONLY_KEYS.iter().find(|(name, _)| *name == key) {
                return entry.fault(*message, problems);
            }
        }

        let mut table = value.table(problems)?;
        let wallets = table.optional("wallet", problems, |v, p| {
            let wallets = v.one_or_more(p, WalletId::parse)?;
            let known = self.parts.wallets.iter().map(|wallet| wallet.value.id.as_str());
            self.check_names(v, "wallet", wallets.iter().map(WalletId::as_str), known, p)?;
            Some(wallets)
        });
        let initiators = table.optional("initiator", problems, |v, p| {
            let initiators = read_initiators(v, Some(self.members), p)?;
            let people = self.parts.people.iter().map(|person| person.value.id.as_str());
            let machines = self.parts.machines.iter().map(|machine| machine.value.id.as_str());
            let names = initiators.iter().map(PrincipalId::as_str);
            self.check_names(v, "person or machine", names, people.chain(machines), p)?;
            Some(initiators)
        });
        let except_to = table.optional("except_to", problems, |v, p| self.read_except_to(v, p));
        table.finish(problems);

        let initiators = initiators?;
        Some(BudgetCriteria {
            wallets: wallets?,
            initiators,
            initiator_group: initiator_group(value, problems),
            except_to: except_to?,
        })
    }

    /// Reads the exempt recipients. No one person may be able to add to them.
    fn read_except_to(
        &self,
        value: &Value<'_, '_>,
        problems: &mut Problems<'_>,
    ) -> Option<Destinations> {
        let recipients = read_destinations(value, problems)?;
        if recipients == Destinations::Any {
            let message =
                "except_to = \"any\" would exempt every payment; name a list or addresses";
            return value.fault(message, problems);
        }

        if let Some(id) = recipients.list_id() {
            let mut lists = self.parts.address_lists.iter().map(|Placed { value, .. }| value);
            let known = lists.clone().map(|list| list.id.as_str());
            self.check_names(value, "address list", [id.as_str()], known, problems)?;
            if lists.any(|list| list.id == *id && list.add.min < 2) {
                let message = format!(
                    "one person can add to address list {id}, and so could bypass the budget; set its add.min to 2 or more"
                );
                return value.fault(message, problems);
            }
        }
        Some(recipients)
    }

    fn read_above(
        &self,
        value: &Value<'_, '_>,
        id: Option<&RuleId>,
        problems: &mut Problems<'_>,
    ) -> Option<Rule> {
        let above = read_above(value, id, self.has_safe_meanings, problems)?;
        let known = named_groups(self.parts).into_iter().map(|group| group.as_str());
        let groups = above.approver_groups().map(|group| group.as_str());
        self.check_names(value, "group", groups, known, problems)?;
        Some(above)
    }

    /// Reads `each` or `max` of a budget on these chains. They are `None` if its match is invalid.
    fn read_bound(
        &self,
        value: &Value<'_, '_>,
        chains: Option<&BTreeSet<Chain>>,
        problems: &mut Problems<'_>,
    ) -> Option<(BudgetUnit, Amount)> {
        let (symbol, amount) = read_with_symbol(value, problems)?;
        let chains = chains.filter(|_| self.are_parts_valid)?;

        if let Some(message) = self.misnamed_coin(&symbol, chains) {
            return value.fault(message, problems);
        }

        let currency = self.prices.values().next().map(|price| price.currency.as_str());
        let symbols = symbols_on(&self.assets, chains);
        if currency == Some(symbol.as_str()) {
            Some((BudgetUnit::Currency(symbol), amount))
        } else if symbols.contains(&symbol) {
            Some((BudgetUnit::Asset(symbol), amount))
        } else {
            let suggestion = suggest(&symbol, symbols.iter().map(String::as_str).chain(currency));
            let message = format!(
                "{symbol} is neither an asset of these wallets nor the currency of [prices]; define it there or with [[asset]]{suggestion}"
            );
            value.fault(message, problems)
        }
    }

    /// Returns the problem of a coin that could be the asset `symbol` under no or another name. The
    /// budget would take it for another asset, which `other_assets` exempts.
    fn misnamed_coin(&self, symbol: &str, chains: &BTreeSet<Chain>) -> Option<String> {
        let is_unnamed = |chain: &&Chain| {
            let coin = network_unit_among(&self.assets, **chain, Asset::Native);
            coin.is_none_or(|(name, _)| name == Coin::UNNAMED)
        };
        if let Some(chain) = chains.iter().find(is_unnamed) {
            return Some(format!(
                "the coin of {chain} has no name; add an [[asset]] with chain = \"{chain}\" and asset = \"native\""
            ));
        }

        let mut tokens = self.assets.iter().filter(|entry| chains.contains(&entry.chain));
        let token = tokens
            .find(|entry| entry.name.eq_ignore_ascii_case(symbol) && counts_as_coin(entry))?;
        Some(format!("{symbol} counts as the coin of {}; use the coin's symbol", token.chain))
    }

    /// Reports the first of `names` that is not `known`.
    fn check_names<'n, 'k>(
        &self,
        value: &Value<'_, '_>,
        what: &str,
        names: impl IntoIterator<Item = &'n str>,
        known: impl Iterator<Item = &'k str>,
        problems: &mut Problems<'_>,
    ) -> Option<()> {
        let known: BTreeSet<&str> = known.collect();
        let unknown = names.into_iter().find(|name| !known.contains(*name));
        let Some(name) = unknown.filter(|_| self.are_parts_valid) else {
            return Some(());
        };

        // A draft's stand-in governor and its group are in no file that the author wrote.
        let written = known.into_iter().filter(|name| !name.starts_with("stand-in-governor"));
        let suggestion = suggest(name, written);
        value.fault(format!("there is no {what} {name}; define it{suggestion}"), problems)
    }
}

fn parse_split(text: &str) -> Result<BudgetSplit, &'static str> {
    [BudgetSplit::Initiator, BudgetSplit::Wallet]
        .into_iter()
        .find(|split| split.as_str() == text)
        .ok_or("per must be \"initiator\" or \"wallet\"; without it, all share one counter")
}

/// Returns the problem of a budget whose keys do not go together.
const fn contradiction(budget: &Budget) -> Option<&'static str> {
    let has_counter = budget.max.is_some() || budget.count.is_some();
    Some(match budget {
        Budget { each: None, .. } if !has_counter => {
            "the budget bounds nothing; add each, max or count"
        }
        Budget { window: None, .. } if has_counter => {
            "max and count need a window; add one, such as window = \"24h\""
        }
        Budget { window: Some(_), .. } | Budget { per: Some(_), .. } if !has_counter => {
            "window and per apply to max and count, not to each; add max, or remove them"
        }
        Budget { window: Some(window), .. } if window.as_ms() == 0 => {
            "window must be longer than zero"
        }
        Budget { unit: Some(BudgetUnit::Currency(_)), ignores_other_assets: true, .. } => {
            "a budget in a currency covers every asset; remove other_assets, and add any missing price"
        }
        _ => return None,
    })
}
