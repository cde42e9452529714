//! Says in English who may pay what under a policy, and who approves beyond that.
//!
//! Each entry has a sentence about its main keys. Every other key follows as signers read it, so a
//! key that this module does not know is still shown.

use std::collections::BTreeSet;

use super::words::list;
use super::{Difference, Value, describe};
use crate::chains::types::{Asset, Kind};
use crate::rules::document::budget::{Budget, BudgetSplit};
use crate::rules::document::prices::BudgetUnit;
use crate::rules::document::units::Units;
use crate::rules::document::{Destinations, Document, Effect, Match, Rule};

/// The explanation of one entry of a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExplainedEntry {
    /// `rule`, `budget`, `price`, `address_list`, `gate` or `group`.
    pub part: &'static str,
    /// The entry's name.
    pub name: String,
    /// The main statement.
    pub text: String,
    /// Its conditions.
    pub details: Vec<String>,
}

/// The keys that the sentences about every rule cover.
const RULE_KEYS: [&str; 9] = [
    "effect",
    "match.wallet",
    "match.initiator",
    "match.initiator.group",
    "limits",
    "require",
    "delay",
    "delay_from",
    "hours",
];

/// The keys that the sentence about a budget covers.
const BUDGET_KEYS: [&str; 12] = [
    "match.wallet",
    "match.initiator",
    "match.initiator.group",
    "match.except_to",
    "per",
    "unit",
    "currency",
    "each",
    "max",
    "count",
    "window",
    "above",
];

/// Explains a policy's rules and budgets in document order, then the entries that they refer to.
#[must_use]
pub fn explain_policy(document: &Document) -> Vec<ExplainedEntry> {
    let entries = describe(document);
    let find = |part: &str, name: &str| {
        entries.iter().find(|entry| entry.part == part && entry.name == name)
    };

    let mut explained = Vec::new();
    for rule in document.rules() {
        let entry = find("rule", rule.id.as_str());
        explained.extend(entry.map(|entry| explain_rule(document, rule, entry)));
    }
    for budget in document.budgets() {
        let entry = find("budget", budget.id.as_str());
        explained.extend(entry.map(|entry| explain_budget(budget, entry)));
    }

    for part in ["price", "address_list", "gate"] {
        for entry in entries.iter().filter(|entry| entry.part == part) {
            let text = other_keys(entry, &["key"]).join("; ");
            explained.push(ExplainedEntry::new(entry, text, Vec::new()));
        }
    }
    explained.extend(approver_groups(document));
    explained
}

impl ExplainedEntry {
    fn new(entry: &Difference, text: String, details: Vec<String>) -> Self {
        Self { part: entry.part, name: entry.name.clone(), text, details }
    }
}

fn explain_rule(document: &Document, rule: &Rule, entry: &Difference) -> ExplainedEntry {
    let subject = match rule.effect {
        Effect::Allow => format!("{} may", initiators(entry)),
        Effect::Deny if rule.matches.initiators.is_none() => "nobody may".to_owned(),
        Effect::Deny => format!("{} may not", initiators(entry)),
    };

    let mut covered = RULE_KEYS.to_vec();
    let text = if is_about_payments(rule) {
        covered.extend(["match.amount_over", "match.asset", "match.to"]);
        let recipients = recipients(&rule.matches.to, entry, "match.to");
        let verb = payment_verb(document, rule);
        let over = match values(entry, "match.amount_over").first() {
            Some(amount) => format!(", if the amount is over {amount}"),
            None => String::new(),
        };
        format!(
            "{subject} {verb} {} from {} to {recipients}{over}",
            assets(document, rule),
            wallets(entry)
        )
    } else if let Some(function) = &rule.target.signature {
        format!("{subject} call {} from {}", function.name(), wallets(entry))
    } else {
        format!("{subject} have {} sign these calls or messages", wallets(entry))
    };

    let mut details = other_keys(entry, &covered);
    details.extend(values(entry, "limits"));
    if rule.effect == Effect::Allow {
        details.push(match values(entry, "require").as_slice() {
            [] => "this rule asks for no approval".to_owned(),
            approvals => format!("needs approval by {}", approvals.join(", and by ")),
        });
    }
    let start = if rule.approval_delay().is_some() { "the approvals" } else { "submission" };
    details
        .extend(values(entry, "delay").iter().map(|delay| format!("waits {delay} after {start}")));
    if let Some(hours) = &rule.hours {
        details.push(format!("waits for its hours: {hours}"));
    }
    ExplainedEntry::new(entry, text, details)
}

fn is_about_payments(rule: &Rule) -> bool {
    let Match { contracts, types, kinds, .. } = &rule.matches;
    let has_payments = kinds.as_ref().is_none_or(|kinds| kinds.iter().copied().any(is_payment));
    !contracts.is_specified() && types.is_none() && has_payments
}

const fn is_payment(kind: Kind) -> bool {
    !matches!(kind.class(), Kind::ContractCall | Kind::Message | Kind::TypedData)
}

/// Says whether a rule covers payments, allowances or both. Without `kind`, its wallets decide.
fn payment_verb(document: &Document, rule: &Rule) -> &'static str {
    let Match { kinds, assets, .. } = &rule.matches;
    let mut kinds = kinds.clone().unwrap_or_else(|| {
        document.wallets_matching(&rule.matches).flat_map(|wallet| &wallet.kinds).copied().collect()
    });
    kinds.retain(|kind| {
        is_payment(*kind)
            && assets.as_ref().is_none_or(|assets| assets.iter().any(|asset| kind.moves(asset)))
    });

    match kinds.iter().filter(|kind| kind.class() == Kind::Erc20Approve).count() {
        0 => "pay",
        allowances if allowances == kinds.len() => "grant an allowance or permit of",
        _ => "pay, or grant an allowance or permit of,",
    }
}

fn assets(document: &Document, rule: &Rule) -> String {
    let units = Units::of_wallets(document, rule.matches.wallets.as_ref());
    let name = |asset: &Asset| match (units.unit(*asset), asset) {
        (Ok((symbol, _)), _) => symbol.to_owned(),
        (Err(_), Asset::Native) => "the native coin".to_owned(),
        (Err(_), token) => token.to_string(),
    };

    let kinds = rule.matches.kinds.as_ref();
    let is_coin_kind =
        |kind: &Kind| matches!(kind, Kind::Transfer | Kind::Stake | Kind::OwnAccount);
    match &rule.matches.assets {
        Some(assets) => Vec::from_iter(assets.iter().map(name)).join(", "),
        None if kinds.is_some_and(|kinds| kinds.iter().all(is_coin_kind)) => name(&Asset::Native),
        None => "any asset".to_owned(),
    }
}

fn explain_budget(budget: &Budget, entry: &Difference) -> ExplainedEntry {
    let mut bounds = Vec::new();
    bounds.extend(budget.each.map(|each| format!("{} in one request", budget.format(each))));
    if let Some(window) = budget.window {
        let payments = |count| format!("{count} payment{}", if count == 1 { "" } else { "s" });
        let totals = budget.max.map(|max| budget.format(max)).into_iter();
        let totals = totals.chain(budget.count.map(payments));
        bounds.extend(totals.map(|total| format!("{total} in any {}", window.in_words())));
    }

    let split = match budget.per {
        Some(BudgetSplit::Initiator) => ", counted for each initiator",
        Some(BudgetSplit::Wallet) => ", counted for each wallet",
        None if budget.window.is_some() => ", as one total",
        None => "",
    };
    let text = format!(
        "payments by {} from {} fit up to {}{split}",
        initiators(entry),
        wallets(entry),
        bounds.join(" and ")
    );

    let mut details = Vec::new();
    if let Some(to) = &budget.except_to {
        let recipients = recipients(to, entry, "match.except_to");
        details.push(format!("plain payments to {recipients} are exempt"));
    }
    match &budget.unit {
        Some(BudgetUnit::Currency(_)) => details.push(
            "assets count at their ceiling prices; others, and unknown calls, never fit".to_owned(),
        ),
        Some(BudgetUnit::Asset(_)) if !budget.ignores_other_assets => {
            details.push("other assets and unknown calls never fit".to_owned());
        }
        _ => {}
    }
    details.extend(other_keys(entry, &BUDGET_KEYS));

    details.push(match &budget.above {
        None => "a payment that does not fit is denied".to_owned(),
        Some(above) if above.require.is_empty() => format!(
            "a payment that does not fit waits {} after submission, in which any person can reject it; this budget asks for no approval, and then does not count it",
            above.delay.in_words()
        ),
        Some(_) => format!(
            "a payment that does not fit needs approval by {}; it is then not counted",
            values(entry, "above").join(", and ")
        ),
    });
    ExplainedEntry::new(entry, text, details)
}

/// Lists the members of each group that approves payments.
fn approver_groups(document: &Document) -> Vec<ExplainedEntry> {
    let groups: BTreeSet<_> = document.approval_rules().flat_map(Rule::approver_groups).collect();
    let explained = groups.into_iter().map(|group| {
        let members = Vec::from_iter(document.members(group).iter().map(ToString::to_string));
        ExplainedEntry {
            part: "group",
            name: group.to_string(),
            text: members.join(", "),
            details: Vec::new(),
        }
    });
    explained.collect()
}

fn initiators(entry: &Difference) -> String {
    let names = values(entry, "match.initiator").join(", ");
    match values(entry, "match.initiator.group").first() {
        Some(group) => format!("group {group} ({names})"),
        None if names.is_empty() => "any initiator".to_owned(),
        None => names,
    }
}

fn wallets(entry: &Difference) -> String {
    match values(entry, "match.wallet").as_slice() {
        [] => "any wallet".to_owned(),
        [wallet] => format!("wallet {wallet}"),
        several => format!("wallets {}", several.join(", ")),
    }
}

fn recipients(to: &Destinations, entry: &Difference, key: &str) -> String {
    match to {
        Destinations::Any => "any address".to_owned(),
        Destinations::Addresses(_) | Destinations::Allowlist | Destinations::List(_) => {
            values(entry, key).join(", ")
        }
    }
}

/// Formats the values of a key; none if the key is absent or matches everything.
fn values(entry: &Difference, key: &str) -> Vec<String> {
    let fields = entry.fields.iter().filter(|field| field.key == key);
    let texts = fields.flat_map(|field| {
        let [_, format] = &field.formats;
        let named = field.after.iter().filter(|value| **value != Value::Any);
        named.map(move |value| format.text(value))
    });
    texts.collect()
}

/// Formats the keys that restrict anything, except for those that are `covered`.
fn other_keys(entry: &Difference, covered: &[&str]) -> Vec<String> {
    let fields = entry.fields.iter();
    let fields =
        fields.filter(|field| !covered.contains(&field.key) && field.after != [Value::Any]);
    let texts = fields.map(|field| {
        let [_, format] = &field.formats;
        format!("{}: {}", field.words(), list(format, &field.after))
    });
    texts.collect()
}
