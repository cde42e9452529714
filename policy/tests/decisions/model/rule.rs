//! Generated rules. They serialise as the model's input, and display as TOML.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;
use serde_json::json;

use super::fixture::{ExtendedTarget, Generator, NATIVE};
use super::policy::{GROUPS, INITIATORS, WALLETS};
use super::time_locks::HoursSpec;
use crate::decisions::support::{HOUR, MINUTE};

pub(super) type Names = BTreeSet<&'static str>;

/// The second window exceeds the first by less than one step, and the third by exactly one.
pub(super) const WINDOWS: [u64; 4] = [HOUR, HOUR + 1_000, HOUR + MINUTE, 24 * HOUR];

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RuleSpec {
    pub(super) id: String,
    pub(super) is_deny: bool,
    pub(super) wallets: Option<Names>,
    pub(super) initiators: Option<Names>,
    /// If set, `initiators` has its members.
    pub(super) initiator_group: Option<&'static str>,
    pub(super) kinds: Option<Names>,
    pub(super) assets: Option<BTreeSet<String>>,
    pub(super) contracts: Option<BTreeSet<String>>,
    pub(super) selectors: Option<BTreeSet<String>>,
    pub(super) amount_over: Option<u64>,
    pub(super) to: DestinationSpec,
    #[serde(flatten)]
    pub(super) conditions: ConditionSpec,
    #[serde(skip)]
    pub(super) target: Option<ExtendedTarget>,
    #[serde(skip)]
    pub(super) has_fields: bool,
}

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum DestinationSpec {
    #[default]
    Any,
    Allowlist,
    #[serde(untagged)]
    Addresses(BTreeSet<String>),
}

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConditionSpec {
    pub(super) limits: Vec<LimitSpec>,
    pub(super) require: Vec<RequirementSpec>,
    pub(super) delay_ms: u64,
    pub(super) is_delay_from_approval: bool,
    pub(super) expires_ms: Option<u64>,
    pub(super) is_strict: bool,
    pub(super) hours: Option<HoursSpec>,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LimitSpec {
    pub(super) scope: &'static str,
    pub(super) window_ms: Option<u64>,
    pub(super) asset: Option<String>,
    pub(super) max: Option<u64>,
    pub(super) count: Option<u64>,
}

#[derive(Clone, PartialEq, Serialize)]
pub(super) struct RequirementSpec {
    pub(super) group: &'static str,
    pub(super) min: u64,
    pub(super) alternative: Option<QuorumSpec>,
}

#[derive(Clone, PartialEq, Serialize)]
pub(super) struct QuorumSpec {
    group: &'static str,
    min: u64,
}

impl Generator<'_> {
    pub(super) fn rule(&self) -> RuleSpec {
        let Self { fixture, random, .. } = self;
        let mut rule = RuleSpec {
            is_deny: random.percent(15),
            wallets: random.percent(20).then(|| random.few(&WALLETS)),
            initiators: random.percent(25).then(|| random.few(&INITIATORS)),
            initiator_group: self.uses_budgets(15).then(|| random.pick(&GROUPS)),
            kinds: random.percent(35).then(|| random.few(fixture.kinds)),
            assets: random.percent(30).then(|| random.few(&fixture.assets)),
            to: self.destinations(),
            conditions: self.conditions(),
            has_fields: random.percent(40),
            ..RuleSpec::default()
        };
        if random.percent(20) {
            (rule.assets, rule.amount_over) = (Some([self.asset()].into()), Some(self.amount(5)));
        }
        self.choose_target(&mut rule);
        rule
    }

    pub(super) fn choose_target(&self, rule: &mut RuleSpec) {
        let Self { fixture, random, .. } = self;
        (rule.target, rule.contracts, rule.selectors) = (None, None, None);
        if !fixture.extended_targets.is_empty() && self.extends(30) {
            rule.target = Some(random.pick(&fixture.extended_targets));
        } else if !fixture.functions.is_empty() && random.percent(45) {
            for _ in 0..=random.below(2) {
                let function = random.pick(&fixture.functions);
                rule.contracts.get_or_insert_default().insert(function.contract);
                rule.selectors.get_or_insert_default().insert(function.selector);
            }
        }
    }

    pub(super) fn asset(&self) -> String {
        let Self { fixture, random, .. } = self;
        if random.percent(50) { NATIVE.to_owned() } else { random.pick(&fixture.assets) }
    }

    pub(super) fn destinations(&self) -> DestinationSpec {
        match self.random.below(3) {
            0 => DestinationSpec::Any,
            1 => DestinationSpec::Allowlist,
            _ => DestinationSpec::Addresses(self.random.few(&self.fixture.addresses)),
        }
    }

    pub(super) fn conditions(&self) -> ConditionSpec {
        let random = &self.random;
        let groups = random.subset(&GROUPS, if self.uses_budgets(50) { 40 } else { 15 });
        ConditionSpec {
            limits: (0..random.pick(&[0, 0, 1, 1, 2])).map(|_| self.limit()).collect(),
            require: groups.into_iter().map(|group| self.requirement(group)).collect(),
            delay_ms: MINUTE * random.pick(&[0, 0, 0, 0, 10, 20]),
            is_delay_from_approval: self.uses_budgets(70),
            expires_ms: random.percent(25).then(|| MINUTE * random.pick(&[20, 30, 60])),
            is_strict: random.percent(8),
            hours: self.uses_time_locks(25).then(|| self.hours()),
        }
    }

    pub(super) fn requirement(&self, group: &'static str) -> RequirementSpec {
        let min = self.random.pick(&[1, 1, 2]);
        let alternative = self.uses_budgets(60).then(|| QuorumSpec {
            group: self.random.pick(&GROUPS),
            min: self.random.pick(&[1, 1, 2]),
        });
        RequirementSpec { group, min, alternative: alternative.filter(|it| it.group != group) }
    }

    pub(super) fn limit(&self) -> LimitSpec {
        let random = &self.random;
        let scope = random.pick(&["tx", "wallet", "destination", "asset"]);
        let count = (scope != "tx" && random.percent(35)).then(|| 1 + random.below(3));
        let max =
            (count.is_none() || random.percent(30)).then(|| self.fixture.unit + self.amount(9));
        let has_asset = max.is_some() || scope == "asset" || random.percent(50);
        let window_ms = (scope != "tx").then(|| random.pick(&WINDOWS));
        LimitSpec { scope, window_ms, asset: has_asset.then(|| self.asset()), max, count }
    }
}

/// Adds the kinds that `transfer` includes.
pub(super) fn add_implied_kinds(kinds: &mut Names) {
    if kinds.contains("transfer") {
        kinds.extend(["own_account", "stake"]);
    }
}

/// Omits the kinds that `transfer` includes, so that the parser has to add them.
pub(super) fn written_kinds(kinds: &Names) -> Names {
    let is_implied = |kind| kinds.contains("transfer") && matches!(kind, "own_account" | "stake");
    kinds.iter().copied().filter(|kind| !is_implied(*kind)).collect()
}

impl RuleSpec {
    /// Removes the combinations of keys that the parser refuses.
    pub(super) fn normalise(&mut self) {
        self.kinds.iter_mut().for_each(add_implied_kinds);
        if self.assets.as_ref().is_none_or(|all| all.len() != 1) {
            self.amount_over = None;
        }
        let defines = self.target.as_ref().is_some_and(|it| it.transfers.is_some());
        self.is_deny &= self.to != DestinationSpec::Allowlist && !defines;
        if self.is_deny {
            (self.conditions, self.has_fields) = (ConditionSpec::default(), false);
        }
        let ConditionSpec { require, delay_ms, is_delay_from_approval, expires_ms, .. } =
            &mut self.conditions;
        *is_delay_from_approval &= !require.is_empty() && *delay_ms > 0;
        expires_ms.take_if(|it| it <= delay_ms);
    }
}

/// Writes a key if it has a value. JSON's strings, numbers and arrays are also TOML.
pub(super) fn pair(key: &str, value: Option<impl Serialize>) -> Option<String> {
    value.map(|value| format!("{key} = {}", json!(value)))
}

pub(super) fn inline_table(pairs: impl IntoIterator<Item = Option<String>>) -> String {
    format!("{{ {} }}", Vec::from_iter(pairs.into_iter().flatten()).join(", "))
}

pub(super) fn period(ms: u64) -> String {
    format!("{}s", ms / 1_000)
}

pub(super) fn initiator_pair(group: Option<&str>, names: Option<&Names>) -> Option<String> {
    let by_group = group.map(|group| format!("initiator = {{ group = '{group}' }}"));
    by_group.or_else(|| pair("initiator", names))
}

fn list_pair(key: &str, items: &[String]) -> Option<String> {
    (!items.is_empty()).then(|| format!("{key} = [{}]", items.join(", ")))
}

impl ConditionSpec {
    pub(super) fn require_pair(&self) -> Option<String> {
        let requirements =
            self.require.iter().map(|RequirementSpec { group, min, alternative }| {
                let alternative = alternative
                    .as_ref()
                    .map(|it| format!("or = {{ group = '{}', min = {} }}", it.group, it.min));
                inline_table([pair("group", Some(group)), pair("min", Some(min)), alternative])
            });
        list_pair("require", &Vec::from_iter(requirements))
    }

    pub(super) fn delay_pair(&self) -> Option<String> {
        pair("delay", (self.delay_ms > 0).then(|| period(self.delay_ms)))
    }
}

impl fmt::Display for RuleSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = self.target.as_ref();
        let matches = inline_table([
            pair("wallet", self.wallets.as_ref()),
            initiator_pair(self.initiator_group, self.initiators.as_ref()),
            pair("kind", self.kinds.as_ref().map(written_kinds)),
            pair("asset", self.assets.as_ref()),
            pair("contract", self.contracts.as_ref()),
            pair("selector", self.selectors.as_ref()),
            pair("amount_over", self.amount_over.map(|it| it.to_string())),
            pair("to", Some(&self.to)),
            target.map(|it| it.keys.clone()),
            target.filter(|_| self.has_fields).and_then(|it| it.fields.clone()),
        ]);
        let effect = if self.is_deny { "deny" } else { "allow" };
        writeln!(f, "[[rule]]\nid = '{}'\neffect = '{effect}'\nmatch = {matches}", self.id)?;
        let ConditionSpec { limits, is_delay_from_approval, expires_ms, is_strict, .. } =
            &self.conditions;
        let limits = limits.iter().map(|limit| {
            inline_table([
                pair("scope", Some(limit.scope)),
                pair("window", limit.window_ms.map(period)),
                pair("asset", limit.asset.as_ref()),
                pair("max", limit.max.map(|it| it.to_string())),
                pair("count", limit.count),
            ])
        });
        let lines = [
            target.and_then(|it| it.transfers.clone()),
            list_pair("limits", &Vec::from_iter(limits)),
            self.conditions.require_pair(),
            self.conditions.delay_pair(),
            pair("delay_from", is_delay_from_approval.then_some("approval")),
            pair("expires", expires_ms.map(period)),
            self.conditions.hours.as_ref().map(|hours| format!("hours = {hours}")),
            pair("acknowledgements", is_strict.then_some("strict")),
        ];
        lines.into_iter().flatten().try_for_each(|line| writeln!(f, "{line}"))
    }
}
