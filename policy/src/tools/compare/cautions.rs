//! Facts that signers cannot verify from a document alone and must confirm out of band.

use std::collections::BTreeSet;

use crate::base::amount::{Amount, grouped};
use crate::base::cluster::ClusterFile;
use crate::base::credential::CredentialKey;
use crate::base::id::RuleId;
use crate::base::record_id::RecordId;
use crate::chains::types::Asset;
use crate::rules::document::budget::Budget;
use crate::rules::document::units::Units;
use crate::rules::document::{Document, Rule};

/// An amount is *tiny* if it is at most this fraction of a whole token, or of the amount that it
/// replaces. Few tokens have fewer than three decimals.
const TINY_DIVISOR: u64 = 1_000;

/// The items to confirm before signing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cautions {
    /// Newly enrolled keys. The author could have entered any key under any name.
    pub new_keys: Vec<NewKey>,
    /// The suspensions that the document ends. Only their records show which keys become valid
    /// again.
    pub reinstated: Vec<RecordId>,
    /// More than one quota holder is added, or more than one is removed. If some nodes miss the
    /// update, the old and the new holders can each spend the quota that they do not share.
    pub several_keepers_change: bool,
    /// The budgets with a new counter. Earlier payments do not count against it, so its whole
    /// allowance is available at once.
    pub fresh_budgets: Vec<RuleId>,
    /// The document newly accepts majority acknowledgements. The relayer, the coordinator and one
    /// node may then be able to pay a transfer twice.
    pub accepts_majority: bool,
    /// A sentence for each rule whose `zone_rule` is not that of the `zone` that signers read.
    pub zone_mismatches: Vec<String>,
    /// The first new, tiny amount of each rule. A number without a unit is in base units, which its
    /// author may not have meant.
    pub tiny_amounts: Vec<TinyAmount>,
}

/// A limit or threshold that may have been written without its unit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TinyAmount {
    /// The rule.
    pub rule: RuleId,
    /// The amount, such as `0.00000008 SOL`.
    pub amount: String,
    /// As many whole tokens as it has base units, such as `80 SOL`.
    pub whole: String,
}

/// A key that its holder did not have before.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewKey {
    /// `person/credential`, or the name of a machine or another service.
    pub name: String,
    /// See [`CredentialKey::check_code`].
    pub check_code: String,
}

/// Collects the cautions for a new document. Without `old`, every key is new. Without `cluster`,
/// "all nodes" may be any set of nodes.
#[must_use]
pub fn cautions(old: Option<&Document>, new: &Document, cluster: Option<&ClusterFile>) -> Cautions {
    let is_new = |record: &&RecordId| old.is_none_or(|old| !old.reinstates().contains(record));
    Cautions {
        new_keys: new_keys(old, new),
        reinstated: new.reinstates().iter().filter(is_new).copied().collect(),
        several_keepers_change: old.is_some_and(|old| several_holders_change(old, new, cluster)),
        fresh_budgets: old.map(|old| fresh_budgets(old, new)).unwrap_or_default(),
        accepts_majority: new.accepts_majority() && !old.is_some_and(Document::accepts_majority),
        zone_mismatches: new.rules().iter().filter_map(zone_mismatch).collect(),
        tiny_amounts: new.rules().iter().filter_map(|rule| tiny_amount(old, new, rule)).collect(),
    }
}

/// Returns the amounts of a rule's limits and of its threshold.
fn amounts(rule: &Rule) -> impl Iterator<Item = (Asset, Amount)> {
    let limits = rule.limits.iter().filter_map(|limit| limit.asset.zip(limit.max));
    limits.chain(rule.matches.only_asset().zip(rule.matches.amount_over))
}

fn tiny_amount(old: Option<&Document>, new: &Document, rule: &Rule) -> Option<TinyAmount> {
    let earlier = old.and_then(|old| old.rules().iter().find(|earlier| earlier.id == rule.id));
    let before = BTreeSet::from_iter(earlier.into_iter().flat_map(amounts));
    let after = BTreeSet::from_iter(amounts(rule));
    let units = Units::of_wallets(new, rule.matches.wallets.as_ref());

    after.difference(&before).find_map(|&(asset, amount)| {
        let (symbol, decimals) = units.unit(asset).ok()?;
        let token = Amount::parse(&format!("1{}", "0".repeat(decimals.into()))).ok()?;
        let replaced = before.difference(&after).filter(|(other, _)| *other == asset);
        let reference = replaced.map(|(_, amount)| *amount).min().unwrap_or(token).max(token);
        let is_tiny = !amount.is_zero() && Some(amount) <= reference.scaled_floor(1, TINY_DIVISOR);
        (is_tiny && decimals > 0).then(|| TinyAmount {
            rule: rule.id.clone(),
            amount: units.format(asset, amount),
            whole: format!("{} {symbol}", grouped(amount, 0)),
        })
    })
}

fn zone_mismatch(rule: &Rule) -> Option<String> {
    let mismatch = rule.hours.as_ref()?.zone_mismatch()?;
    Some(format!("rule {}: {mismatch}", rule.id))
}

/// A counter keeps its history only if the old document charges the same quantity under the same
/// id, unit and `per`.
fn fresh_budgets(old: &Document, new: &Document) -> Vec<RuleId> {
    let continues = |before: &Budget, budget: &Budget| {
        (&before.id, &before.unit, before.per) == (&budget.id, &budget.unit, budget.per)
            && (before.max.is_some() || budget.max.is_none())
            && (before.count.is_some() || budget.count.is_none())
    };
    let is_fresh = |budget: &&Budget| {
        budget.window.is_some() && !old.budgets().iter().any(|before| continues(before, budget))
    };
    new.budgets().iter().filter(is_fresh).map(|budget| budget.id.clone()).collect()
}

fn new_keys(old: Option<&Document>, new: &Document) -> Vec<NewKey> {
    let mut found = Vec::new();
    let mut note = |name, key: &CredentialKey| {
        let check_code = key.check_code();
        found.push(NewKey { name, check_code });
    };

    for (name, person) in new.people() {
        let before = old.and_then(|old| old.people().get(name));
        for (id, key) in &person.credentials {
            if before.is_none_or(|before| before.credentials.values().all(|own| own != key)) {
                note(format!("{name}/{id}"), key);
            }
        }
    }

    for (name, machine) in new.machines() {
        let before = old.and_then(|old| old.machines().get(name));
        if before.is_none_or(|before| before.key != machine.key) {
            note(name.to_string(), &CredentialKey::Ed25519(machine.key));
        }
    }

    for (name, key) in new.service_keys() {
        if old.is_none_or(|old| old.service_keys().all(|before| before != (name, key))) {
            note(name.to_owned(), &CredentialKey::Ed25519(key));
        }
    }
    found
}

fn several_holders_change(old: &Document, new: &Document, cluster: Option<&ClusterFile>) -> bool {
    let all: Option<BTreeSet<u16>> =
        cluster.map(|cluster| cluster.nodes.iter().map(|node| node.index).collect());
    match [old, new].map(|side| side.quota_holders().or(all.as_ref())) {
        [Some(old), Some(new)] => old.difference(new).count().max(new.difference(old).count()) > 1,
        [old, new] => old != new,
    }
}
