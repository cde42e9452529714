//! Checks that something bounds the payments that exceed a budget by waiting alone.
//!
//! Nobody approves such payments and the budget does not count them, so a stolen initiator key could
//! otherwise empty a wallet while a hostile coordinator hides the waiting requests.

use std::collections::BTreeSet;

use super::Budget;
use crate::chains::types::Asset;
use crate::rules::document::check::Parts;
use crate::rules::document::{Effect, Limit, Rule, Scope};

/// Returns an allow rule whose payments could exceed `budget` without any bound.
pub(super) fn unbounded_rule<'p>(
    budget: &Budget,
    budgets: &[Budget],
    parts: &'p Parts,
) -> Option<&'p Rule> {
    let rules = parts.rules.iter().map(|rule| &rule.value);
    let mut covered = rules.filter(|rule| rule.effect == Effect::Allow && budget.overlaps(rule));
    covered.find(|rule| {
        !has_rolling_limits(rule, budget, parts)
            && !budgets.iter().any(|cap| is_capped_by(cap, budget, rule))
    })
}

/// Returns whether a hard cap counts every payment that both the budget and the rule cover.
fn is_capped_by(cap: &Budget, budget: &Budget, rule: &Rule) -> bool {
    let has_wallets = contains(cap.wallets.as_ref(), budget.wallets.as_ref())
        || contains(cap.wallets.as_ref(), rule.matches.wallets.as_ref());
    let has_initiators = contains(cap.initiators.as_ref(), budget.initiators.as_ref())
        || contains(cap.initiators.as_ref(), rule.matches.initiators.as_ref());
    let has_recipients = cap.except_to.is_none() || cap.except_to == budget.except_to;
    let has_assets =
        !cap.ignores_other_assets || (budget.ignores_other_assets && cap.unit == budget.unit);

    let is_cap = cap.is_hard_cap() && cap.max.is_some();
    is_cap && has_wallets && has_initiators && has_recipients && has_assets
}

/// `None` stands for everything.
fn contains<T: Ord>(wide: Option<&BTreeSet<T>>, narrow: Option<&BTreeSet<T>>) -> bool {
    wide.is_none_or(|wide| narrow.is_some_and(|narrow| narrow.is_subset(wide)))
}

/// Returns whether a rule has a rolling limit on the amount of each asset that it may pay.
fn has_rolling_limits(rule: &Rule, budget: &Budget, parts: &Parts) -> bool {
    if may_hide_payments(rule) {
        return false;
    }

    // A limit for each recipient bounds no total.
    let bounds_total =
        |limit: &&Limit| matches!(limit.scope, Scope::Wallet | Scope::Asset) && limit.max.is_some();
    let limited: BTreeSet<Asset> =
        rule.limits.iter().filter(bounds_total).filter_map(|limit| limit.asset).collect();
    if let Some(assets) = &rule.matches.assets {
        return assets.is_subset(&limited);
    }

    // No list of limits covers every token.
    let wallets = parts.wallets.iter().map(|wallet| &wallet.value).filter(|wallet| {
        let selections = [&rule.matches.wallets, &budget.wallets];
        selections.into_iter().flatten().all(|ids| ids.contains(&wallet.id))
    });
    let pays_tokens = wallets.flat_map(|wallet| &wallet.kinds).any(|kind| {
        !kind.moves(&Asset::Native)
            && rule.matches.kinds.as_ref().is_none_or(|all| all.contains(kind))
    });
    !pays_tokens && limited.contains(&Asset::Native)
}

/// Returns whether a rule allows a call or a message that can move tokens although it matches as a
/// use of the coin, as a Safe's `execTransaction` does. No limit of the rule counts those tokens.
fn may_hide_payments(rule: &Rule) -> bool {
    let matches = &rule.matches;
    let is_undescribed_call = matches.contracts.is_specified() && rule.target.transfers.is_empty();
    let matches_coin = matches.assets.as_ref().is_none_or(|all| all.contains(&Asset::Native));
    (matches.types.is_some() || is_undescribed_call) && matches_coin
}
