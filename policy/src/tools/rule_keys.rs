//! The keys that rules and budgets have in common, for the tools that read both.
//!
//! Rules and budgets share one namespace, so an id names at most one of them.

use std::collections::BTreeSet;

use crate::base::amount::Amount;
use crate::base::id::{GroupId, PrincipalId, RuleId, WalletId};
use crate::rules::document::{Document, Match, Requirement, Rule};

/// The initiators, wallets and approvals of a rule or a budget.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RuleKeys<'d> {
    /// `rule` or `budget`, which is also the name of its TOML table.
    pub part: &'static str,
    /// The name.
    pub id: &'d RuleId,
    /// `None` matches every wallet.
    pub wallets: Option<&'d BTreeSet<WalletId>>,
    /// `None` matches every initiator.
    pub initiators: Option<&'d BTreeSet<PrincipalId>>,
    /// The group that the document names instead of listing the initiators.
    pub initiator_group: Option<&'d GroupId>,
    /// The requirements, each with its `or`. For a budget, they are those of `above`.
    pub approvals: Vec<(&'d Requirement, Option<&'d Requirement>)>,
    /// Whether a delay runs from the approvals.
    pub delays_from_approval: bool,
}

/// Iterates over the rules in document order, then over the budgets.
pub fn rule_keys(document: &Document) -> impl Iterator<Item = RuleKeys<'_>> {
    let rules = document.rules().iter().map(|rule| RuleKeys {
        part: "rule",
        id: &rule.id,
        wallets: rule.matches.wallets.as_ref(),
        initiators: rule.matches.initiators.as_ref(),
        initiator_group: rule.initiator_group.as_ref(),
        approvals: rule.requirements().collect(),
        delays_from_approval: rule.approval_delay().is_some(),
    });
    let budgets = document.budgets().iter().map(|budget| RuleKeys {
        part: "budget",
        id: &budget.id,
        wallets: budget.wallets.as_ref(),
        initiators: budget.initiators.as_ref(),
        initiator_group: budget.initiator_group.as_ref(),
        approvals: budget.above.iter().flat_map(Rule::requirements).collect(),
        delays_from_approval: budget.above.as_ref().and_then(Rule::approval_delay).is_some(),
    });
    rules.chain(budgets)
}

/// Returns the `above` of each budget as a rule that matches the budget's wallets and initiators.
#[must_use]
pub fn escalation_rules(document: &Document) -> Vec<Rule> {
    let rules = document.budgets().iter().filter_map(|budget| {
        let matches = Match {
            wallets: budget.wallets.clone(),
            initiators: budget.initiators.clone(),
            ..Match::default()
        };
        Some(Rule { matches, ..budget.above.clone()? })
    });
    rules.collect()
}

/// Iterates over `[prices]`: an asset's symbol, its ceiling in 10^-18 of the currency, and the
/// currency.
pub fn price_ceilings(document: &Document) -> impl Iterator<Item = (&str, Amount, &str)> {
    let prices = document.prices().iter();
    prices.map(|(symbol, price)| (symbol.as_str(), price.ceiling, price.currency.as_str()))
}

impl Document {
    /// Iterates over the rules, and over the `above` of each budget.
    pub(crate) fn approval_rules(&self) -> impl Iterator<Item = &Rule> {
        let escalations = self.budgets().iter().filter_map(|budget| budget.above.as_ref());
        self.rules().iter().chain(escalations)
    }
}
