//! A rule of the policy, and the criteria by which it selects transfers.
//!
//! A decoder splits a transaction into *transfers*, each a movement of one asset or one call. A
//! rule's *criteria* select transfers. Its *conditions* (limits, approvals, delay, hours and expiry)
//! apply to every request that has such a transfer.

use std::collections::{BTreeMap, BTreeSet};

use super::address_list::ListId;
use super::hours::Hours;
use super::target::RuleTarget;
use super::{Allowed, Effect, Limit, Requirement, Scope};
use crate::base::amount::Amount;
use crate::base::id::{GroupId, PrincipalId, RuleId, WalletId};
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
    /// The group whose members `matches.initiators` are, if the document names one.
    pub initiator_group: Option<GroupId>,
    /// The function, creation code or typed-data domain that the rule names.
    pub(crate) target: RuleTarget,
    /// The spending limits; empty for a deny rule.
    pub limits: Vec<Limit>,
    /// The required approvals; empty for a deny rule.
    pub require: Vec<Requirement>,
    /// The `or` of each requirement that has one, by that requirement's group.
    pub(crate) alternatives: BTreeMap<GroupId, Requirement>,
    /// The time that a node must wait after first seeing the request.
    pub delay: Period,
    pub(crate) delay_from: DelayStart,
    /// The time after first seeing the request from which a node no longer signs.
    pub expires: Option<Period>,
    /// The days and times outside which a request waits.
    pub hours: Option<Hours>,
    /// Whether the rule has `acknowledgements = "strict"`, which raises the number of nodes that
    /// must record a relayer's transaction before it is signed.
    pub is_strict: bool,
}

/// The event from which a rule's delay runs. Only schema 3 chooses it, with `delay_from`. The later
/// variant is stricter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DelayStart {
    /// The node first sees the request.
    Submission,
    /// In addition, an approval counts only once the node has held it for the delay.
    Approval,
}

impl DelayStart {
    /// The name in the document.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Submission => "submission",
            Self::Approval => "approval",
        }
    }

    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        [Self::Submission, Self::Approval]
            .into_iter()
            .find(|start| start.as_str() == text)
            .ok_or("delay_from must be \"approval\" or \"submission\"")
    }
}

impl Rule {
    /// Returns an allow rule that matches everything and has no condition but these approvals.
    pub(crate) fn requiring(id: RuleId, require: Vec<Requirement>) -> Self {
        Self {
            id,
            effect: Effect::Allow,
            matches: Match::default(),
            initiator_group: None,
            target: RuleTarget::default(),
            limits: Vec::new(),
            require,
            alternatives: BTreeMap::new(),
            delay: Period::ZERO,
            delay_from: DelayStart::Submission,
            expires: None,
            hours: None,
            is_strict: false,
        }
    }

    /// Returns the rolling limits on amounts that include fees, without their counts.
    #[must_use]
    pub fn fee_limits(&self) -> Vec<Limit> {
        let counting_fees = self.limits.iter().filter(|limit| {
            matches!(limit.scope, Scope::Wallet | Scope::Asset)
                && limit.asset == Some(Asset::Native)
                && limit.max.is_some()
        });
        counting_fees.map(|limit| Limit { count: None, ..limit.clone() }).collect()
    }

    /// Returns the lowest of the [limits that include fees](Self::fee_limits), if it has any.
    #[must_use]
    pub fn fee_bound(&self) -> Option<Amount> {
        self.fee_limits().iter().filter_map(|limit| limit.max).min()
    }

    /// Iterates over the requirements, each with the alternative that also meets it.
    pub(crate) fn requirements(
        &self,
    ) -> impl Iterator<Item = (&Requirement, Option<&Requirement>)> {
        self.require.iter().map(|first| (first, self.alternatives.get(&first.group)))
    }

    /// Iterates over the groups of the requirements and of their alternatives.
    pub(crate) fn approver_groups(&self) -> impl Iterator<Item = &GroupId> {
        let all = self.require.iter().chain(self.alternatives.values());
        all.map(|requirement| &requirement.group)
    }

    /// Returns the time for which a node must hold an approval before it counts, if there is one.
    pub(crate) fn approval_delay(&self) -> Option<Period> {
        let applies = self.delay_from == DelayStart::Approval && self.delay != Period::ZERO;
        applies.then_some(self.delay)
    }
}

/// The criteria by which a rule selects transfers. All must hold, and `None` sets no criterion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Match {
    /// The wallets.
    pub wallets: Option<BTreeSet<WalletId>>,
    /// The kinds of transfer, including those that the kind `transfer` stands for.
    pub kinds: Option<BTreeSet<Kind>>,
    /// The recipients.
    pub to: Destinations,
    /// The people and machines. A group in the text is replaced by its members.
    pub initiators: Option<BTreeSet<PrincipalId>>,
    /// The called contracts or, in a rule with `types`, the contracts that verify the message.
    pub contracts: CallKey<Address>,
    /// The selectors of the called functions, also if the rule gives a function's signature.
    pub selectors: CallKey<Selector>,
    /// The primary types of typed data. A rule with types matches only such messages.
    pub types: Option<BTreeSet<String>>,
    /// The allowed values of a message's fields, or of a function's arguments, by path.
    pub fields: BTreeMap<String, Allowed>,
    /// The assets.
    pub assets: Option<BTreeSet<Asset>>,
    /// The amount that the request must exceed in the rule's only asset. The whole transaction is
    /// summed, so splitting a payment into many transfers changes nothing.
    pub amount_over: Option<Amount>,
}

/// The recipients that a rule matches: its `to` key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Destinations {
    /// These addresses, and their associated token accounts.
    Addresses(BTreeSet<Address>),
    /// The entries of this address list. Governance records add them; the document has none.
    List(ListId),
    /// The document's `[[address]]` entries for the asset, past their cool-off.
    Allowlist,
    /// Every address.
    #[default]
    Any,
}

impl Destinations {
    pub(crate) const fn list_id(&self) -> Option<&ListId> {
        match self {
            Self::List(id) => Some(id),
            Self::Addresses(_) | Self::Allowlist | Self::Any => None,
        }
    }

    pub(crate) const fn is_list(&self) -> bool {
        matches!(self, Self::List(_))
    }
}

/// A rule's criterion for the contract or the selector of a call or message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CallKey<T> {
    /// The rule sets no criterion.
    #[default]
    Unspecified,
    /// The value must be one of these.
    OneOf(BTreeSet<T>),
    /// The rule is about payloads that have no such value: contract creations, or typed data
    /// without a verifying contract.
    MustBeAbsent,
}

impl<T: Ord> CallKey<T> {
    /// Converts the values of an optional key.
    pub(super) fn from_written(values: Option<BTreeSet<T>>) -> Self {
        values.map_or(Self::Unspecified, Self::OneOf)
    }

    /// Returns whether the rule sets a criterion.
    #[must_use]
    pub const fn is_specified(&self) -> bool {
        !matches!(self, Self::Unspecified)
    }

    /// Returns the values that the rule lists, if it lists any.
    #[must_use]
    pub const fn named(&self) -> Option<&BTreeSet<T>> {
        match self {
            Self::OneOf(values) => Some(values),
            Self::Unspecified | Self::MustBeAbsent => None,
        }
    }

    /// Iterates over the values that the rule lists.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.named().into_iter().flatten()
    }

    /// Returns whether the rule lists this value.
    #[must_use]
    pub fn names(&self, value: &T) -> bool {
        self.named().is_some_and(|values| values.contains(value))
    }

    /// Returns whether this accepts every value that `narrow` accepts. Payloads without a value are
    /// not compared.
    pub(crate) fn accepts_values_of(&self, narrow: &Self) -> bool {
        match (self, narrow) {
            (Self::Unspecified, _) | (_, Self::MustBeAbsent) => true,
            (_, Self::Unspecified) | (Self::MustBeAbsent, _) => false,
            (Self::OneOf(wide), Self::OneOf(narrow)) => narrow.is_subset(wide),
        }
    }

    /// Returns whether both set a criterion, and no value satisfies both.
    pub(crate) fn is_disjoint(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unspecified, _) | (_, Self::Unspecified) => false,
            (Self::MustBeAbsent, _) | (_, Self::MustBeAbsent) => true,
            (Self::OneOf(own), Self::OneOf(other)) => own.is_disjoint(other),
        }
    }
}
