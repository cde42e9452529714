//! Which transfers one rule's match takes in, compared with another's.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use crate::chain::{Address, Kind};
use crate::document::{Destinations, Match};
use crate::solana::is_possible_key;

/// Absence is everything.
fn set_contains<T: Ord>(wide: Option<&BTreeSet<T>>, narrow: Option<&BTreeSet<T>>) -> bool {
    match (wide, narrow) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(wide), Some(narrow)) => narrow.is_subset(wide),
    }
}

fn set_disjoint<T: Ord>(one: Option<&BTreeSet<T>>, other: Option<&BTreeSet<T>>) -> bool {
    matches!((one, other), (Some(one), Some(other)) if one.is_disjoint(other))
}

/// Everything but the destination.
fn rest_contains(wide: &Match, narrow: &Match) -> bool {
    let amounts = match (wide.amount_over, narrow.amount_over) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(wide), Some(narrow)) => wide <= narrow,
    };
    // A rule that names functions is about calls of unknown effect, one that names types about typed data, one that names none is
    // about everything else: none takes in what another does, so there the absence of names is not everything.
    let same_business = wide.contracts.is_some() == narrow.contracts.is_some()
        && wide.types.is_some() == narrow.types.is_some()
        // Texts are let through only where the kind is named.
        && (names_messages(wide) || !names_messages(narrow));
    let fields = wide.fields.iter().all(|(path, wide)| {
        let narrow = narrow.fields.get(path);
        narrow.is_some_and(|narrow| wide.has_all_of(narrow))
    });
    amounts
        && same_business
        && fields
        && set_contains(wide.kinds.as_ref(), narrow.kinds.as_ref())
        && set_contains(wide.initiators.as_ref(), narrow.initiators.as_ref())
        && set_contains(wide.assets.as_ref(), narrow.assets.as_ref())
        && set_contains(wide.contracts.as_ref(), narrow.contracts.as_ref())
        && set_contains(wide.selectors.as_ref(), narrow.selectors.as_ref())
        && set_contains(wide.types.as_ref(), narrow.types.as_ref())
        // Last, because it can be the longest.
        && set_contains(wide.wallets.as_ref(), narrow.wallets.as_ref())
}

fn names_messages(matches: &Match) -> bool {
    let kinds = matches.kinds.as_ref();
    kinds.is_some_and(|kinds| kinds.contains(&Kind::Message))
}

/// Whether, under one allow-list, every transfer that `narrow` matches is one that `wide` matches.
pub(crate) fn contains(wide: &Match, narrow: &Match) -> bool {
    let destinations = match (&wide.to, &narrow.to) {
        (Destinations::Any, _) | (Destinations::Allowlist, Destinations::Allowlist) => true,
        (Destinations::Addresses(wide), Destinations::Addresses(narrow)) => narrow.is_subset(wide),
        _ => false,
    };
    destinations && rest_contains(wide, narrow)
}

/// A match that is compared with many others.
pub(super) struct Selection<'m> {
    matches: &'m Match,
    /// Cached, because it takes a curve operation for each address.
    names_keyless_account: OnceCell<bool>,
}

impl<'m> Selection<'m> {
    pub(super) const fn new(matches: &'m Match) -> Self {
        Self { matches, names_keyless_account: OnceCell::new() }
    }

    fn solana_addresses(&self) -> impl Iterator<Item = &Address> {
        let named = match &self.matches.to {
            Destinations::Addresses(named) => {
                Some(named.range(Address::Solana([0; 32])..=Address::Solana([u8::MAX; 32])))
            }
            Destinations::Allowlist | Destinations::Any => None,
        };
        named.into_iter().flatten()
    }

    /// Whether the other could name a token account of an address that this one names, so that a transfer to it matches both. Such
    /// accounts have no key; which mint one is for is not known here.
    fn may_own(&self, other: &Selection<'_>) -> bool {
        self.solana_addresses().next().is_some()
            && *other
                .names_keyless_account
                .get_or_init(|| !other.solana_addresses().all(is_possible_key))
    }

    /// Whether no transfer can match both.
    pub(super) fn is_disjoint(&self, selection: &Selection<'_>) -> bool {
        let (one, other) = (self.matches, selection.matches);
        let destinations = || match (&one.to, &other.to) {
            (Destinations::Addresses(one), Destinations::Addresses(other)) => {
                one.is_disjoint(other) && !self.may_own(selection) && !selection.may_own(self)
            }
            _ => false,
        };
        set_disjoint(one.wallets.as_ref(), other.wallets.as_ref())
            || set_disjoint(one.kinds.as_ref(), other.kinds.as_ref())
            || set_disjoint(one.initiators.as_ref(), other.initiators.as_ref())
            || set_disjoint(one.assets.as_ref(), other.assets.as_ref())
            // The contract that is called, or the one that verifies: one message can have both.
            || (one.types.is_some() == other.types.is_some()
                && set_disjoint(one.contracts.as_ref(), other.contracts.as_ref()))
            || set_disjoint(one.types.as_ref(), other.types.as_ref())
            || set_disjoint(one.selectors.as_ref(), other.selectors.as_ref())
            || destinations()
    }
}
