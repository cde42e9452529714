//! Findings about budgets: approvals that protect less than they seem to, and assets that a budget
//! does not measure.

use std::collections::BTreeSet;

use super::credentials::is_met_by_passkeys;
use super::limits::{moved_assets, rules_applying_with};
use super::{Advice, Level, unreachable_requirements};
use crate::base::amount::Amount;
use crate::base::id::{RuleId, WalletId};
use crate::chains::types::{Asset, Chain, Kind};
use crate::rules::document::budget::Budget;
use crate::rules::document::prices::BudgetUnit;
use crate::rules::document::{Document, Effect, Match, Requirement, Rule, Wallet};

/// A finding about one budget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BudgetFinding {
    /// The budget.
    pub budget: RuleId,
    /// The finding as a value, for an interface with its own wording.
    pub concern: Concern,
    /// The finding in English, with remedies in the document's keys.
    pub advice: Advice,
}

/// The subject of a [`BudgetFinding`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Concern {
    /// No rule allows a payment that the budget covers.
    CoversNothing,
    /// A payment beyond the budget only waits.
    NeedsNoApproval,
    /// Too few approvers can approve a payment beyond the budget.
    TooFewApprovers,
    /// Passkeys alone can approve a payment beyond the budget.
    PasskeysSuffice,
    /// The payments of this rule always meet `above`, and so are never charged.
    NeverCharged(RuleId),
    /// The payments of this rule expire before the delay of `above` ends.
    ExpiresFirst(RuleId),
    /// The budget exempts what it cannot measure.
    IgnoresOtherAssets,
    /// This rule pays an exempt asset without approval or limit.
    Unbounded(RuleId),
    /// Payments of these assets, and messages of these opaque wallets, never fit.
    Unmeasured(Vec<String>),
    /// Token transfers from this wallet never fit, because they may pay rent.
    UnmeasuredRent(WalletId),
}

/// Returns the advice about a document's budgets.
#[must_use]
pub fn lint_budgets(document: &Document) -> Vec<Advice> {
    budget_findings(document).into_iter().map(|finding| finding.advice).collect()
}

/// Returns the findings about a document's budgets.
#[must_use]
pub fn budget_findings(document: &Document) -> Vec<BudgetFinding> {
    let mut found = Vec::new();
    for budget in document.budgets() {
        let mut own = Vec::new();
        if rules_under(document, budget).next().is_none() {
            let message = "no rule allows a payment that it covers".to_owned();
            let remedy =
                "a budget allows nothing by itself; add an allow rule, or correct its match";
            own.push((Concern::CoversNothing, Advice::new(Level::Warning, message, &[remedy])));
        }
        if let Some(above) = &budget.above {
            own.extend(check_approvers(document, budget, above));
            own.extend(check_rules(document, budget, above));
        }
        if let Some(unit) = &budget.unit {
            own.extend(check_assets(document, budget, unit));
            own.extend(check_rent(document, budget, unit));
            if budget.ignores_other_assets {
                let rules = rules_under(document, budget);
                own.extend(rules.filter_map(|rule| check_ignored(document, budget, rule)));
            }
        }

        for (concern, mut advice) in own {
            advice.message = format!("budget {}: {}", budget.id, advice.message);
            found.push(BudgetFinding { budget: budget.id.clone(), concern, advice });
        }
    }
    found
}

/// Returns whether a budget bounds the total that a rule pays without approval, apart from exempt
/// recipients. `each` alone does not, because a payment can be split.
pub(super) fn bound_unapproved_total(document: &Document, rule: &Rule) -> bool {
    document.budgets().iter().any(|budget| {
        (lets_nothing_fit(budget) || (budget.max.is_some() && !budget.is_hard_cap()))
            && !budget.ignores_other_assets
            && covers_all(document, budget, rule)
    })
}

/// Returns whether a hard cap bounds the amount of every request that a rule matches.
pub(super) fn has_hard_cap(document: &Document, rule: &Rule) -> bool {
    bounding(document, rule).any(|budget| budget.is_hard_cap() && !budget.ignores_other_assets)
}

/// Returns the budgets that have an amount and cover all wallets, initiators and recipients of a
/// rule.
fn bounding<'d>(document: &'d Document, rule: &Rule) -> impl Iterator<Item = &'d Budget> {
    document.budgets().iter().filter(move |budget| {
        budget.unit.is_some() && budget.except_to.is_none() && covers_all(document, budget, rule)
    })
}

/// Returns whether a budget covers all wallets and initiators of a rule.
fn covers_all(document: &Document, budget: &Budget, rule: &Rule) -> bool {
    let has_initiators = budget.initiators.as_ref().is_none_or(|covered| {
        rule.matches.initiators.as_ref().is_some_and(|allowed| allowed.is_subset(covered))
    });
    let mut wallets = document.wallets_matching(&rule.matches);
    has_initiators
        && wallets.all(|wallet| budget.wallets.as_ref().is_none_or(|all| all.contains(&wallet.id)))
}

/// Returns the members of both sets, where `None` stands for everything.
fn intersection<T: Ord + Clone>(
    one: Option<&BTreeSet<T>>,
    other: Option<&BTreeSet<T>>,
) -> Option<BTreeSet<T>> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one & other),
        _ => one.or(other).cloned(),
    }
}

fn lets_nothing_fit(budget: &Budget) -> bool {
    budget.each == Some(Amount::ZERO) || budget.max == Some(Amount::ZERO) || budget.count == Some(0)
}

fn rules_under<'d>(document: &'d Document, budget: &Budget) -> impl Iterator<Item = &'d Rule> {
    let rules = document.rules().iter();
    rules.filter(|rule| rule.effect == Effect::Allow && budget.overlaps(rule))
}

fn wallets_of<'d>(document: &'d Document, budget: &Budget) -> Vec<&'d Wallet> {
    let matches = Match { wallets: budget.wallets.clone(), ..Match::default() };
    document.wallets_matching(&matches).collect()
}

/// Warns if `above` can never be met, or can be met without anybody seeing the payment.
fn check_approvers(document: &Document, budget: &Budget, above: &Rule) -> Vec<(Concern, Advice)> {
    if budget.is_lifted_by_waiting() {
        let message = "a payment beyond it only waits, and nobody has to approve it".to_owned();
        let details = [
            "a hostile coordinator can hide the waiting payment, and withhold its rejection",
            "keep the hard cap or the limits over it as low as you can afford to lose",
        ];
        return vec![(Concern::NeedsNoApproval, Advice::new(Level::Note, message, &details))];
    }

    // An approver who has no allow rule never initiates a payment.
    let mut initiators = Some(BTreeSet::new());
    for rule in rules_under(document, budget) {
        initiators =
            initiators.zip(rule.matches.initiators.as_ref()).map(|(all, more)| &all | more);
    }
    let initiators = intersection(initiators.as_ref(), budget.initiators.as_ref());

    let unreachable = unreachable_requirements(document, above, initiators.as_ref()).into_iter();
    let mut found = Vec::from_iter(unreachable.map(|problem| {
        let remedy = "add an approver to the group, or name another group with `or`";
        let message = format!("beyond it, {problem}");
        (Concern::TooFewApprovers, Advice::new(Level::Warning, message, &[remedy]))
    }));

    let by_passkeys = |asked: &Requirement| is_met_by_passkeys(document, asked);
    if above
        .requirements()
        .all(|(first, other)| by_passkeys(first) || other.is_some_and(by_passkeys))
    {
        let message = "passkeys alone can approve a payment beyond it".to_owned();
        let details = [
            "a passkey has no screen, so whoever controls the console chooses what it signs",
            "set passkeys = false in the [[group]] table of a group in that quorum",
        ];
        found.push((Concern::PasskeysSuffice, Advice::new(Level::Warning, message, &details)));
    }
    found
}

/// Warns of the rules whose payments are never charged, or expire before `above` is met.
fn check_rules(document: &Document, budget: &Budget, above: &Rule) -> Vec<(Concern, Advice)> {
    let mut found = Vec::new();
    for rule in rules_under(document, budget) {
        if above.require.is_empty() && rule.delay >= above.delay {
            let message = format!(
                "the delay of rule {} already meets `above`, so its payments are never counted",
                rule.id
            );
            let advice = Advice::new(Level::Warning, message, &["lengthen the delay in `above`"]);
            found.push((Concern::NeverCharged(rule.id.clone()), advice));
        } else if !above.require.is_empty() && always_meets(rule, above) {
            let message = format!(
                "the approvals of rule {} already meet `above`, so its payments are never counted",
                rule.id
            );
            let remedy = "ask for more approvals or another group in `above`, or remove `above` for a hard cap";
            let advice = Advice::new(Level::Warning, message, &[remedy]);
            found.push((Concern::NeverCharged(rule.id.clone()), advice));
        }
        if let Some(expires) = rule.expires.filter(|expires| *expires <= above.delay) {
            let message = format!(
                "payments under rule {} expire after {}, before the wait of {} in `above` ends",
                rule.id,
                expires.in_words(),
                above.delay.in_words()
            );
            let advice = Advice::new(Level::Warning, message, &["raise the rule's `expires`"]);
            found.push((Concern::ExpiresFirst(rule.id.clone()), advice));
        }
    }
    found
}

/// Returns whether every way to meet a rule also meets `above`.
fn always_meets(rule: &Rule, above: &Rule) -> bool {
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
fn check_assets(
    document: &Document,
    budget: &Budget,
    unit: &BudgetUnit,
) -> Option<(Concern, Advice)> {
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
    let opaque_ids = opaque.clone().map(|wallet| wallet.id.to_string());
    let concern = Concern::Unmeasured(unmeasured.iter().cloned().chain(opaque_ids).collect());
    let opaque = opaque.map(|wallet| format!("messages of wallet {}", wallet.id));
    let mut names = Vec::from_iter(unmeasured.into_iter().chain(opaque));

    if budget.ignores_other_assets {
        names.push("unnamed tokens and calls of unknown effect".to_owned());
        let message = format!("it does not count {}", names.join(", "));
        let details = ["only rules and other budgets bound them"];
        return Some((Concern::IgnoresOtherAssets, Advice::new(Level::Note, message, &details)));
    }
    if names.is_empty() || lets_nothing_fit(budget) {
        return None;
    }

    let (level, outcome) = if budget.is_hard_cap() {
        (Level::Warning, "are always denied")
    } else if budget.is_lifted_by_waiting() {
        (Level::Note, "always wait for the delay of `above`")
    } else {
        (Level::Note, "always need the approvals of `above`")
    };
    let remedy = match unit {
        BudgetUnit::Asset(_) => {
            "to count them, write the budget in a currency; other_assets = \"ignore\" lets them pass in any amount, unless each rule's match.asset or limits prevent it"
        }
        BudgetUnit::Currency(_) => "add the assets to [prices], or narrow the budget's wallets",
    };
    let message = format!("it cannot measure {}, so such payments {outcome}", names.join(", "));
    Some((concern, Advice::new(level, message, &[remedy])))
}

/// Warns of the assets that a budget ignores, and that a rule pays without approval or limit.
fn check_ignored(document: &Document, budget: &Budget, rule: &Rule) -> Option<(Concern, Advice)> {
    // Only the requests that both cover matter.
    let mut rule = rule.clone();
    rule.matches.wallets = intersection(budget.wallets.as_ref(), rule.matches.wallets.as_ref());
    rule.matches.initiators =
        intersection(budget.initiators.as_ref(), rule.matches.initiators.as_ref());

    let applying = Vec::from_iter(rules_applying_with(document, &rule));
    if applying.iter().any(|other| !other.require.is_empty())
        || bounding(document, &rule).any(|other| !other.ignores_other_assets)
    {
        return None;
    }

    let (assets, any_token) = moved_assets(document, &rule);
    let mut names = BTreeSet::new();
    for asset in assets {
        let mut limits = applying.iter().flat_map(|other| &other.limits);
        if limits.any(|limit| limit.asset == Some(asset) && limit.max.is_some()) {
            continue;
        }

        let wallets = document.wallets_matching(&rule.matches);
        for wallet in wallets.filter(|wallet| wallet.kinds.iter().any(|kind| kind.moves(&asset))) {
            let known = document.denomination(wallet.chain, asset);
            let budgets = bounding(document, &rule).chain([budget]);
            let mut units = budgets.filter_map(|other| other.unit.as_ref());
            if !units.any(|unit| known.is_some_and(|known| known.rate(unit).is_some())) {
                names.insert(known.map_or_else(|| asset.to_string(), |it| it.symbol.to_owned()));
            }
        }
    }

    let names =
        Vec::from_iter(names.into_iter().chain(any_token.then(|| "other tokens".to_owned())));
    if names.is_empty() {
        return None;
    }
    let message = format!(
        "it ignores other assets, so rule {} pays any amount of {} without approval",
        rule.id,
        names.join(", ")
    );
    let remedy = "restrict the rule's match.asset to the budget's asset, or remove `other_assets`";
    Some((Concern::Unbounded(rule.id.clone()), Advice::new(Level::Warning, message, &[remedy])))
}

/// Warns if a budget cannot measure the rent that a token transfer on Solana may pay.
fn check_rent(
    document: &Document,
    budget: &Budget,
    unit: &BudgetUnit,
) -> Option<(Concern, Advice)> {
    let is_measured = |chain: Chain| {
        let coin = document.denomination(chain, Asset::Native);
        coin.is_some_and(|coin| coin.rate(unit).is_some())
    };
    let pays_rent = |wallet: &&Wallet| {
        wallet.chain.implementation().token_accounts().is_some()
            && wallet.kinds.contains(&Kind::SplTransfer)
            && !is_measured(wallet.chain)
    };
    if lets_nothing_fit(budget) {
        return None;
    }

    let wallet = wallets_of(document, budget).into_iter().find(pays_rent)?;
    if budget.ignores_other_assets {
        let message = format!(
            "it does not count the rent in SOL that token transfers from wallet {} may pay",
            wallet.id
        );
        let remedy =
            "`count` bounds the number of such payments; a budget in a currency counts rent";
        return Some((Concern::IgnoresOtherAssets, Advice::new(Level::Note, message, &[remedy])));
    }

    let message = format!(
        "token transfers from wallet {} never fit, because they may pay rent in SOL",
        wallet.id
    );
    let remedy = match unit {
        BudgetUnit::Asset(_) => {
            "write the budget in a currency, with a price for SOL; or restrict each rule's match.asset to the token, bound the rent with `count`, and only then set other_assets = \"ignore\""
        }
        BudgetUnit::Currency(_) => "add SOL to [prices]",
    };
    let concern = Concern::UnmeasuredRent(wallet.id.clone());
    Some((concern, Advice::new(Level::Warning, message, &[remedy])))
}
