//! The switch that mutants_node.py adds to its copy of the node's state. It is thread-local,
//! because the simulator makes runs with different broken rules in parallel.

use std::cell::{Cell, RefCell};
use std::sync::OnceLock;

use quorate_core::keys::PublicKeyPackage;
use quorate_policy::amount::Amount;
use quorate_policy::governance::Installed;
use quorate_policy::intent::SignedIntent;
use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::transfers::initiator::embedded_intents;

type PolicySource = fn(&PublicKeyPackage) -> &'static Installed;

static PERMISSIVE_POLICY: OnceLock<PolicySource> = OnceLock::new();

thread_local! {
    static BROKEN_RULE: RefCell<Option<String>> = const { RefCell::new(None) };
    static BATCH_SIZE: Cell<u64> = const { Cell::new(1) };
}

/// Breaks the named rule on this thread, or none. The simulator also supplies the permissive
/// policy, because only it can sign one.
pub fn select(rule: Option<String>, permissive_policy: PolicySource) {
    PERMISSIVE_POLICY.get_or_init(|| permissive_policy);
    BROKEN_RULE.set(rule);
}

/// Returns whether this thread breaks the named rule.
pub fn on(rule: &str) -> bool {
    BROKEN_RULE.with_borrow(|broken| broken.as_deref() == Some(rule))
}

/// Returns a policy that allows every payment with a key.
pub fn permissive_policy(public: &PublicKeyPackage) -> &'static Installed {
    PERMISSIVE_POLICY.get().expect("a rule is selected")(public)
}

/// Notes the request that this thread evaluates, for [`of_one_transfer`].
pub fn note_request(signed: &SignedIntent) {
    BATCH_SIZE.set(embedded_intents(signed.intent()).len().max(1) as u64);
}

/// Returns what a budget is asked if the evaluator does not sum a batch: the demand of one of its
/// transfers, which are all equal in the simulator.
pub fn of_one_transfer(counter: &LimitCounter, amount: Amount) -> Amount {
    let transfers = if counter.is_budget() { BATCH_SIZE.get() } else { 1 };
    amount.scaled_floor(1, transfers).expect("the divisor is positive")
}
