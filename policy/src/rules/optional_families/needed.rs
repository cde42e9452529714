//! The optional chain families that a policy or a restriction needs.

use super::OptionalFamilies;
use crate::chains::types::{Address, Asset, Family, Kind};
use crate::chains::{families, token_address};
use crate::rules::document::budget::Budget;
use crate::rules::document::restriction::{Measure, Restriction};
use crate::rules::document::{Destinations, Document, Rule};

impl OptionalFamilies {
    /// Returns the optional families that a build needs in order to read a policy.
    #[must_use]
    pub fn of_policy(document: &Document) -> Self {
        let wallets = document.wallets().values().map(|wallet| wallet.chain);
        let addresses = document.addresses().iter().map(|entry| entry.chain);
        let assets = document.assets().iter().map(|entry| entry.chain);
        let lists = document.address_lists().values().flat_map(|list| &list.chains).copied();
        let chains =
            wallets.chain(addresses).chain(assets).chain(lists).map(|chain| chain.family());
        let kinds = document.wallets().values().flat_map(|wallet| &wallet.kinds);
        let listed = document.address_lists().values().flat_map(|list| &list.assets);
        let tokens = document.addresses().iter().flat_map(|entry| &entry.assets).chain(listed);
        let named = kinds.filter_map(family_of_kind).chain(tokens.filter_map(family_of_asset));
        let in_rules = document.rules().iter().flat_map(families_in_rule);
        let in_budgets = document.budgets().iter().flat_map(families_in_budget);
        Self::among(chains.chain(named).chain(in_rules).chain(in_budgets))
    }

    /// Returns the optional families that a build needs in order to read a restriction.
    #[must_use]
    pub fn of_restriction(restriction: &Restriction) -> Self {
        match &restriction.measure {
            Measure::BlockList(list) => Self::among(list.addresses.iter().map(Address::family)),
            Measure::Deny(rule) | Measure::Bound(rule) => Self::among(families_in_rule(rule)),
        }
    }

    /// Returns the prefixes that `other` lacks.
    pub fn missing_from<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        self.0.difference(&other.0).map(String::as_str)
    }
}

fn families_in_rule(rule: &Rule) -> impl Iterator<Item = Family> {
    let destinations = match &rule.matches.to {
        Destinations::Addresses(addresses) => Some(addresses),
        Destinations::Allowlist | Destinations::Any | Destinations::List(_) => None,
    };
    let addresses = destinations.into_iter().chain(rule.matches.contracts.named()).flatten();
    let limited = rule.limits.iter().filter_map(|limit| limit.asset.as_ref());
    let tokens = rule.matches.assets.iter().flatten().chain(limited).filter_map(family_of_asset);
    let kinds = rule.matches.kinds.iter().flatten().filter_map(family_of_kind);
    addresses.map(Address::family).chain(tokens).chain(kinds)
}

fn families_in_budget(budget: &Budget) -> impl Iterator<Item = Family> {
    let exempt = match &budget.except_to {
        Some(Destinations::Addresses(addresses)) => Some(addresses),
        Some(Destinations::Allowlist | Destinations::Any | Destinations::List(_)) | None => None,
    };
    exempt.into_iter().flatten().map(Address::family)
}

fn family_of_asset(asset: &Asset) -> Option<Family> {
    token_address(*asset).map(|token| token.family())
}

/// Returns the family that defines a kind, unless every build knows the kind.
fn family_of_kind(kind: &Kind) -> Option<Family> {
    let info = families().map(|family| family.info()).find(|info| info.kinds.contains(kind))?;
    (!Kind::ALL.contains(kind)).then_some(info.family)
}
