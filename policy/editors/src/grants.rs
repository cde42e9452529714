//! Determines what allow rules let a wallet move.
//!
//! A rule that omits `wallet`, `kind` or `asset` also matches wallets and tokens that are added
//! later, and would allow them without their limit.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    chain::{Address, Asset, Kind, implementation},
    document::{
        Destinations, Document, Effect, Limit, Match, Rule, Scope, Wallet, children::children_of,
        relayer::is_top_up_machine,
    },
    id::MachineId,
};

use super::listed;
use crate::fail::{Exit, Fail};

/// Returns the allow rules that match the wallet's payments. An opaque wallet has none.
pub(super) fn rules_of<'d>(
    document: &'d Document,
    wallet: &Wallet,
) -> impl Iterator<Item = &'d Rule> {
    document.rules().iter().filter(|rule| is_for(rule, wallet))
}

fn is_for(rule: &Rule, wallet: &Wallet) -> bool {
    rule.effect == Effect::Allow
        && includes(rule.matches.wallets.as_ref(), &wallet.id)
        && implementation(wallet.chain.family()).decodes_effects()
}

/// An absent set includes everything.
fn includes<T: Ord>(set: Option<&BTreeSet<T>>, value: &T) -> bool {
    set.is_none_or(|set| set.contains(value))
}

/// Returns the kinds of transfer that move funds and that both the rule and the wallet allow.
fn kinds(rule: &Rule, wallet: &Wallet) -> impl Iterator<Item = Kind> {
    let Match { kinds, selectors, .. } = &rule.matches;
    wallet.kinds.iter().copied().filter(move |kind| {
        !matches!(kind, Kind::Message | Kind::TypedData)
            && (*kind == Kind::ContractCall) == selectors.is_specified()
            && includes(kinds.as_ref(), kind)
    })
}

/// Returns whether the rule matches transfers of the asset from the wallet.
pub(in crate::verbs) fn moves(rule: &Rule, wallet: &Wallet, asset: Asset) -> bool {
    includes(rule.matches.assets.as_ref(), &asset) && kinds(rule, wallet).any(|it| it.moves(&asset))
}

/// Returns whether the limit is a rolling one on an amount that includes fees.
pub(super) fn counts_fees(limit: &Limit) -> bool {
    matches!(limit.scope, Scope::Wallet | Scope::Asset)
        && limit.asset == Some(Asset::Native)
        && limit.max.is_some()
}

/// Returns whether only top-up machines can use the rule.
pub(super) fn is_for_top_ups(document: &Document, rule: &Rule) -> bool {
    let initiators = rule.matches.initiators.as_ref();
    initiators.is_some_and(|all| all.iter().all(|id| is_top_up_machine(document, id.as_str())))
}

/// Returns the vault that the rule pays, if it pays nobody else.
pub(super) fn vault_of(rule: &Rule, wallet: &Wallet) -> Option<Address> {
    let Destinations::Addresses(all) = &rule.matches.to else { return None };
    all.first().copied().filter(|to| all.len() == 1 && wallet.vaults.contains(to))
}

/// Returns the rules by which a machine moves the wallet's funds to a vault, each with that vault.
pub(in crate::verbs) fn vault_moves<'d>(
    document: &'d Document,
    wallet: &Wallet,
    machine: &MachineId,
) -> impl Iterator<Item = (&'d Rule, Address)> {
    let own = rules_of(document, wallet).filter(move |rule| names(rule, machine));
    own.filter_map(move |rule| Some((rule, vault_of(rule, wallet)?)))
}

/// Returns the machines that have a rule for the wallet, and whose rules are all for sweeps.
pub(super) fn sweepers_of<'d>(
    document: &'d Document,
    wallet: &Wallet,
) -> impl Iterator<Item = &'d MachineId> {
    document.machines().keys().filter(move |id| {
        rules_of(document, wallet).any(|rule| names(rule, id))
            && is_sweeper_or_gas(document, id)
            && !is_top_up_machine(document, id.as_str())
    })
}

/// Returns whether the rule has the form of one for sweeps: it pays one vault, or else its wallet
/// has deposit addresses, and it pays one fixed address or an allow-list without entries. That
/// address is not verified, so use this only to withhold a default, or to grant moves to a vault.
pub(super) fn is_for_sweeps(document: &Document, rule: &Rule, wallet: &Wallet) -> bool {
    if vault_of(rule, wallet).is_some() {
        return true;
    }
    children_of(document, &wallet.id).is_some()
        && match &rule.matches.to {
            Destinations::Addresses(all) => all.len() == 1,
            Destinations::Allowlist => {
                document.addresses().iter().all(|it| it.chain != wallet.chain)
            }
            Destinations::Any | Destinations::List(_) => false,
        }
}

pub(super) fn names(rule: &Rule, machine: &MachineId) -> bool {
    rule.matches.initiators.iter().flatten().any(|id| id.as_str() == machine.as_str())
}

/// Returns whether a machine has a rule that cannot be one for sweeps.
pub(super) fn makes_payments(document: &Document, machine: &MachineId) -> bool {
    document.wallets().values().any(|wallet| {
        rules_of(document, wallet)
            .any(|rule| names(rule, machine) && !is_for_sweeps(document, rule, wallet))
    })
}

/// Returns whether a machine sends gas, or has rules that are all for sweeps.
pub(super) fn is_sweeper_or_gas(document: &Document, machine: &MachineId) -> bool {
    let forms = Vec::from_iter(document.wallets().values().flat_map(|wallet| {
        let rules = rules_of(document, wallet).filter(|rule| names(rule, machine));
        // An empty allow-list is also how a backend's rule starts.
        rules.map(move |rule| {
            is_for_sweeps(document, rule, wallet) && rule.matches.to != Destinations::Allowlist
        })
    }));
    is_top_up_machine(document, machine.as_str()) || (!forms.is_empty() && !forms.contains(&false))
}

/// Returns whether `wide` provably matches every transfer of the asset from the wallet that
/// `narrow` matches, so that its limits apply to them.
pub(super) fn covers((wide, narrow): (&Rule, &Rule), wallet: &Wallet, asset: Asset) -> bool {
    let (outer, inner) = (&wide.matches, &narrow.matches);
    let initiators = outer.initiators.as_ref().is_none_or(|all| {
        inner.initiators.as_ref().is_some_and(|initiators| initiators.is_subset(all))
    });
    let mut moving = kinds(narrow, wallet).filter(|kind| kind.moves(&asset));
    initiators
        && (outer.to == Destinations::Any || outer.to == inner.to)
        && !outer.contracts.is_specified()
        && !inner.contracts.is_specified()
        && outer.amount_over <= inner.amount_over
        && includes(outer.assets.as_ref(), &asset)
        && moving.all(|kind| includes(outer.kinds.as_ref(), &kind))
}

/// Returns the assets that the rule lets the wallet move, each with a number that grows with its
/// recipients. `None` stands for every token.
fn granted(document: &Document, rule: &Rule, wallet: &Wallet) -> BTreeMap<Option<Asset>, usize> {
    let named: Vec<Asset> = match (document.list_of(rule), &rule.matches) {
        (Some(list), _) if list.chains.contains(&wallet.chain) => {
            list.assets.iter().copied().collect()
        }
        (Some(_), _) => Vec::new(),
        (None, Match { to: Destinations::Allowlist, .. }) => {
            let entries = document.addresses().iter().filter(|entry| entry.chain == wallet.chain);
            entries.flat_map(|entry| &entry.assets).copied().collect()
        }
        (None, Match { assets: Some(assets), .. }) => assets.iter().copied().collect(),
        (None, _) if kinds(rule, wallet).any(|kind| !kind.moves(&Asset::Native)) => {
            let coin = moves(rule, wallet, Asset::Native).then_some(Some(Asset::Native));
            return coin.into_iter().chain([None]).map(|asset| (asset, 1)).collect();
        }
        (None, _) => vec![Asset::Native],
    };
    let mut counts = BTreeMap::<_, usize>::new();
    for asset in named.into_iter().filter(|asset| moves(rule, wallet, *asset)) {
        let count = counts.entry(Some(asset)).or_default();
        *count = count.saturating_add(1);
    }
    counts
}

/// Refuses an edit after which an existing rule allows more than before, except for payments of
/// `wallet` that the first new rule, which has the limit, also matches. The edit must only append.
pub(super) fn check_not_widened(
    before: &Document,
    after: &Document,
    wallet: &Wallet,
) -> Result<(), Fail> {
    let limited = after.rules().get(before.rules().len());
    let mut widened = Vec::new();
    for (old_rule, rule) in before.rules().iter().zip(after.rules()) {
        // Other wallets of the same chain and kinds gain the same.
        let mut seen = BTreeSet::new();
        let payers = after.wallets().values().filter(|payer| is_for(rule, payer));
        let mut payers =
            payers.filter(|it| it.id == wallet.id || seen.insert((it.chain, &it.kinds)));
        widened.extend(payers.find_map(|payer| {
            let old = before.wallets().get(&payer.id).map(|old| granted(before, old_rule, old));
            let is_limited = |asset: Option<Asset>| {
                let both = limited.zip(asset).filter(|_| payer.id == wallet.id);
                both.is_some_and(|(limited, asset)| covers((limited, rule), payer, asset))
            };
            let old = old.unwrap_or_default();
            let mut new = granted(after, rule, payer).into_iter();
            let (asset, _) =
                new.find(|(asset, count)| old.get(asset) < Some(count) && !is_limited(*asset))?;
            let asset = asset.map_or_else(|| "any token".to_owned(), |asset| asset.to_string());
            Some(format!("rule {} would let wallet {} pay {asset}", rule.id, payer.id))
        }));
    }

    if widened.is_empty() {
        return Ok(());
    }
    let message = format!("existing rules would bypass the new limit: {}", listed(widened));
    Err(Fail::new(Exit::Conflict, message).hint(
        "narrow those rules with `wallet`, `kind` or `asset` in `quorate policy edit`, or pass --widen-existing-rules",
    ))
}
