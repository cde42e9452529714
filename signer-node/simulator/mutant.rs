//! Selects the rule that a run breaks deliberately, to test that the invariants detect it.
//!
//! The node's source has no switches. `evidence/mutants/mutants_node.toml` lists the change that
//! breaks each rule, and `mutants_node.py` weaves all of them into a copy of the source, where they
//! follow this selection. Functions marked as "a test of the woven copy" get `#[test]` there.
//!
//! The selection is thread-local, so it affects only the run that has set it.

use std::cell::Cell;

use super::bug::Bug;
pub(crate) use super::idempotency::rule::Rule as IdempotencyRule;
use super::limits::rule::Rule as LimitRule;
use super::records::rule::Rule as GovernanceRule;
use super::transfers::rule::Rule as TransferRule;

/// Whether this is the woven copy. Elsewhere, selecting a rule does not change the node's code.
pub(crate) const IS_WOVEN: bool = false;

/// A broken rule of one of the models.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    Schedule(Bug),
    Limits(LimitRule),
    Governance(GovernanceRule),
    Idempotency(IdempotencyRule),
    Transfers(TransferRule),
}

impl Mutant {
    /// Returns the rule's name in the list of mutants.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Schedule(bug) => format!("{bug:?}"),
            Self::Limits(rule) => format!("{rule:?}"),
            Self::Governance(rule) => format!("{rule:?}"),
            Self::Idempotency(rule) => format!("{rule:?}"),
            Self::Transfers(rule) => format!("{rule:?}"),
        }
    }

    /// Prints how the broken rule was detected. `evidence/mutants/mutants_node.py` requires such a
    /// line for every rule.
    pub(crate) fn report_detection(self, detector: &str, violation: &str) {
        super::show(&format!("simulator: {} is found by {detector}: {violation}", self.name()));
    }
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

/// Selects this thread's broken rule, and returns the previous one. The woven copy also sets its
/// switch here.
fn select(mutant: Option<Mutant>) -> Option<Mutant> {
    ACTIVE.replace(mutant)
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
        Self { previous: select(rule.map(Into::into)) }
    }
}

impl Drop for MutantGuard {
    fn drop(&mut self) {
        select(self.previous);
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
