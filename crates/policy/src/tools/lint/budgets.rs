//! Findings about budgets: approvals that protect less than they seem to, and assets that a budget
//! does not measure.

use std::collections::BTreeSet;

use super::credentials::{PASSKEYS_ALONE, is_met_by_passkeys};
use super::{Advice, Level, intersects, unreachable_requirements};
use crate::base::amount::Amount;
use crate::chains::types::{Asset, Chain, Family, Kind};
use crate::rules::document::budget::Budget;
use crate::rules::document::prices::BudgetUnit;
use crate::rules::document::{
    Document, Effect, PolicyRule, PolicyWallet, Requirement, RuleCriteria,
};

/// Returns the findings about a document's budgets.
#[must_use]
pub fn lint_budgets(document: &Document) -> Vec<Advice> {
    let mut found = Vec::new();
    for budget in document.budgets() {
        let mut own = Vec::new();
        if rules_under(document, budget).next().is_none() {
            let message = "no rule allows a payment that it covers".to_owned();
            let remedy =
                "a budget allows nothing by itself; add an allow rule, or correct its match";
            own.push(Advice::new(Level::Warning, message, &[remedy]));
        }
        if let Some(above) = &budget.above {
            own.extend(check_approvers(document, budget, above));
            own.extend(check_rules(document, budget, above));
        }
        if let Some(unit) = &budget.unit {
            own.extend(check_assets(document, budget, unit));
            own.extend(check_rent(document, budget, unit));
        }

        found.extend(own.into_iter().map(|advice| Advice {
            message: format!("budget {}: {}", budget.id, advice.message),
            ..advice
        }));
    }
    found
}

/// Returns whether a budget bounds the total that a rule pays without approval, apart from exempt
/// recipients. `each` alone does not, because a payment can be split.
pub(super) fn bound_unapproved_total(document: &Document, rule: &PolicyRule) -> bool {
    fn includes<T: Ord>(wide: Option<&BTreeSet<T>>, narrow: Option<&BTreeSet<T>>) -> bool {
        wide.is_none_or(|wide| narrow.is_some_and(|narrow| narrow.is_subset(wide)))
    }
    document.budgets().iter().any(|budget| {
        let mut wallets = document.wallets_matching(&rule.matches);
        (lets_nothing_fit(budget) || (budget.max.is_some() && !budget.is_hard_cap()))
            && !budget.ignores_other_assets
            && includes(budget.initiators.as_ref(), rule.matches.initiators.as_ref())
            && wallets
                .all(|wallet| budget.wallets.as_ref().is_none_or(|all| all.contains(&wallet.id)))
    })
}

/// Returns whether a budget covers some of the requests that a rule matches.
pub(super) fn overlaps(budget: &Budget, rule: &PolicyRule) -> bool {
    intersects(budget.wallets.as_ref(), rule.matches.wallets.as_ref())
        && intersects(budget.initiators.as_ref(), rule.matches.initiators.as_ref())
}

fn lets_nothing_fit(budget: &Budget) -> bool {
    budget.each == Some(Amount::ZERO) || budget.max == Some(Amount::ZERO) || budget.count == Some(0)
}

fn rules_under<'d>(
    document: &'d Document,
    budget: &Budget,
) -> impl Iterator<Item = &'d PolicyRule> {
    let rules = document.policy_rules().iter();
    rules.filter(|rule| rule.effect == Effect::Allow && overlaps(budget, rule))
}

fn wallets_of<'d>(document: &'d Document, budget: &Budget) -> Vec<&'d PolicyWallet> {
    let matches = RuleCriteria { wallets: budget.wallets.clone(), ..RuleCriteria::default() };
    document.wallets_matching(&matches).collect()
}

/// Warns if `above` can never be met, or can be met without anybody seeing the payment.
fn check_approvers(document: &Document, budget: &Budget, above: &PolicyRule) -> Vec<Advice> {
    // An approver who has no allow rule never initiates a payment.
    let mut initiators = Some(BTreeSet::new());
    for rule in rules_under(document, budget) {
        initiators =
            initiators.zip(rule.matches.initiators.as_ref()).map(|(all, more)| &all | more);
    }
    let initiators = match (initiators, &budget.initiators) {
        (Some(allowed), Some(covered)) => Some(&allowed & covered),
        (allowed, covered) => allowed.or_else(|| covered.clone()),
    };

    let unreachable = unreachable_requirements(document, above, initiators.as_ref()).into_iter();
    let mut found = Vec::from_iter(unreachable.map(|problem| {
        let remedy = "add an approver to the group, or name another group with `or`";
        Advice::new(Level::Warning, format!("beyond it, {problem}"), &[remedy])
    }));

    let by_passkeys = |asked: &Requirement| is_met_by_passkeys(document, asked);
    if above
        .requirements()
        .all(|(first, other)| by_passkeys(first) || other.is_some_and(by_passkeys))
    {
        let message = "passkeys alone can approve a payment beyond it".to_owned();
        found.push(Advice::new(Level::Warning, message, &PASSKEYS_ALONE));
    }
    found
}

/// Warns of the rules whose payments are never charged, or expire before `above` is met.
fn check_rules(document: &Document, budget: &Budget, above: &PolicyRule) -> Vec<Advice> {
    let mut found = Vec::new();
    for rule in rules_under(document, budget) {
        if always_meets(rule, above) {
            let message = format!(
                "the approvals of rule {} already meet `above`, so its payments are never counted",
                rule.id
            );
            let remedy = "ask for more approvals or another group in `above`, or remove `above` for a hard cap";
            found.push(Advice::new(Level::Warning, message, &[remedy]));
        }
        if let Some(expires) = rule.expires.filter(|expires| *expires <= above.delay) {
            let message = format!(
                "payments under rule {} expire after {expires}, before the wait of {} in `above` ends",
                rule.id, above.delay
            );
            found.push(Advice::new(Level::Warning, message, &["raise the rule's `expires`"]));
        }
    }
    found
}

/// Returns whether every way to meet a rule also meets `above`.
fn always_meets(rule: &PolicyRule, above: &PolicyRule) -> bool {
    let is_implied = |(first, alternative): (&Requirement, Option<&Requirement>)| {
        let suffices = |given: &Requirement| {
            let mut options = [first].into_iter().chain(alternative);
            options.any(|asked| asked.group == given.group && asked.min <= given.min)
        };
        rule.requirements().any(|(given, other)| suffices(given) && other.is_none_or(suffices))
    };
    rule.approval_delay() >= above.approval_delay() && above.requirements().all(is_implied)
}

/// Names the assets of a budget's wallets that it cannot measure.
fn check_assets(document: &Document, budget: &Budget, unit: &BudgetUnit) -> Option<Advice> {
    let wallets = wallets_of(document, budget);
    let decoded = wallets.iter().filter(|wallet| wallet.chain.decodes_effects());

    let mut unmeasured = BTreeSet::new();
    for wallet in decoded {
        let tokens = document.assets().iter().filter(|entry| entry.chain == wallet.chain);
        let assets = tokens.map(|entry| entry.asset).chain([Asset::Native]);
        let paid = assets.filter(|asset| wallet.kinds.iter().any(|kind| kind.moves(asset)));
        let named = paid.filter_map(|asset| document.denomination(wallet.chain, asset));
        let others = named.filter(|asset| asset.rate(unit).is_none());
        unmeasured.extend(others.map(|asset| asset.symbol.to_owned()));
    }

    let opaque = wallets.iter().filter(|wallet| !wallet.chain.decodes_effects());
    let opaque = opaque.map(|wallet| format!("messages of wallet {}", wallet.id));
    let mut names = Vec::from_iter(unmeasured.into_iter().chain(opaque));

    if budget.ignores_other_assets {
        names.push("unnamed tokens and calls of unknown effect".to_owned());
        let message = format!("it does not count {}", names.join(", "));
        return Some(Advice::new(
            Level::Note,
            message,
            &["only rules and other budgets bound them"],
        ));
    }
    if names.is_empty() || lets_nothing_fit(budget) {
        return None;
    }

    let (level, outcome) = if budget.is_hard_cap() {
        (Level::Warning, "are always denied")
    } else {
        (Level::Note, "always need the approvals of `above`")
    };
    let remedy = match unit {
        BudgetUnit::Asset(_) => "to exempt them, set other_assets = \"ignore\"",
        BudgetUnit::Currency(_) => "add the assets to [prices], or narrow the budget's wallets",
    };
    let message = format!("it cannot measure {}, so such payments {outcome}", names.join(", "));
    Some(Advice::new(level, message, &[remedy]))
}

/// Warns if a budget cannot measure the rent that a token transfer on Solana may pay.
fn check_rent(document: &Document, budget: &Budget, unit: &BudgetUnit) -> Option<Advice> {
    let is_measured = |chain: Chain| {
        let coin = document.denomination(chain, Asset::Native);
        coin.is_some_and(|coin| coin.rate(unit).is_some())
    };
    let pays_rent = |wallet: &&PolicyWallet| {
        wallet.chain.family() == Family::Solana
            && wallet.kinds.contains(&Kind::SplTransfer)
            && !is_measured(wallet.chain)
    };
    if budget.ignores_other_assets || lets_nothing_fit(budget) {
        return None;
    }

    let wallet = wallets_of(document, budget).into_iter().find(pays_rent)?;
    let message = format!(
        "token transfers from wallet {} never fit, because they may pay rent in SOL",
        wallet.id
    );
    let remedy = match unit {
        BudgetUnit::Asset(_) => "set other_assets = \"ignore\", or write the budget in a currency",
        BudgetUnit::Currency(_) => "add SOL to [prices]",
    };
    Some(Advice::new(Level::Warning, message, &[remedy]))
}
