//! `[[budget]]`: a bound on the payments that need no further approval, across wallets and chains.
//!
//! A budget allows nothing by itself. A payment that it covers either fits and is *charged*, or
//! meets the budget's `above` and is not charged. A budget without `above` is a *hard cap*.

mod bound;
pub(super) mod read;

use std::collections::BTreeSet;

use super::prices::{BUDGET_DECIMALS, BudgetUnit};
use super::{Destinations, Document, Rule};
use crate::base::amount::{Amount, grouped};
use crate::base::id::{GroupId, PrincipalId, RuleId, WalletId};
use crate::base::time::Period;

/// One budget of a policy. Its amounts are in 10^-18 of its unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Budget {
    /// Unique among budgets and rules, so that a reason can name either.
    pub(crate) id: RuleId,
    pub(crate) wallets: Option<BTreeSet<WalletId>>,
    pub(crate) initiators: Option<BTreeSet<PrincipalId>>,
    /// The group whose members `initiators` are, if the document names one. Later members join them.
    pub(crate) initiator_group: Option<GroupId>,
    /// The recipients whose plain payments are exempt; never [`Destinations::Any`].
    pub(crate) except_to: Option<Destinations>,
    pub(crate) per: Option<BudgetSplit>,
    /// `None` if the budget has neither `each` nor `max`.
    pub(crate) unit: Option<BudgetUnit>,
    /// The highest amount of one request.
    pub(crate) each: Option<Amount>,
    /// The highest total in a window.
    pub(crate) max: Option<Amount>,
    /// The highest number of payments in a window.
    pub(crate) count: Option<u32>,
    /// Present exactly if `max` or `count` is.
    pub(crate) window: Option<Period>,
    /// Whether other assets and unknown effects are exempt. Otherwise they never fit.
    pub(crate) ignores_other_assets: bool,
    /// The approvals or the wait with which a payment is not charged.
    pub(crate) above: Option<Rule>,
}

/// The parties that each have their own counter of a budget: its `per` key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BudgetSplit {
    Initiator,
    Wallet,
}

impl BudgetSplit {
    /// The name in the document.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Initiator => "initiator",
            Self::Wallet => "wallet",
        }
    }
}

impl Budget {
    /// The name.
    #[must_use]
    pub const fn id(&self) -> &RuleId {
        &self.id
    }

    /// The symbol of its asset or currency, in upper case; `None` if it only counts payments.
    #[must_use]
    pub fn unit(&self) -> Option<&str> {
        self.unit.as_ref().map(BudgetUnit::symbol)
    }

    /// The highest amount of one request.
    #[must_use]
    pub const fn each(&self) -> Option<Amount> {
        self.each
    }

    /// The highest total in a window.
    #[must_use]
    pub const fn max(&self) -> Option<Amount> {
        self.max
    }

    /// The highest number of payments in a window.
    #[must_use]
    pub const fn count(&self) -> Option<u32> {
        self.count
    }

    /// The length of the rolling window, if it has a highest total or number.
    #[must_use]
    pub const fn window(&self) -> Option<Period> {
        self.window
    }

    /// The value of its `per` key: `initiator` or `wallet`.
    #[must_use]
    pub fn per(&self) -> Option<&'static str> {
        self.per.map(BudgetSplit::as_str)
    }

    /// Returns whether no approval lets a payment exceed it.
    #[must_use]
    pub const fn is_hard_cap(&self) -> bool {
        self.above.is_none()
    }

    /// Returns whether its `above` has a delay and requires no approval.
    #[must_use]
    pub fn is_lifted_by_waiting(&self) -> bool {
        self.above.as_ref().is_some_and(|above| above.require.is_empty())
    }

    /// The wait of a payment that exceeds it. It runs from the approvals, if any are required.
    #[must_use]
    pub fn delay(&self) -> Period {
        self.above.as_ref().map_or(Period::ZERO, |above| above.delay)
    }

    /// Formats one of its amounts, such as `1,500.5 USD`.
    #[must_use]
    pub fn format(&self, amount: Amount) -> String {
        let number = grouped(amount, BUDGET_DECIMALS);
        match self.unit() {
            Some(unit) => format!("{number} {unit}"),
            None => number,
        }
    }

    /// Returns whether it applies to an initiator's requests from a wallet.
    pub(crate) fn covers(&self, wallet: &WalletId, initiator: &PrincipalId) -> bool {
        self.wallets.as_ref().is_none_or(|all| all.contains(wallet))
            && self.initiators.as_ref().is_none_or(|all| all.contains(initiator))
    }

    /// Returns whether it covers some of the requests that a rule matches.
    pub(crate) fn overlaps(&self, rule: &Rule) -> bool {
        intersects(self.wallets.as_ref(), rule.matches.wallets.as_ref())
            && intersects(self.initiators.as_ref(), rule.matches.initiators.as_ref())
    }
}

/// Returns whether two criteria have a value in common. An absent one matches everything.
pub(crate) fn intersects<T: Ord>(one: Option<&BTreeSet<T>>, other: Option<&BTreeSet<T>>) -> bool {
    one.zip(other).is_none_or(|(one, other)| !one.is_disjoint(other))
}

impl Document {
    /// The budgets in document order. Their order does not affect evaluation.
    #[must_use]
    pub fn budgets(&self) -> &[Budget] {
        &self.budgets
    }
}
