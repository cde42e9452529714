//! Compares the sets of transfers that two rules match.
//!
//! Here a *transfer* is one decoded effect of a transaction: a movement of an asset, or a call. The
//! classifier may prove only what is certain, so a function named `contains` or `is_disjoint`
//! returns true only with a proof, and one named `may_…` returns true unless it has a proof of the
//! opposite.
//!
//! A call or message *encloses* the transfers that it causes. A function is *built in* if the
//! decoder knows it. On Solana, tokens are paid to a *token account*, which is derived from its
//! owner and the token's *mint* address but does not reveal the owner.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::definitions::overlap;
use super::wrapped::wrapped_payers;
use crate::base::id::{GroupId, WalletId};
use crate::chains::family_of_address;
use crate::chains::hooks::TokenAccounts;
use crate::chains::types::{Address, Asset, Chain, Kind};
use crate::rules::document::legacy::Semantics;
use crate::rules::document::{CallKey, Destinations, Document, Match, Rule};

/// The most functions of one rule that are looked up. A rule with more may name a built-in one.
const MAX_LOOKUPS: usize = 4096;

/// The rules that are assumed to match the transfers inside a call or message. Unless it is
/// `Ignored`, limits on a coin are also known to bound its wrapped form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Nesting {
    /// None, as in builds before version 8 of the protocol between services.
    Ignored,
    /// Those that name a function which this build decodes, or typed data as a whole.
    BuiltIn,
    /// All that name a contract, so that the result is the same in every build.
    Any,
}

impl Nesting {
    /// Returns the assumption under which a change is classified. It must never change for two
    /// documents that a release has stored.
    pub(super) const fn between(old: &Document, new: &Document) -> Self {
        if old.predates_nested_calls() && new.predates_nested_calls() {
            Self::Ignored
        } else {
            Self::Any
        }
    }
}

/// Returns whether `wide` has all values of `narrow`. An absent set matches everything.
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

pub(super) fn set_disjoint<T: Ord>(own: Option<&BTreeSet<T>>, other: Option<&BTreeSet<T>>) -> bool {
    matches!((own, other), (Some(own), Some(other)) if own.is_disjoint(other))
}

/// Returns whether `wide` has all recipients of `narrow`, under the same allow-list and address
/// lists.
pub(super) fn recipients_contain(wide: &Destinations, narrow: &Destinations) -> bool {
    match (wide, narrow) {
        (Destinations::Any, _) | (Destinations::Allowlist, Destinations::Allowlist) => true,
        (Destinations::Addresses(wide), Destinations::Addresses(named)) => named.is_subset(wide),
        (Destinations::List(wide), Destinations::List(named)) => wide == named,
        _ => false,
    }
}

/// Returns whether a match that names initiators also has those who later join the group of another
/// match. A list of today's members would leave them out.
pub(super) fn follows_group(wide: Option<&GroupId>, narrow: Option<&GroupId>) -> bool {
    narrow.is_none() || wide == narrow
}

/// Like [`Selection::contains_now`], ignoring destinations.
fn rest_contains(wide: &Match, narrow: &Match) -> bool {
    let amounts = match (wide.amount_over, narrow.amount_over) {
        (None, _) => true,
        (Some(_), None) => false,
        (Some(wide), Some(narrow)) => wide <= narrow,
    };

    // A rule with selectors matches unknown calls, one with types matches typed data, and one with
    // neither matches everything else. These sets are disjoint, so here an absent key does not
    // match everything.
    let same_category = wide.contracts.is_specified() == narrow.contracts.is_specified()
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
        && wide.contracts.accepts_values_of(&narrow.contracts)
        && wide.selectors.accepts_values_of(&narrow.selectors)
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
    wide.rule.target.definition().is_none_or(|wide| Some(wide) == narrow.rule.target.definition())
        && names(wide.rule.target.code_hashes.as_ref(), narrow.rule.target.code_hashes.as_ref())
        && names(wide.rule.target.domains.as_ref(), narrow.rule.target.domains.as_ref())
        && names_no_contract(wide.matches) == names_no_contract(narrow.matches)
}

/// Returns whether a match is about creations, or about typed data without a verifying contract.
fn names_no_contract(matches: &Match) -> bool {
    matches.contracts == CallKey::MustBeAbsent
}

fn names_messages(matches: &Match) -> bool {
    let kinds = matches.kinds.as_ref();
    kinds.is_some_and(|kinds| kinds.contains(&Kind::Message))
}

/// Returns whether one rule of a document matches every transfer that another one matches.
#[cfg(not(quorate_node_only))]
pub(crate) fn rule_contains(document: &Document, wide: &Rule, narrow: &Rule) -> bool {
    Selection::of(document, wide).contains_now(&Selection::of(document, narrow))
}

/// The transfers that one rule matches, with caches for comparing it with many others.
pub(super) struct Selection<'m> {
    document: &'m Document,
    rule: &'m Rule,
    matches: &'m Match,
    names_possible_owner: OnceCell<bool>,
    /// Cached, because it takes a curve operation for each address.
    names_possible_token_account: OnceCell<bool>,
    names_built_in: OnceCell<bool>,
    wrapped_payers: OnceCell<BTreeSet<&'m WalletId>>,
}

impl<'m> Selection<'m> {
    pub(super) fn of(document: &'m Document, rule: &'m Rule) -> Self {
        Self::narrowed(document, rule, &rule.matches)
    }

    /// Returns the selection of a rule with another match.
    pub(super) fn narrowed(document: &'m Document, rule: &'m Rule, matches: &'m Match) -> Self {
        Self {
            document,
            rule,
            matches,
            names_possible_owner: OnceCell::new(),
            names_possible_token_account: OnceCell::new(),
            names_built_in: OnceCell::new(),
            wrapped_payers: OnceCell::new(),
        }
    }

    /// Like [`Self::contains_now`], whoever joins a group of initiators later.
    pub(super) fn contains(&self, narrow: &Selection<'_>) -> bool {
        let has_later_members = self.matches.initiators.is_none()
            || follows_group(
                self.rule.initiator_group.as_ref(),
                narrow.rule.initiator_group.as_ref(),
            );
        has_later_members && self.contains_now(narrow)
    }

    /// Returns whether this matches every transfer that `narrow` matches, under the same allow-list
    /// and address lists.
    fn contains_now(&self, narrow: &Selection<'_>) -> bool {
        recipients_contain(&self.matches.to, &narrow.matches.to)
            && target_contains(self, narrow)
            && rest_contains(self.matches, narrow.matches)
    }

    /// Like [`Self::contains_now`], whatever the initiators and wallets are.
    pub(super) fn contains_payments_of(&self, narrow: &Selection<'_>) -> bool {
        let any_sender = Match { wallets: None, initiators: None, ..self.matches.clone() };
        recipients_contain(&self.matches.to, &narrow.matches.to)
            && target_contains(self, narrow)
            && rest_contains(&any_sender, narrow.matches)
    }

    /// Returns the named destinations whose family has token accounts.
    fn with_token_accounts(&self) -> impl Iterator<Item = (&Address, &'static dyn TokenAccounts)> {
        let named = match &self.matches.to {
            Destinations::Addresses(named) => Some(named),
            Destinations::List(_) | Destinations::Allowlist | Destinations::Any => None,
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

    /// Returns whether this may name a call or message that has other transfers inside it. It then
    /// matches those whatever their kind, asset and recipient.
    pub(super) fn may_enclose(&self, nesting: Nesting) -> bool {
        let Match { contracts, types, kinds, assets, .. } = self.matches;
        match nesting {
            _ if !contracts.is_specified() || self.rule.target.signature.is_some() => false,
            Nesting::Ignored => false,
            Nesting::BuiltIn if types.is_some() => {
                kinds.as_ref().is_none_or(|kinds| kinds.contains(&Kind::TypedData))
                    && assets.as_ref().is_none_or(|assets| assets.contains(&Asset::Native))
            }
            Nesting::BuiltIn => *self.names_built_in.get_or_init(|| self.finds_built_in()),
            Nesting::Any => true,
        }
    }

    /// Returns whether the rule may name a built-in function on the chain of one of its wallets.
    fn finds_built_in(&self) -> bool {
        let wallets = self.document.wallets_matching(self.matches);
        let chains: BTreeSet<Chain> = wallets.map(|wallet| wallet.chain).collect();
        let contracts = &self.matches.contracts;
        let selectors = &self.matches.selectors;
        let functions = contracts
            .iter()
            .flat_map(|contract| selectors.iter().map(move |selector| (contract, *selector)));

        let lookups =
            functions.flat_map(|function| chains.iter().map(move |chain| (*chain, function)));
        lookups.enumerate().any(|(count, (chain, (contract, selector)))| {
            let hook = family_of_address(contract).contracts();
            count >= MAX_LOOKUPS
                || hook
                    .is_some_and(|hook| hook.built_in_function(chain, contract, selector).is_some())
        })
    }

    /// Returns whether this allow rule can allow wrapped coins that `coins` governs. The cache
    /// assumes that one selection is compared under one semantics.
    pub(super) fn may_allow_wrapped(&self, coins: &Selection<'_>, semantics: Semantics) -> bool {
        let payers =
            self.wrapped_payers.get_or_init(|| wrapped_payers(self.document, self.rule, semantics));
        // A rule without `wallet` has every wallet as a payer, so only the named ones are iterated.
        let wallets = coins.matches.wallets.as_ref();
        !payers.is_empty()
            && wallets.is_none_or(|wallets| wallets.iter().any(|id| payers.contains(id)))
            && !set_disjoint(self.matches.initiators.as_ref(), coins.matches.initiators.as_ref())
            && !self.names_other_destinations(coins)
    }

    /// Returns whether this allow rule can allow a transfer to which the conditions of `other` apply.
    pub(super) fn may_allow_part_of(&self, other: &Selection<'_>, nesting: Nesting) -> bool {
        let own = self.matches;
        let theirs = other.matches;
        let same_requests = !set_disjoint(own.wallets.as_ref(), theirs.wallets.as_ref())
            && !set_disjoint(own.initiators.as_ref(), theirs.initiators.as_ref());

        // A rule for creation code overlaps only with another such rule.
        match (&self.rule.target.code_hashes, &other.rule.target.code_hashes) {
            (Some(own), Some(theirs)) => return same_requests && !own.is_disjoint(theirs),
            (Some(_), None) | (None, Some(_)) => return false,
            (None, None) => {}
        }

        // Only a rule that names a defined function can allow its transfers.
        let names_calls = own.contracts.is_specified() && own.types.is_none();
        if other.rule.target.signature.is_some() && !(names_calls && overlap(own, theirs)) {
            return false;
        }

        if self.may_enclose(nesting) || other.may_enclose(nesting) {
            let both_typed = own.types.is_some() && theirs.types.is_some();
            return same_requests && !(both_typed && self.names_other_payloads(other));
        }
        !self.is_disjoint(other)
    }

    /// Returns whether the two name different functions or different typed data.
    fn names_other_payloads(&self, selection: &Selection<'_>) -> bool {
        let own = self.matches;
        let other = selection.matches;
        // A message can have both a called and a verifying contract, so only contracts of the same
        // role are compared.
        (own.types.is_some() == other.types.is_some()
            && !(names_no_contract(own) && names_no_contract(other))
            && own.contracts.is_disjoint(&other.contracts))
            || set_disjoint(own.types.as_ref(), other.types.as_ref())
            || own.selectors.is_disjoint(&other.selectors)
    }

    /// Returns whether no recipient can match both.
    fn names_other_destinations(&self, selection: &Selection<'_>) -> bool {
        match (&self.matches.to, &selection.matches.to) {
            (Destinations::Addresses(own), Destinations::Addresses(other)) => {
                own.is_disjoint(other) && !self.may_own(selection) && !selection.may_own(self)
            }
            // Any address can be added to a list.
            _ => false,
        }
    }

    /// Returns whether no transfer can match both, apart from the calls that enclose it.
    fn is_disjoint(&self, selection: &Selection<'_>) -> bool {
        let own = self.matches;
        let other = selection.matches;
        set_disjoint(own.wallets.as_ref(), other.wallets.as_ref())
            || set_disjoint(own.kinds.as_ref(), other.kinds.as_ref())
            || set_disjoint(own.initiators.as_ref(), other.initiators.as_ref())
            || set_disjoint(own.assets.as_ref(), other.assets.as_ref())
            || self.names_other_payloads(selection)
            || self.names_other_destinations(selection)
    }
}
