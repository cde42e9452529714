//! The switch that mutants_node.py adds to its copy of the node's state. It is thread-local,
//! because the simulator makes runs with different broken rules in parallel.

use std::cell::RefCell;
use std::sync::OnceLock;

use quorate_core::keys::PublicKeyPackage;
use quorate_policy::governance::Installed;

type PolicySource = fn(&PublicKeyPackage) -> &'static Installed;

static PERMISSIVE_POLICY: OnceLock<PolicySource> = OnceLock::new();

thread_local! {
    static BROKEN_RULE: RefCell<Option<String>> = const { RefCell::new(None) };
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
