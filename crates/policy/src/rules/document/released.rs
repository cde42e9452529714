//! The public view of a rule.
//!
//! These types are released, so they cannot gain fields or variants. They are derived from
//! [`PolicyRule`] and lack its newer keys. The evaluator and the classifier do not match with them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Allowed, CallKey, Effect, Limit, PolicyRule, Recipients, Requirement, RuleCriteria};
use crate::base::amount::Amount;
use crate::base::id::{PrincipalId, RuleId, WalletId};
use crate::base::time::Period;
use crate::chains::types::{Address, Asset, Kind, Selector};

/// One rule. Every rule that matches a transfer applies; their order does not matter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The name.
    pub id: RuleId,
    /// Whether it allows or denies.
    pub effect: Effect,
    /// The transfers that it matches.
    pub matches: Match,
    /// The spending limits; empty for a deny rule.
    pub limits: Vec<Limit>,
    /// The required approvals, without their alternatives (`or`); empty for a deny rule.
    pub require: Vec<Requirement>,
    /// The time that a signer must wait after first seeing the request.
    pub delay: Period,
    /// The time after first seeing the request from which a signer no longer signs.
    pub expires: Option<Period>,
}

/// The transfers that a rule matches. An absent key matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Match {
    /// The wallets.
    pub wallets: Option<BTreeSet<WalletId>>,
    /// The kinds of transfer, with those that `transfer` covers.
    pub kinds: Option<BTreeSet<Kind>>,
    /// The destinations. A Solana token transfer goes to a token account; naming an owner also
    /// names its associated token account for each mint, in deny rules too.
    pub to: Destinations,
    /// The people and machines that started the request. A group is replaced by its members.
    pub initiators: Option<BTreeSet<PrincipalId>>,
    /// The called contracts. Together with [`selectors`](Self::selectors), this allows calls of
    /// these functions. The set is empty in a rule that names creation code, or only the domain of
    /// typed data.
    pub contracts: Option<BTreeSet<Address>>,
    /// The function selectors of such calls, also if the rule gives a signature.
    pub selectors: Option<BTreeSet<Selector>>,
    /// The primary types of typed data that the [`contracts`](Self::contracts) verify. A rule with
    /// types matches only such messages.
    pub types: Option<BTreeSet<String>>,
    /// The allowed values of such a message's fields, or of a function's arguments, by path.
    pub fields: BTreeMap<String, Allowed>,
    /// The assets.
    pub assets: Option<BTreeSet<Asset>>,
    /// Only transactions that move more than this of the one asset that `assets` names. The whole
    /// transaction is summed, the highest possible fee included, so splitting it into many
    /// transfers changes nothing.
    pub amount_over: Option<Amount>,
}

/// The destinations that a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Destinations {
    /// These addresses. The set is empty in a rule that names an address list, whose entries are
    /// not part of the document.
    Addresses(BTreeSet<Address>),
    /// Entries of the allow-list for the asset, past their cool-off.
    Allowlist,
    /// Every address.
    #[default]
    Any,
}

impl PolicyRule {
    /// Returns the public view of this rule.
    pub(crate) fn to_released(&self) -> Rule {
        Rule {
            id: self.id.clone(),
            effect: self.effect,
            matches: self.matches.clone().into_released(),
            limits: self.limits.clone(),
            require: self.require.clone(),
            delay: self.delay,
            expires: self.expires,
        }
    }

    /// Converts the rule of a restriction. Nothing is lost, because a restriction can have only the
    /// keys that [`Rule`] has.
    pub(super) fn of_restriction(rule: &Rule) -> Self {
        let Rule { id, effect, matches, limits, require, delay, expires } = rule.clone();
        let to = match matches.to {
            Destinations::Addresses(addresses) => Recipients::Addresses(addresses),
            Destinations::Allowlist => Recipients::Allowlist,
            Destinations::Any => Recipients::Any,
        };
        let matches = RuleCriteria {
            wallets: matches.wallets,
            kinds: matches.kinds,
            to,
            initiators: matches.initiators,
            contracts: CallKey::from_written(matches.contracts),
            selectors: CallKey::from_written(matches.selectors),
            types: matches.types,
            fields: matches.fields,
            assets: matches.assets,
            amount_over: matches.amount_over,
        };

        Self { effect, matches, limits, delay, expires, ..Self::requiring(id, require) }
    }
}

impl RuleCriteria {
    /// Returns the public view. A value that it cannot express becomes an empty set, so that a
    /// program that does not know the value sees a rule that matches nothing.
    pub(super) fn into_released(self) -> Match {
        let to = match self.to {
            Recipients::Addresses(addresses) => Destinations::Addresses(addresses),
            Recipients::List(_) => Destinations::Addresses(BTreeSet::new()),
            Recipients::Allowlist => Destinations::Allowlist,
            Recipients::Any => Destinations::Any,
        };

        Match {
            wallets: self.wallets,
            kinds: self.kinds,
            to,
            initiators: self.initiators,
            contracts: self.contracts.into_released(),
            selectors: self.selectors.into_released(),
            types: self.types,
            fields: self.fields,
            assets: self.assets,
            amount_over: self.amount_over,
        }
    }
}

impl<T> CallKey<T> {
    fn into_released(self) -> Option<BTreeSet<T>> {
        match self {
            Self::Unspecified => None,
            Self::OneOf(values) => Some(values),
            Self::MustBeAbsent => Some(BTreeSet::new()),
        }
    }
}
