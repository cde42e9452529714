//! Generated vaults, their changes, and the rules under which they affect a verdict.

use std::collections::BTreeSet;

use super::fixture::{Features, Generator, NATIVE};
use super::policy::PolicySpec;
use super::rule::{ConditionSpec, LimitSpec, RuleSpec};
use crate::decisions::support::HOUR;

impl Generator<'_> {
    /// Returns about half of the fixture's addresses, so that many requests pay one.
    pub(super) fn vaults(&self) -> BTreeSet<String> {
        if self.uses_vaults(90) {
            self.random.subset(&self.fixture.addresses, 60)
        } else {
            BTreeSet::new()
        }
    }

    /// Adds rules with the limits that skip a payment to a vault, and with an `amount_over`, which
    /// sees it. Random rules have too few of both.
    pub(super) fn add_vault_rules(&self, rules: &mut Vec<RuleSpec>) {
        if self.features != Features::Vaults {
            return;
        }

        if self.random.percent(70) {
            let rolling = LimitSpec {
                scope: "wallet",
                window_ms: Some(HOUR),
                asset: Some(NATIVE.to_owned()),
                max: Some(self.fixture.unit + self.amount(6)),
                count: None,
            };
            let limits = vec![rolling, self.limit()];
            let conditions = ConditionSpec { limits, ..ConditionSpec::default() };
            rules.push(RuleSpec { conditions, ..RuleSpec::default() });
        }

        if self.random.percent(35) {
            let require = vec![self.requirement("treasury")];
            rules.push(RuleSpec {
                assets: Some([NATIVE.to_owned()].into()),
                amount_over: Some(self.amount(5)),
                conditions: ConditionSpec { require, ..ConditionSpec::default() },
                ..RuleSpec::default()
            });
        }
    }

    /// Adds one vault to a wallet, or removes one.
    pub(super) fn change_vaults(&self, policy: &mut PolicySpec) {
        let index = self.random.index(&policy.wallets);
        let vaults = &mut policy.wallets[index].vaults;
        let address = self.random.pick(&self.fixture.addresses);
        if !vaults.remove(&address) {
            vaults.insert(address);
        }
    }
}

/// Names the tally's section for a change, by what it does to the vaults.
pub(super) fn describe_change(old: &PolicySpec, new: &PolicySpec) -> &'static str {
    let before = all_vaults(old);
    let after = all_vaults(new);
    if after == before {
        "vaults kept"
    } else if after.is_subset(&before) {
        "vault removed"
    } else {
        "vault added"
    }
}

/// Returns each vault with the id of its wallet.
fn all_vaults(policy: &PolicySpec) -> BTreeSet<(&str, &str)> {
    let mut all = BTreeSet::new();
    for wallet in &policy.wallets {
        for vault in &wallet.vaults {
            all.insert((wallet.id, vault.as_str()));
        }
    }
    all
}
