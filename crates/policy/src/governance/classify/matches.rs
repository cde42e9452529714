//! Compares the sets of transfers that two rules match.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::definitions::overlap;
use crate::chain::{Address, Kind};
use crate::chains::family_of_address;
use crate::chains::hooks::TokenAccounts;
use crate::document::address_list::ListId;
use crate::document::target::RuleTarget;
use crate::document::{Destinations, Document, Match, Rule};

/// An absent set matches everything.
pub(super) fn set_contains<T: Ord>(
    wide: Option<&BTreeSet<T>>,
    narrow: Option<&BTreeSet<T>>,
) -> bool {
    match (wide, narrow) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(wide), Some(narrow)) => narrow.is_subset(wide),
    }
}

pub(super) fn set_disjoint<T: Ord>(one: Option<&BTreeSet<T>>, other: Option<&BTreeSet<T>>) -> bool {
    matches!((one, other), (Some(one), Some(other)) if one.is_disjoint(other))
}

/// Like [`Selection::contains`], ignoring destinations.
fn rest_contains(wide: &Match, narrow: &Match) -> bool {
    let amounts = match (wide.amount_over, narrow.amount_over) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(wide), Some(narrow)) => wide <= narrow,
    };
    // A rule with selectors matches unknown calls, one with types matches typed data, and one with
    // neither matches everything else. These sets are disjoint, so here an absent key does not
    // match everything.
    let same_category = wide.contracts.is_some() == narrow.contracts.is_some()
        && wide.types.is_some() == narrow.types.is_some()
        // Texts match only if their kind is named.
        && (names_messages(wide) || !names_messages(narrow));
    let fields = wide.fields.iter().all(|(path, wide)| {
        let narrow = narrow.fields.get(path);
        narrow.is_some_and(|narrow| wide.has_all_of(narrow))
    });
    amounts
        && same_category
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

/// Returns whether one target covers the calls, creations or domains of another.
fn target_contains(wide: &Selection<'_>, narrow: &Selection<'_>) -> bool {
    let names = |wide: Option<&BTreeSet<String>>, narrow: Option<&BTreeSet<String>>| {
        wide.is_some() == narrow.is_some() && set_contains(wide, narrow)
    };
    // A selector covers the calls of a defined function, but not the other way round.
    wide.target.definition().is_none_or(|wide| Some(wide) == narrow.target.definition())
        && names(wide.target.code_hashes.as_ref(), narrow.target.code_hashes.as_ref())
        && names(wide.target.domains.as_ref(), narrow.target.domains.as_ref())
        && names_no_contract(wide.matches) == names_no_contract(narrow.matches)
}

/// Returns whether a match is about creations, or about typed data without a verifying contract.
fn names_no_contract(matches: &Match) -> bool {
    matches.contracts.as_ref().is_some_and(BTreeSet::is_empty)
}

fn names_messages(matches: &Match) -> bool {
    let kinds = matches.kinds.as_ref();
    kinds.is_some_and(|kinds| kinds.contains(&Kind::Message))
}

/// Returns whether one rule of a document matches every transfer that another one matches.
pub(crate) fn rule_contains(document: &Document, wide: &Rule, narrow: &Rule) -> bool {
    Selection::of(document, wide).contains(&Selection::of(document, narrow))
}

/// A match that is compared with many others.
pub(super) struct Selection<'m> {
    matches: &'m Match,
    target: &'m RuleTarget,
    /// The address list that takes the place of the match's destinations.
    list: Option<&'m ListId>,
    names_possible_owner: OnceCell<bool>,
    /// Cached, because it takes a curve operation for each address.
    names_possible_token_account: OnceCell<bool>,
}

impl<'m> Selection<'m> {
    pub(super) fn of(document: &'m Document, rule: &'m Rule) -> Self {
        Self::narrowed(document, rule, &rule.matches)
    }

    /// Returns the selection of a rule with another match.
    pub(super) fn narrowed(document: &'m Document, rule: &Rule, matches: &'m Match) -> Self {
        Self {
            matches,
            target: document.target_of(rule),
            list: document.list_id_of(rule),
            names_possible_owner: OnceCell::new(),
            names_possible_token_account: OnceCell::new(),
        }
    }

    /// Returns whether this matches every transfer that `narrow` matches, under the same allow-list
    /// and address lists.
    pub(super) fn contains(&self, narrow: &Selection<'_>) -> bool {
        let destinations = match (&self.matches.to, &narrow.matches.to) {
            (Destinations::Any, _) | (Destinations::Allowlist, Destinations::Allowlist) => true,
            (Destinations::Addresses(wide), Destinations::Addresses(named)) => {
                self.list == narrow.list && named.is_subset(wide)
            }
            _ => false,
        };
        destinations && target_contains(self, narrow) && rest_contains(self.matches, narrow.matches)
    }

    /// Returns the named destinations whose family has token accounts.
    fn with_token_accounts(&self) -> impl Iterator<Item = (&Address, &'static dyn TokenAccounts)> {
        let named = match &self.matches.to {
            Destinations::Addresses(named) => Some(named),
            Destinations::Allowlist | Destinations::Any => None,
        };
        let named = named.into_iter().flatten();
        named.filter_map(|address| Some((address, family_of_address(address).token_accounts()?)))
    }

    /// Returns whether `other` could name a token account of an owner that `self` names, so that
    /// one transfer matches both. The mint is unknown here, so any possible token account counts.
    fn may_own(&self, other: &Selection<'_>) -> bool {
        *self.names_possible_owner.get_or_init(|| self.with_token_accounts().next().is_some())
            && *other.names_possible_token_account.get_or_init(|| {
                other.with_token_accounts().any(|(address, hook)| hook.may_be_derived(address))
            })
    }

    /// Returns whether this allow rule can allow a transfer to which the conditions of `other` apply.
    ///
    /// A rule that names an enclosing call or message matches the transfers inside it, whatever their
    /// kind, asset and recipient. Older builds did not decode those, and classified two documents
    /// that they can read without `sees_nesting`. That result must not change.
    pub(super) fn may_allow_part_of(&self, other: &Selection<'_>, sees_nesting: bool) -> bool {
        let (own, theirs) = (self.matches, other.matches);
        let same_requests = !set_disjoint(own.wallets.as_ref(), theirs.wallets.as_ref())
            && !set_disjoint(own.initiators.as_ref(), theirs.initiators.as_ref());
        let may_enclose =
            |it: &Selection<'_>| it.matches.contracts.is_some() && it.target.signature.is_none();
        match (&self.target.code_hashes, &other.target.code_hashes) {
            (Some(own), Some(theirs)) => return same_requests && !own.is_disjoint(theirs),
            (Some(_), None) | (None, Some(_)) => return false,
            (None, None) => {}
        }
        let names_calls = own.contracts.is_some() && own.types.is_none();
        if other.target.signature.is_some() && !(names_calls && overlap(own, theirs)) {
            return false;
        }
        let both_typed = own.types.is_some() && theirs.types.is_some();
        if sees_nesting && both_typed {
            return same_requests && !self.names_other_payloads(other);
        }
        if sees_nesting && (may_enclose(self) || may_enclose(other)) {
            return same_requests;
        }
        !self.is_disjoint(other)
    }

    /// Returns whether the two name different functions or different typed data.
    fn names_other_payloads(&self, selection: &Selection<'_>) -> bool {
        let (one, other) = (self.matches, selection.matches);
        // A message can have both a called and a verifying contract, so only contracts of the same
        // role are compared.
        (one.types.is_some() == other.types.is_some()
            && !(names_no_contract(one) && names_no_contract(other))
            && set_disjoint(one.contracts.as_ref(), other.contracts.as_ref()))
            || set_disjoint(one.types.as_ref(), other.types.as_ref())
            || set_disjoint(one.selectors.as_ref(), other.selectors.as_ref())
    }

    /// Returns whether no transfer can match both, apart from the calls that enclose it.
    fn is_disjoint(&self, selection: &Selection<'_>) -> bool {
        let (one, other) = (self.matches, selection.matches);
        let destinations = || match (&one.to, &other.to) {
            // Any address can be added to a list.
            _ if self.list.is_some() || selection.list.is_some() => false,
            (Destinations::Addresses(one), Destinations::Addresses(other)) => {
                one.is_disjoint(other) && !self.may_own(selection) && !selection.may_own(self)
            }
            _ => false,
        };
        set_disjoint(one.wallets.as_ref(), other.wallets.as_ref())
            || set_disjoint(one.kinds.as_ref(), other.kinds.as_ref())
            || set_disjoint(one.initiators.as_ref(), other.initiators.as_ref())
            || set_disjoint(one.assets.as_ref(), other.assets.as_ref())
            || self.names_other_payloads(selection)
            || destinations()
    }
}
