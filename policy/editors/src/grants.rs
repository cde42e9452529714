//! Determines what allow rules let a wallet move, and which of them belong to services.

use std::collections::BTreeSet;

use quorate_policy::{
    chain::{Address, Asset, Kind, implementation},
    document::{
        Destinations, Document, Effect, Match, Rule, Wallet, children::children_of,
        relayer::is_top_up_machine,
    },
    id::MachineId,
};

/// Returns the allow rules that match the wallet's payments. An opaque wallet has none.
pub fn rules_of<'d>(document: &'d Document, wallet: &Wallet) -> impl Iterator<Item = &'d Rule> {
    document.rules().iter().filter(|rule| is_for(rule, wallet))
}

/// Returns the wallet's allow rules that name the machine as an initiator.
pub(crate) fn rules_of_machine<'d>(
    document: &'d Document,
    wallet: &Wallet,
    machine: &MachineId,
) -> impl Iterator<Item = &'d Rule> {
    rules_of(document, wallet).filter(|rule| {
        rule.matches.initiators.iter().flatten().any(|id| id.as_str() == machine.as_str())
    })
}

pub(crate) fn is_for(rule: &Rule, wallet: &Wallet) -> bool {
    rule.effect == Effect::Allow
        && includes(rule.matches.wallets.as_ref(), &wallet.id)
        && implementation(wallet.chain.family()).decodes_effects()
}

/// Returns whether a key of `match` includes a value. An absent key includes everything.
pub(crate) fn includes<T: Ord>(set: Option<&BTreeSet<T>>, value: &T) -> bool {
    set.is_none_or(|set| set.contains(value))
}

/// Returns the kinds of transfer that move funds and that both the rule and the wallet allow.
pub(crate) fn kinds(rule: &Rule, wallet: &Wallet) -> impl Iterator<Item = Kind> {
    let Match { kinds, selectors, .. } = &rule.matches;
    wallet.kinds.iter().copied().filter(move |kind| {
        !matches!(kind, Kind::Message | Kind::TypedData)
            && (*kind == Kind::ContractCall) == selectors.is_specified()
            && includes(kinds.as_ref(), kind)
    })
}

/// Returns whether the rule matches transfers of the asset from the wallet.
#[must_use]
pub fn moves(rule: &Rule, wallet: &Wallet, asset: Asset) -> bool {
    includes(rule.matches.assets.as_ref(), &asset)
        && kinds(rule, wallet).any(|kind| kind.moves(&asset))
}

/// Returns whether `wide` provably matches every transfer of the asset from the wallet that
/// `narrow` matches, so that its limits apply to them.
pub(crate) fn covers(wide: &Rule, narrow: &Rule, wallet: &Wallet, asset: Asset) -> bool {
    let outer = &wide.matches;
    let inner = &narrow.matches;
    let covers_initiators = match (&outer.initiators, &inner.initiators) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(outer), Some(inner)) => inner.is_subset(outer),
    };
    let covers_kinds = kinds(narrow, wallet)
        .filter(|kind| kind.moves(&asset))
        .all(|kind| includes(outer.kinds.as_ref(), &kind));

    covers_initiators
        && covers_kinds
        && (outer.to == Destinations::Any || outer.to == inner.to)
        && !outer.contracts.is_specified()
        && !inner.contracts.is_specified()
        && outer.amount_over <= inner.amount_over
        && includes(outer.assets.as_ref(), &asset)
}

/// Returns whether only top-up machines can use the rule.
pub(crate) fn is_for_top_ups(document: &Document, rule: &Rule) -> bool {
    let initiators = rule.matches.initiators.as_ref();
    initiators.is_some_and(|all| all.iter().all(|id| is_top_up_machine(document, id.as_str())))
}

/// Returns whether the rule has the form of one for sweeps: it pays one vault, or else its wallet
/// has deposit addresses, and it pays one fixed address or an allow-list without entries. That
/// address is not verified, so use this only to withhold a default, or to grant moves to a vault.
pub(crate) fn is_for_sweeps(document: &Document, rule: &Rule, wallet: &Wallet) -> bool {
    if vault_of(rule, wallet).is_some() {
        return true;
    }
    if children_of(document, &wallet.id).is_none() {
        return false;
    }
    match &rule.matches.to {
        Destinations::Addresses(addresses) => addresses.len() == 1,
        Destinations::Allowlist => {
            document.addresses().iter().all(|entry| entry.chain != wallet.chain)
        }
        Destinations::Any | Destinations::List(_) => false,
    }
}

/// Returns the vault that the rule pays, if it pays nobody else.
pub(crate) fn vault_of(rule: &Rule, wallet: &Wallet) -> Option<Address> {
    let Destinations::Addresses(addresses) = &rule.matches.to else { return None };
    let address = addresses.first()?;
    if addresses.len() == 1 && wallet.vaults.contains(address) { Some(*address) } else { None }
}

/// Returns the rules by which a machine moves the wallet's funds to a vault, each with that vault.
pub fn vault_moves<'d>(
    document: &'d Document,
    wallet: &Wallet,
    machine: &MachineId,
) -> impl Iterator<Item = (&'d Rule, Address)> {
    let rules = rules_of_machine(document, wallet, machine);
    rules.filter_map(move |rule| Some((rule, vault_of(rule, wallet)?)))
}

/// Returns the machines that have a rule for the wallet, and whose rules are all for sweeps.
pub fn sweepers_of<'d>(
    document: &'d Document,
    wallet: &Wallet,
) -> impl Iterator<Item = &'d MachineId> {
    document.machines().keys().filter(move |machine| {
        rules_of_machine(document, wallet, machine).next().is_some()
            && only_sweeps(document, machine)
            && !is_top_up_machine(document, machine.as_str())
    })
}

/// Returns whether a machine has a rule that cannot be one for sweeps.
pub(crate) fn makes_payments(document: &Document, machine: &MachineId) -> bool {
    document.wallets().values().any(|wallet| {
        rules_of_machine(document, wallet, machine)
            .any(|rule| !is_for_sweeps(document, rule, wallet))
    })
}

/// Returns whether a machine has rules, and all of them are for sweeps.
pub(crate) fn only_sweeps(document: &Document, machine: &MachineId) -> bool {
    let mut has_rule = false;
    for wallet in document.wallets().values() {
        for rule in rules_of_machine(document, wallet, machine) {
            // An empty allow-list is also how a backend's rule starts.
            if !is_for_sweeps(document, rule, wallet) || rule.matches.to == Destinations::Allowlist
            {
                return false;
            }
            has_rule = true;
        }
    }
    has_rule
}
