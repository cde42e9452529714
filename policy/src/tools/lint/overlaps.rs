//! Findings about rules that read as if each stood alone, with the budget that says what was meant.
//!
//! Every matching rule applies, and a limit's counter names neither its rule nor an initiator.

use std::collections::BTreeSet;

use super::limits::describe;
use super::{Advice, Level, intersects};
use crate::base::amount::{Amount, grouped};
use crate::base::id::RuleId;
use crate::chains::types::{Asset, Chain};
use crate::governance::classify::rule_contains;
use crate::rules::document::relayer::is_top_up_machine;
use crate::rules::document::units::format::network_unit;
use crate::rules::document::{
    Destinations, Document, Effect, Limit, Match, Requirement, Rule, Scope,
};

/// Returns the warnings about allow rules whose limits or approvals also bind another rule.
#[must_use]
pub fn lint_overlaps(document: &Document) -> Vec<Advice> {
    let rules = document.rules().iter();
    let rules = Vec::from_iter(rules.filter(|rule| rule.effect == Effect::Allow));

    // This looks at each of a rule's wallets, so it is not repeated for every pair of rules.
    let for_deposits = rules.iter().filter(|rule| may_be_for_deposits(document, rule));
    let for_deposits = BTreeSet::from_iter(for_deposits.map(|rule| &rule.id));

    let mut found = Vec::new();
    for rule in &rules {
        let others = || rules.iter().copied().filter(|other| other.id != rule.id);
        let wider = Vec::from_iter(others().filter(|other| rule_contains(document, other, rule)));

        let own = [
            others().find_map(|other| shared_counter(document, rule, other, &for_deposits)),
            wider.iter().find_map(|wide| unreachable_limit(document, rule, wide)),
            wider.iter().find_map(|wide| inherited_approvals(document, rule, wide)),
        ];
        found.extend(own.into_iter().flatten().map(|(message, details)| Advice {
            level: Level::Warning,
            rule: Some(rule.id.clone()),
            message,
            details,
        }));
    }
    found
}

/// A message and its details.
type Finding = (String, Vec<String>);

/// Finds a limit that reads like an allowance of the rule's initiators, but that the initiators of
/// `other` use up too.
///
/// Rules with different recipients repeat a wallet's limit on purpose, as do those for sweeps and
/// gas, and those that differ only in their approvals. So does a policy that gives the initiators
/// budgets.
fn shared_counter(
    document: &Document,
    rule: &Rule,
    other: &Rule,
    for_deposits: &BTreeSet<&RuleId>,
) -> Option<Finding> {
    let repeats_limits = rule.limits == other.limits && rule.require != other.require;
    let is_for_peers = !repeats_limits
        && rule.matches.to == other.matches.to
        && !intersects(rule.matches.initiators.as_ref(), other.matches.initiators.as_ref())
        && !for_deposits.contains(&rule.id)
        && !for_deposits.contains(&other.id);
    if !is_for_peers || document.budgets().iter().any(|budget| budget.overlaps(rule)) {
        return None;
    }

    let has_one_counter = |limit: &Limit| match limit.scope {
        Scope::Wallet => intersects(rule.matches.wallets.as_ref(), other.matches.wallets.as_ref()),
        Scope::Asset => !chains_of(document, rule).is_disjoint(&chains_of(document, other)),
        Scope::Tx | Scope::Destination => false,
    };
    let is_shared = |limit: &&Limit| {
        let mut limits = other.limits.iter();
        limits.any(|its| (its.scope, its.asset) == (limit.scope, limit.asset))
            && has_one_counter(limit)
    };
    let limit = rule.limits.iter().find(is_shared)?;

    let message = format!(
        "its {} limit also counts the payments of other initiators under rule {}",
        describe(limit),
        other.id
    );
    let budget = bound_keys(document, rule, limit).map(|mut keys| {
        keys.extend(limit.max.map(|_| "other_assets = \"ignore\"".to_owned()));
        budget_table(rule, None, keys)
    });
    let mut details =
        vec!["for one total, put the limit in one rule that names all of them".to_owned()];
    details.extend(suggest(
        "for an allowance of its own, raise the limit to the total of all",
        budget,
    ));
    Some((message, details))
}

/// Finds a limit that a lower one of `wide` keeps from being reached.
fn unreachable_limit(document: &Document, rule: &Rule, wide: &Rule) -> Option<Finding> {
    let (limit, lower) = rule.limits.iter().find_map(|limit| {
        let lower = wide.limits.iter().find(|lower| is_lower(lower, limit))?;
        Some((limit, lower))
    })?;

    let message = format!(
        "its {} limit can never be reached, because the lower {} limit of rule {} also applies",
        describe(limit),
        describe(lower),
        wide.id
    );
    let is_escalation = wide.require.is_empty() && !rule.require.is_empty();
    let details = if is_escalation {
        let change = match rule.matches.amount_over {
            None => {
                "to ask for approval only beyond the lower limit, remove it and this rule's `require`"
            }
            Some(_) => "to ask for approval beyond the lower limit, remove it",
        };
        suggest(change, allowance(document, wide, lower, rule))
    } else {
        vec![format!("narrow rule {} so that it does not match these payments", wide.id)]
    };
    Some((message, details))
}

/// Finds the approvals of `wide` that a rule without any also needs.
fn inherited_approvals(document: &Document, rule: &Rule, wide: &Rule) -> Option<Finding> {
    // A rule with a delay, hours or an expiry is there to add that condition.
    let is_free = rule.require.is_empty()
        && rule.delay.as_ms() == 0
        && rule.expires.is_none()
        && rule.hours.is_none();
    if !is_free || wide.require.is_empty() {
        return None;
    }

    let message =
        format!("it asks for no approval, but rule {} matches the same payments and does", wide.id);
    let to_everyone = Match { to: wide.matches.to.clone(), ..rule.matches.clone() };
    let to_everyone = Rule { matches: to_everyone, ..rule.clone() };

    // A budget can replace the approvals only if it frees no more than this rule matches.
    let budget = if !rule_contains(document, &to_everyone, wide) {
        None
    } else if rule.matches.to == wide.matches.to {
        rule.limits.iter().find_map(|limit| allowance(document, rule, limit, wide))
    } else {
        exemption(document, rule, wide)
    };

    let mut details =
        vec!["every matching rule applies, so these payments need approval".to_owned()];
    details.extend(match budget {
        Some(_) => {
            suggest(&format!("to free them, remove `require` from rule {}", wide.id), budget)
        }
        None => vec![format!("to free them, narrow rule {}", wide.id)],
    });
    Some((message, details))
}

/// Returns whether a rule is for gas top-ups, or has the form of one for sweeps.
fn may_be_for_deposits(document: &Document, rule: &Rule) -> bool {
    let mut initiators = rule.matches.initiators.iter().flatten();
    let mut wallets = document.wallets_matching(&rule.matches);
    let is_internal = match &rule.matches.to {
        Destinations::Addresses(addresses) => addresses.len() == 1,
        Destinations::Allowlist => true,
        Destinations::Any | Destinations::List(_) => false,
    };
    initiators.any(|id| is_top_up_machine(document, id.as_str()))
        || (is_internal && wallets.any(|wallet| wallet.children.is_some()))
}

/// Returns whether `lower` stops every series of payments before `limit` does.
fn is_lower(lower: &Limit, limit: &Limit) -> bool {
    let counts_as_much = match limit.scope {
        Scope::Tx => lower.scope != Scope::Destination,
        scope => lower.scope == scope && lower.window >= limit.window,
    };
    counts_as_much
        && lower.asset == limit.asset
        && lower.max.zip(limit.max).is_some_and(|(lower, max)| lower < max)
}

fn chains_of(document: &Document, rule: &Rule) -> BTreeSet<Chain> {
    document.wallets_matching(&rule.matches).map(|wallet| wallet.chain).collect()
}

/// Describes a change, followed by the lines of the budget that goes with it.
fn suggest(change: &str, budget: Option<Vec<String>>) -> Vec<String> {
    match budget {
        Some(table) => [vec![format!("{change}, and add:")], table].concat(),
        None => vec![format!("{change}, and add a [[budget]]; see docs/reference/budgets.md")],
    }
}

/// Writes the budget under which `free` pays up to `limit`, and `approved` decides beyond it.
fn allowance(
    document: &Document,
    free: &Rule,
    limit: &Limit,
    approved: &Rule,
) -> Option<Vec<String>> {
    let mut keys = bound_keys(document, free, limit)?;
    keys.push(above_key(approved));
    Some(budget_table(free, None, keys))
}

/// Writes the budget under which only the recipients of `free` are paid without approval.
fn exemption(document: &Document, free: &Rule, approved: &Rule) -> Option<Vec<String>> {
    let except_to = match &free.matches.to {
        Destinations::Addresses(addresses) => quoted_list(addresses),
        Destinations::Allowlist => "\"allowlist\"".to_owned(),
        Destinations::List(list) => format!("{{ list = \"{list}\" }}"),
        Destinations::Any => return None,
    };
    let nothing = written_amount(document, free, Asset::Native, Amount::ZERO)?;
    let keys = vec![format!("each = {nothing}"), above_key(approved)];
    Some(budget_table(free, Some(except_to), keys))
}

/// Writes a budget for the wallets and initiators of a rule.
fn budget_table(rule: &Rule, except_to: Option<String>, keys: Vec<String>) -> Vec<String> {
    let initiators = match &rule.initiator_group {
        Some(group) => Some(format!("{{ group = \"{group}\" }}")),
        None => rule.matches.initiators.as_ref().map(quoted_list),
    };
    let criteria = [
        ("wallet", rule.matches.wallets.as_ref().map(quoted_list)),
        ("initiator", initiators),
        ("except_to", except_to),
    ];
    let criteria =
        criteria.into_iter().filter_map(|(key, value)| Some(format!("{key} = {}", value?)));
    let criteria = Vec::from_iter(criteria);

    let mut lines = vec!["[[budget]]".to_owned(), format!("id = \"{}-budget\"", rule.id)];
    if !criteria.is_empty() {
        lines.push(format!("match = {{ {} }}", criteria.join(", ")));
    }
    lines.extend(keys);
    lines
}

/// Writes a limit as the keys of a budget, if a budget can express it.
fn bound_keys(document: &Document, rule: &Rule, limit: &Limit) -> Option<Vec<String>> {
    let mut keys = Vec::new();
    match limit.scope {
        Scope::Destination => return None,
        Scope::Wallet if document.wallets_matching(&rule.matches).count() > 1 => {
            keys.push("per = \"wallet\"".to_owned());
        }
        Scope::Wallet | Scope::Asset | Scope::Tx => {}
    }

    if let Some((asset, max)) = limit.asset.zip(limit.max) {
        let key = if limit.window.is_some() { "max" } else { "each" };
        keys.push(format!("{key} = {}", written_amount(document, rule, asset, max)?));
    }
    keys.extend(limit.count.map(|count| format!("count = {count}")));
    keys.extend(limit.window.map(|window| format!("window = \"{window}\"")));
    Some(keys)
}

/// Writes a rule's approvals and delay as a budget's `above`.
fn above_key(rule: &Rule) -> String {
    let keys = |asked: &Requirement| format!("group = \"{}\", min = {}", asked.group, asked.min);
    let require = rule.requirements().map(|(first, alternative)| match alternative {
        Some(other) => format!("{{ {}, or = {{ {} }} }}", keys(first), keys(other)),
        None => format!("{{ {} }}", keys(first)),
    });
    let require = Vec::from_iter(require).join(", ");

    match rule.delay.as_ms() {
        0 => format!("above = {{ require = [{require}] }}"),
        _ => format!("above = {{ require = [{require}], delay = \"{}\" }}", rule.delay),
    }
}

/// Writes an amount as a TOML string, if its asset has the same unit on all of the rule's chains.
fn written_amount(
    document: &Document,
    rule: &Rule,
    asset: Asset,
    amount: Amount,
) -> Option<String> {
    let chains = chains_of(document, rule).into_iter();
    let mut units: BTreeSet<_> =
        chains.filter_map(|chain| network_unit(document, chain, asset)).collect();
    let (symbol, decimals) = units.pop_first().filter(|_| units.is_empty())?;
    Some(format!("\"{} {symbol}\"", grouped(amount, decimals)))
}

fn quoted_list<T: core::fmt::Display>(names: &BTreeSet<T>) -> String {
    let names = Vec::from_iter(names.iter().map(|name| format!("\"{name}\"")));
    format!("[{}]", names.join(", "))
}
