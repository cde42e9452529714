//! Optional chain families: those that a build has, and those that a document needs.

use std::collections::BTreeSet;

use crate::chains::types::{Address, Asset, Family, Kind};
use crate::chains::{OPTIONAL_FAMILIES, families, implementation, token_address};
use crate::rules::document::restriction::{Measure, Restriction};
use crate::rules::document::{Destinations, Document, Rule};

/// A set of optional families, by chain prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OptionalFamilies(BTreeSet<String>);

impl OptionalFamilies {
    /// Returns the optional families of this build.
    #[must_use]
    pub fn of_build() -> Self {
        Self::among(families().map(|family| family.info().family))
    }

    /// Returns the optional families that a build needs in order to read a policy.
    #[must_use]
    pub fn of_policy(document: &Document) -> Self {
        let wallets = document.wallets().values().map(|wallet| wallet.chain);
        let addresses = document.addresses().iter().map(|entry| entry.chain);
        let assets = document.assets().iter().map(|entry| entry.chain);
        let lists = document.address_lists().values().flat_map(|list| &list.chains).copied();
        let chains = wallets.chain(addresses).chain(assets).chain(lists).map(|it| it.family());
        let kinds = document.wallets().values().flat_map(|wallet| &wallet.kinds);
        let listed = document.address_lists().values().flat_map(|list| &list.assets);
        let tokens = document.addresses().iter().flat_map(|entry| &entry.assets).chain(listed);
        let named = kinds.filter_map(family_of_kind).chain(tokens.filter_map(family_of_asset));
        Self::among(chains.chain(named).chain(document.rules().iter().flat_map(families_in_rule)))
    }

    /// Returns the optional families that a build needs in order to read a restriction.
    #[must_use]
    pub fn of_restriction(restriction: &Restriction) -> Self {
        match &restriction.measure {
            Measure::BlockList(list) => Self::among(list.addresses.iter().map(Address::family)),
            Measure::Deny(rule) | Measure::Bound(rule) => Self::among(families_in_rule(rule)),
        }
    }

    fn among(families: impl Iterator<Item = Family>) -> Self {
        let prefixes = families.map(|family| implementation(family).info().prefix);
        prefixes.filter(|it| OPTIONAL_FAMILIES.contains(it)).collect()
    }

    /// Returns the chain prefixes.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns the prefixes that `other` lacks.
    pub fn missing_from<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        self.0.difference(&other.0).map(String::as_str)
    }

    /// Returns whether the set has the family with this chain prefix.
    #[must_use]
    pub fn contains(&self, prefix: &str) -> bool {
        self.0.contains(prefix)
    }
}

impl<'a> FromIterator<&'a str> for OptionalFamilies {
    fn from_iter<I: IntoIterator<Item = &'a str>>(prefixes: I) -> Self {
        Self(prefixes.into_iter().map(str::to_owned).collect())
    }
}

fn families_in_rule(rule: &Rule) -> impl Iterator<Item = Family> {
    let destinations = match &rule.matches.to {
        Destinations::Addresses(addresses) => Some(addresses),
        Destinations::Allowlist | Destinations::Any => None,
    };
    let addresses = destinations.into_iter().chain(&rule.matches.contracts).flatten();
    let limited = rule.limits.iter().filter_map(|limit| limit.asset.as_ref());
    let tokens = rule.matches.assets.iter().flatten().chain(limited).filter_map(family_of_asset);
    let kinds = rule.matches.kinds.iter().flatten().filter_map(family_of_kind);
    addresses.map(Address::family).chain(tokens).chain(kinds)
}

fn family_of_asset(asset: &Asset) -> Option<Family> {
    token_address(*asset).map(|token| token.family())
}

/// Returns the family that defines a kind, unless every build knows the kind.
fn family_of_kind(kind: &Kind) -> Option<Family> {
    let info = families().map(|family| family.info()).find(|info| info.kinds.contains(kind))?;
    (!Kind::ALL.contains(kind)).then_some(info.family)
}
