//! Small random changes of a policy, made without regard to whether they tighten it.

use super::fixture::Generator;
use super::policy::{GROUPS, INITIATORS, PolicySpec, WALLETS};
use super::rule::{ConditionSpec, RuleSpec, WINDOWS};
use crate::decisions::support::MINUTE;

/// Adds copies of allow rules that name the initiators, and so admit a passkey. On Bitcoin no other
/// tightening is refused, and random changes rarely make this one.
pub(super) fn name_initiators(old: &PolicySpec) -> PolicySpec {
    let mut new = old.clone();
    let copies = old.rules.iter().filter(|it| !it.is_deny && it.initiators.is_none());
    new.rules.extend(copies.map(|it| RuleSpec {
        id: format!("{}-named", it.id),
        initiators: Some(INITIATORS.into()),
        ..it.clone()
    }));
    new
}

impl Generator<'_> {
    /// Returns a policy that differs from `old`, usually in one place.
    pub(super) fn change(&self, old: &PolicySpec) -> PolicySpec {
        let mut new = old.clone();
        while new == *old || self.random.percent(15) {
            match self.random.below(12) {
                _ if self.uses_vaults(40) => self.change_vaults(&mut new),
                _ if self.uses_time_locks(40) => self.change_hours(&mut new.rules),
                _ if self.uses_time_locks(50) => self.change_waits(&mut new.budgets),
                _ if self.uses_schema_4(8) => new.schema = if old.schema == 4 { 3 } else { 4 },
                _ if self.uses_schema_4(6) => new.accepts_majority ^= true,
                _ if self.uses_schema_4(12) => {
                    new.wallets[0].max_change_index = self.max_change_index();
                }
                _ if self.uses_budgets(55) => self.change_budgets(&mut new),
                _ if self.uses_budgets(35) => {
                    let rule = new.rules.iter_mut().find(|it| !it.conditions.require.is_empty());
                    rule.into_iter().for_each(|it| self.change_approvals(it));
                }
                0 | 1 => self.change_allowlist(&mut new),
                2 => self.change_principals(&mut new),
                3 => self.change_wallets(&mut new),
                4 if self.extends(50) => new.gate = self.random.percent(60).then(|| self.gate()),
                5 | 6 => self.change_bound(&mut new.rules),
                _ => self.change_rules(&mut new.rules),
            }
            new.normalise();
        }
        if self.random.percent(10) && new.schema < 3 {
            new.schema += 1;
            new.normalise();
        }
        new
    }

    fn change_allowlist(&self, policy: &mut PolicySpec) {
        let entry = self.address(self.random.index(&self.fixture.addresses));
        policy.allowlist.retain(|it| it.to != entry.to);
        policy.allowlist.extend(self.random.percent(40).then_some(entry));
    }

    fn change_principals(&self, policy: &mut PolicySpec) {
        if self.random.percent(40) {
            let id = self.random.pick(&["svc:payout", "svc:payout", "svc:bot", "alice"]);
            policy.principals.retain(|it| it.id != id);
        } else {
            let index = self.random.index(&policy.principals);
            policy.principals[index] = self.principal(policy.principals[index].id);
        }
    }

    fn change_wallets(&self, policy: &mut PolicySpec) {
        let index = self.random.index(&policy.wallets);
        let wallet = &mut policy.wallets[index];
        let other = self.wallet(wallet.id);
        match self.random.below(4) {
            _ if wallet.fee_allowance.is_some() && self.extends(50) => {
                wallet.fee_allowance = Some(self.amount(2));
            }
            _ if wallet.max_change_index != other.max_change_index && self.random.percent(50) => {
                wallet.max_change_index = other.max_change_index;
            }
            _ if self.extends(25) => wallet.has_relayer = other.has_relayer,
            0 => wallet.kinds = other.kinds,
            1 => wallet.max_fee = other.max_fee,
            2 => wallet.has_children = other.has_children,
            _ => policy.wallets.truncate(1),
        }
    }

    fn change_rules(&self, rules: &mut Vec<RuleSpec>) {
        let id = format!("new{}", self.random.below(u64::MAX));
        if rules.is_empty() || self.random.percent(12) {
            return rules.push(RuleSpec { id, ..self.rule() });
        }
        let index = self.random.index(rules);
        match self.random.below(10) {
            0..=2 => drop(rules.remove(index)),
            3 => {
                let mut copy = RuleSpec { id, ..rules[index].clone() };
                self.change_match(&mut copy);
                self.change_conditions(&mut rules[index].conditions);
                rules.push(copy);
            }
            4..=7 => self.change_match(&mut rules[index]),
            _ => self.change_conditions(&mut rules[index].conditions),
        }
    }

    fn change_match(&self, rule: &mut RuleSpec) {
        let Self { fixture, random, .. } = self;
        let is_set = random.percent(75);
        match random.below(9) {
            _ if self.uses_budgets(40) => {
                rule.initiator_group = rule.initiator_group.is_none().then(|| random.pick(&GROUPS));
            }
            0 => rule.wallets = is_set.then(|| random.few(&WALLETS)),
            1 | 7 => rule.initiators = is_set.then(|| random.few(&INITIATORS)),
            2 => rule.kinds = is_set.then(|| random.few(fixture.kinds)),
            3 => rule.assets = is_set.then(|| random.few(&fixture.assets)),
            4 => rule.amount_over = is_set.then(|| self.amount(5)),
            5 => rule.to = self.destinations(),
            6 => rule.is_deny ^= true,
            _ => self.choose_target(rule),
        }
    }

    fn change_conditions(&self, conditions: &mut ConditionSpec) {
        let other = self.conditions();
        match self.random.below(5) {
            0 => conditions.require = other.require,
            1 => conditions.delay_ms = other.delay_ms,
            2 => conditions.expires_ms = other.expires_ms,
            3 => conditions.is_strict ^= true,
            _ => conditions.limits = other.limits,
        }
    }

    /// Changes the delay of a rule that requires approvals, or one of its requirements.
    pub(super) fn change_approvals(&self, rule: &mut RuleSpec) {
        let random = &self.random;
        let ConditionSpec { require, delay_ms, is_delay_from_approval, .. } = &mut rule.conditions;
        if require.is_empty() {
            return;
        }

        let index = random.index(require);
        let other = self.requirement(require[index].group);
        match random.below(5) {
            0 => *delay_ms = MINUTE * random.pick(&[0, 10, 20]),
            1 => *is_delay_from_approval ^= true,
            2 => require[index].min = other.min,
            _ => require[index].alternative = other.alternative,
        }
    }

    /// Chooses a kind of bound, and moves it in the first rule that has it.
    fn change_bound(&self, rules: &mut [RuleSpec]) {
        let random = &self.random;
        let (kind, changes_fields) = (random.below(8), self.extends(40));
        for rule in rules {
            let ConditionSpec { limits, require, delay_ms, expires_ms, .. } = &mut rule.conditions;
            let limit = limits.first_mut();
            let (bound, value) = match kind {
                _ if changes_fields && rule.target.is_some() => {
                    rule.has_fields ^= true;
                    return;
                }
                0 => (rule.amount_over.as_mut(), self.amount(5)),
                1 => (require.first_mut().map(|it| &mut it.min), 1 + random.below(2)),
                2 => (Some(delay_ms).filter(|it| **it > 0), MINUTE * random.pick(&[10, 20])),
                3 => (expires_ms.as_mut(), MINUTE * random.pick(&[30, 60])),
                4 => (limit.and_then(|it| it.max.as_mut()), self.amount(10)),
                5 => (limit.and_then(|it| it.count.as_mut()), 1 + random.below(3)),
                _ => (limit.and_then(|it| it.window_ms.as_mut()), random.pick(&WINDOWS)),
            };
            if let Some(bound) = bound {
                *bound = value;
                return;
            }
        }
    }
}
