//! The switch that breaks one rule deliberately, to test that the invariants detect it.
//!
//! The node's code asks [`broken`] at the place of each rule, always under `#[cfg(test)]`:
//!
//! ```text
//! #[cfg(test)]
//! if broken(IdempotencyRule::CopiedFirst) {
//!     return true;
//! }
//! ```
//!
//! The switch is thread-local, so it affects only the run that has set it.

use std::cell::Cell;

pub(crate) use super::bug::Bug;
pub(crate) use super::idempotency::rule::Rule as IdempotencyRule;
pub(crate) use super::limits::rule::Rule as LimitRule;
pub(crate) use super::records::rule::Rule as GovernanceRule;
pub(crate) use super::transfers::rule::Rule as TransferRule;
pub(crate) use super::treasury::permissive_policy;

/// A broken rule of one of the models.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    Schedule(Bug),
    Limits(LimitRule),
    Governance(GovernanceRule),
    Idempotency(IdempotencyRule),
    Transfers(TransferRule),
}

impl From<Bug> for Mutant {
    fn from(bug: Bug) -> Self {
        Self::Schedule(bug)
    }
}

impl From<LimitRule> for Mutant {
    fn from(rule: LimitRule) -> Self {
        Self::Limits(rule)
    }
}

impl From<GovernanceRule> for Mutant {
    fn from(rule: GovernanceRule) -> Self {
        Self::Governance(rule)
    }
}

impl From<IdempotencyRule> for Mutant {
    fn from(rule: IdempotencyRule) -> Self {
        Self::Idempotency(rule)
    }
}

impl From<TransferRule> for Mutant {
    fn from(rule: TransferRule) -> Self {
        Self::Transfers(rule)
    }
}

thread_local! {
    static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// Returns whether this thread breaks the rule.
pub(crate) fn broken(rule: impl Into<Mutant>) -> bool {
    ACTIVE.get() == Some(rule.into())
}

/// Breaks a rule on this thread, or none, until it is dropped.
#[must_use = "the rule is broken only while the guard lives"]
pub(crate) struct MutantGuard {
    previous: Option<Mutant>,
}

impl MutantGuard {
    pub(crate) fn new(rule: Option<impl Into<Mutant>>) -> Self {
        Self { previous: ACTIVE.replace(rule.map(Into::into)) }
    }
}

impl Drop for MutantGuard {
    fn drop(&mut self) {
        ACTIVE.set(self.previous);
    }
}

#[test]
fn a_rule_is_broken_only_on_its_thread_and_while_the_guard_lives() {
    let guard = MutantGuard::new(Some(LimitRule::Newcomers));
    assert!(broken(LimitRule::Newcomers));
    assert!(!broken(LimitRule::FreshProofs) && !broken(Bug::None));
    assert!(!std::thread::spawn(|| broken(LimitRule::Newcomers)).join().unwrap());
    drop(guard);
    assert!(!broken(LimitRule::Newcomers));
}
