//! Findings about missing limits, short windows, limits on several chains, and limits that several
//! nodes share.

use std::collections::BTreeSet;

use super::units::Units;
use super::{Advice, Level, Lint, Nodes, Warning, entries_for, undecoded_wallets, wallets_of};
use crate::base::amount::Amount;
use crate::base::time::Period;
use crate::chains::types::{Asset, Chain, Kind};
use crate::governance::classify::rule_contains;
use crate::rules::division::Divisor;
use crate::rules::document::{Destinations, Document, Effect, Limit, Rule, Scope};

/// Warns about outflow that an allow rule does not limit.
pub(super) fn check(document: &Document, rule: &Rule, report: &mut impl FnMut(Lint, String)) {
    let limits = Vec::from_iter(rules_applying_with(document, rule).flat_map(|it| &it.limits));
    let only_texts = rule.matches.kinds.as_ref();
    let only_texts = only_texts.is_some_and(|kinds| kinds.iter().eq([&Kind::Message]));
    if only_texts {
        return; // nothing moves
    }
    let named = rule.matches.wallets.as_ref().map(BTreeSet::len);
    if named == Some(undecoded_wallets(document, rule).count()) {
        return; // no amount is known
    }

    if !super::budgets::has_hard_cap(document, rule) {
        if limits.is_empty() {
            report(Lint::NoLimit, "it has no limit: one request can empty the wallet".to_owned());
        } else {
            check_assets(document, rule, &limits, report);
        }
    }
    check_order(document, rule, report);
}

/// Returns the allow rules that match whenever a rule does, including that rule.
pub(super) fn rules_applying_with<'d>(
    document: &'d Document,
    rule: &Rule,
) -> impl Iterator<Item = &'d Rule> {
    let allowing = document.rules().iter().filter(|other| other.effect == Effect::Allow);
    allowing.filter(move |other| other.id == rule.id || rule_contains(document, other, rule))
}

/// Warns about a per-transaction limit that a windowed limit makes unreachable.
fn check_order(document: &Document, rule: &Rule, report: &mut impl FnMut(Lint, String)) {
    for tx in rule.limits.iter().filter(|limit| limit.scope == Scope::Tx) {
        let windows =
            rule.limits.iter().filter(|limit| limit.scope != Scope::Tx && limit.asset == tx.asset);
        for window in windows {
            if let (Some(per_transaction), Some(all)) = (tx.max, window.max)
                && per_transaction > all
            {
                let units = Units::of(document, &rule.matches, tx.asset);
                let message = format!(
                    "a transaction may move {}, its {} limit lets only {} through",
                    units.write(per_transaction),
                    describe(window),
                    units.write(all)
                );
                report(Lint::TxLimitAboveWindow, message);
            }
        }
    }
}

/// Warns about assets without a limit. A limit counts one asset, so every other token that the rule
/// allows is unlimited (attack A87).
fn check_assets(
    document: &Document,
    rule: &Rule,
    limits: &[&Limit],
    report: &mut impl FnMut(Lint, String),
) {
    let (assets, any_token) = moved_assets(document, rule);
    let with_max = limits.iter().filter(|limit| limit.max.is_some());
    let bounded: BTreeSet<Asset> = with_max.filter_map(|limit| limit.asset).collect();

    for asset in assets.difference(&bounded) {
        report(Lint::AssetWithoutLimit, format!("nothing limits how much of {asset} it moves"));
    }
    if any_token {
        report(
            Lint::AssetWithoutLimit,
            "it allows any token, but each limit counts only one asset: list the assets in match.asset".to_owned(),
        );
    }
}

/// Returns the assets that a rule can move, and whether it can also move any token.
pub(super) fn moved_assets(document: &Document, rule: &Rule) -> (BTreeSet<Asset>, bool) {
    let wallets = wallets_of(document, &rule.matches);
    let makes = |kind: Kind| {
        let wanted = rule.matches.kinds.as_ref();
        let calls = rule.matches.contracts.is_specified() && rule.matches.types.is_none();
        ((kind == Kind::ContractCall) == calls || super::calls::defines_kind(rule, kind))
            && !matches!(kind.class(), Kind::Message | Kind::TypedData)
            && wanted.is_none_or(|kinds| kinds.contains(&kind))
            && wallets.iter().any(|wallet| wallet.kinds.contains(&kind))
    };

    let listed = || -> BTreeSet<Asset> {
        let mut assets = BTreeSet::new();
        for entry in entries_for(document, &wallets) {
            assets.extend(&entry.assets);
        }
        assets
    };
    let defined = super::calls::defined_assets(rule);
    let named = match (&rule.matches.assets, &rule.matches.to) {
        (Some(assets), _) => Some(assets.clone()),
        (None, _) if defined.is_some() => defined,
        (None, Destinations::Allowlist) => Some(listed()),
        (None, _) => document.list_of(rule).map(|list| list.assets.clone()),
    };

    let tokens = [Kind::Erc20Approve, Kind::Erc20Transfer, Kind::SplTransfer];
    let any_token =
        named.is_none() && Kind::all().any(|kind| tokens.contains(&kind.class()) && makes(kind));
    let made: Vec<Kind> = Kind::all().filter(|kind| makes(*kind)).collect();

    let mut assets = named.unwrap_or_else(|| BTreeSet::from([Asset::Native]));
    assets.retain(|asset| made.iter().any(|kind| kind.moves(asset)));
    (assets, any_token)
}

/// Returns a warning for each limit that reads like one total, but is counted on several chains.
#[must_use]
pub fn lint_limit_chains(document: &Document) -> Vec<Advice> {
    let remedy = "for one total, write a [[budget]], which counts across chains";
    let mut found = Vec::new();

    for rule in document.rules() {
        let wallets = document.wallets_matching(&rule.matches);
        let decoded = wallets.filter(|wallet| wallet.chain.decodes_effects());
        let chains: BTreeSet<Chain> = decoded.map(|wallet| wallet.chain).collect();
        for limit in &rule.limits {
            let counted = chains_counted_apart(limit, &chains);
            if counted.len() > 1 {
                let limit = describe(limit);
                let chains = counted.join(", ");
                let message = format!("its {limit} limit applies in full on each chain: {chains}");
                let advice = Advice::new(Level::Warning, message, &[remedy]);
                found.push(Advice { rule: Some(rule.id.clone()), ..advice });
            }
        }
    }
    found
}

/// Returns a finding for each amount whose window is in minutes. An author who means months lets
/// the amount refill about 43,000 times as often.
#[must_use]
pub fn lint_windows(document: &Document) -> Vec<Advice> {
    let mut found = Vec::new();
    for rule in document.rules() {
        for limit in rule.limits.iter().filter(|limit| limit.max.is_some()) {
            let advice = check_window("its limit", limit.window);
            found.extend(advice.map(|advice| Advice { rule: Some(rule.id.clone()), ..advice }));
        }
    }
    for budget in document.budgets().iter().filter(|budget| budget.max.is_some()) {
        found.extend(check_window(&format!("budget {}: it", budget.id), budget.window));
    }
    found
}

fn check_window(subject: &str, window: Option<Period>) -> Option<Advice> {
    let window = window?;
    let minutes: u64 = window.to_string().strip_suffix('m')?.parse().ok()?;
    // No window is longer than a year, so a larger number is hardly meant as months.
    let level = if minutes <= 12 { Level::Warning } else { Level::Note };
    let message = format!("{subject} allows the whole amount again every {}", window.in_words());
    Some(Advice::new(level, message, &["m means minutes", "for a month, write window = \"30d\""]))
}

/// Names the chains that each have a counter for what a limit describes as one thing.
fn chains_counted_apart(limit: &Limit, chains: &BTreeSet<Chain>) -> Vec<String> {
    let is_counted_apart = |chain: &&Chain| match (limit.scope, limit.asset) {
        (Scope::Tx | Scope::Wallet, _) => false,
        (Scope::Asset, Some(Asset::Native)) => true,
        // A token or a recipient has the same address only within one chain family.
        _ => chains.iter().any(|other| other != *chain && other.family() == chain.family()),
    };
    chains.iter().filter(is_counted_apart).map(ToString::to_string).collect()
}

pub(super) fn describe(limit: &Limit) -> String {
    let window = limit.window.map_or_else(String::new, |window| format!("{window} "));
    format!("{window}{}", limit.scope.as_str())
}

/// Explains the effective size of each windowed limit that several nodes share.
pub(super) fn shares(document: &Document, rule: &Rule, nodes: Nodes) -> Vec<Warning> {
    let named = document.quota_holders().map(BTreeSet::len);
    let named = named.and_then(|count| u16::try_from(count).ok());
    let holders = named.unwrap_or(nodes.parties);
    if holders < nodes.threshold {
        return Vec::new(); // no cluster accepts such a document
    }

    let mut notes = Vec::new();
    for limit in rule.limits.iter().filter(|limit| limit.scope != Scope::Tx) {
        let units = Units::of(document, &rule.matches, limit.asset);
        let amounts = |amount| units.write(amount);
        let counts = |count: Amount| format!("{count} transactions");
        let mut note = |whole: Amount, write: &dyn Fn(Amount) -> String| {
            notes.push(Warning {
                lint: Lint::NodeShare,
                rule: Some(rule.id.clone()),
                message: format!(
                    "{} limit of {}, shared among {holders} nodes",
                    describe(limit),
                    write(whole)
                ),
                details: outcomes(whole, Divisor { holders, threshold: nodes.threshold }, write),
            });
        };

        if let Some(max) = limit.max {
            note(max, &amounts);
        }
        if let Some(count) = limit.count {
            note(Amount::from_u64(count.into()), &counts);
        }
    }
    notes
}

/// Describes how much of a limit can be spent with all nodes up, and with one down.
fn outcomes(whole: Amount, divisor: Divisor, write: &dyn Fn(Amount) -> String) -> Vec<String> {
    let others = (1..divisor.holders).map(|holder| (holder, divisor.quota(whole))).collect();
    let without_one = if divisor.holders > divisor.threshold {
        write(divisor.largest_payment(&others))
    } else {
        "nothing".to_owned()
    };
    vec![
        "the full limit is available while all are up".to_owned(),
        format!("{without_one} with one of them down"),
    ]
}
