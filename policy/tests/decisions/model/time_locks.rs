//! Generated working hours, waits without an approver, and their changes.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::budget::BudgetSpec;
use super::fixture::Generator;
use super::policy::PolicySpec;
use super::rule::{ConditionSpec, RuleSpec, inline_table, pair};
use crate::decisions::support::{HOUR, MINUTE, NOW};

/// The meaning of a POSIX zone rule on the day of the requests. It is written out here, so that the
/// model does not depend on the code's calendar.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ZoneSpec {
    rule: &'static str,
    /// The minutes by which local time is ahead of UTC, before `change_ms` and from then on.
    offset_before: i64,
    offset_after: i64,
    change_ms: u64,
}

/// `NOW` is midnight UTC on Tuesday, 1 December, which is day 335 of the year. An hour later, the
/// second zone starts that day, the third skips from 01:30 to 02:30, and the fourth returns from
/// 01:30 to 00:30.
pub(super) const ZONES: [ZoneSpec; 4] = [
    zone("AAA-0:30", 30, 30),
    zone("AAA1", -60, -60),
    zone("AAA-0:30BBB,J335/1:30,J100", 30, 90),
    zone("AAA0:30BBB,J100,J335/1:30", 30, -30),
];

const fn zone(rule: &'static str, offset_before: i64, offset_after: i64) -> ZoneSpec {
    ZoneSpec { rule, offset_before, offset_after, change_ms: NOW + HOUR }
}

const DAY_NAMES: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const MINUTES_PER_DAY: u64 = 24 * 60;

/// Local times at which requests are often evaluated, end a delay or expire, and some between them.
const OPENINGS: [u64; 10] = [0, 0, 0, 30, 30, 31, 40, 60, 120, 210];
const CLOSINGS: [u64; 8] = [30, 31, 40, 90, 150, MINUTES_PER_DAY, MINUTES_PER_DAY, MINUTES_PER_DAY];

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HoursSpec {
    /// Monday is 1. A key without a value is not written, and the model applies its default.
    days: Option<BTreeSet<usize>>,
    days_of_month: Option<BTreeSet<usize>>,
    from_minute: u64,
    until_minute: u64,
    zone_rule: &'static str,
}

impl Generator<'_> {
    pub(super) fn hours(&self) -> HoursSpec {
        let random = &self.random;
        let days = random.pick(&[1..=7, 1..=5, 1..=2, 2..=5, 1..=1, 3..=7]);
        let days_of_month = random.pick(&[1..=31, 1..=30, 1..=15, 1..=1, 25..=31, 2..=29]);
        let from_minute = random.pick(&OPENINGS);
        let closing = random.pick(&CLOSINGS);
        HoursSpec {
            days: random.percent(40).then(|| days.collect()),
            days_of_month: random.percent(30).then(|| days_of_month.collect()),
            from_minute,
            until_minute: if from_minute < closing { closing } else { MINUTES_PER_DAY },
            zone_rule: ZONES[random.index(&ZONES)].rule,
        }
    }

    /// Adds broad rules that have only hours, so that requests often have to meet several.
    pub(super) fn add_hours_rules(&self, rules: &mut Vec<RuleSpec>) {
        for probability in [70, 25] {
            if self.uses_time_locks(probability) {
                let conditions =
                    ConditionSpec { hours: Some(self.hours()), ..ConditionSpec::default() };
                rules.push(RuleSpec { conditions, ..RuleSpec::default() });
            }
        }
    }

    /// Returns the `above` of a budget that has a delay alone.
    pub(super) fn wait(&self) -> RuleSpec {
        let delay_ms = MINUTE * self.random.pick(&[10, 20]);
        let conditions = ConditionSpec { delay_ms, ..ConditionSpec::default() };
        RuleSpec { conditions, ..RuleSpec::default() }
    }

    /// Adds or removes the hours of one rule, or changes one of their keys.
    pub(super) fn change_hours(&self, rules: &mut [RuleSpec]) {
        if rules.is_empty() {
            return;
        }

        let other = self.hours();
        let index = self.random.index(rules);
        let conditions = &mut rules[index].conditions;
        let Some(hours) = &mut conditions.hours else {
            conditions.hours = Some(other);
            return;
        };
        match self.random.below(6) {
            0 => hours.days = other.days,
            1 => hours.days_of_month = other.days_of_month,
            2 => hours.from_minute = other.from_minute.min(hours.until_minute - 1),
            3 => hours.until_minute = other.until_minute.max(hours.from_minute + 1),
            4 => hours.zone_rule = other.zone_rule,
            _ => conditions.hours = None,
        }
    }
}

/// Names the tally's section for a change, by the time locks that it changes.
pub(super) fn describe_change(old: &PolicySpec, new: &PolicySpec) -> &'static str {
    let hours_before = all_hours(old);
    let hours_after = all_hours(new);
    if hours_after.len() > hours_before.len() {
        "hours added"
    } else if hours_after.len() < hours_before.len() {
        "hours removed"
    } else if hours_after != hours_before {
        "hours changed"
    } else if all_waits(new) != all_waits(old) {
        "wait changed"
    } else {
        "time locks kept"
    }
}

fn all_hours(policy: &PolicySpec) -> Vec<&HoursSpec> {
    policy.rules.iter().filter_map(|rule| rule.conditions.hours.as_ref()).collect()
}

fn all_waits(policy: &PolicySpec) -> Vec<u64> {
    policy.budgets.iter().filter_map(BudgetSpec::wait_ms).collect()
}

/// Writes consecutive numbers as a range of their names.
fn range(numbers: &BTreeSet<usize>, name: impl Fn(usize) -> String) -> String {
    let first = name(*numbers.first().unwrap());
    let last = name(*numbers.last().unwrap());
    if first == last { first } else { format!("{first}-{last}") }
}

fn time_of_day(minute: u64) -> String {
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

impl fmt::Display for HoursSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let day_name = |day: usize| DAY_NAMES[day - 1].to_owned();
        let days = self.days.as_ref().map(|days| range(days, day_name));
        let dates = self.days_of_month.as_ref().map(|days| range(days, |day| day.to_string()));
        let from = (self.from_minute > 0).then(|| time_of_day(self.from_minute));
        let until = (self.until_minute < MINUTES_PER_DAY).then(|| time_of_day(self.until_minute));
        f.write_str(&inline_table([
            pair("days", days),
            pair("days_of_month", dates),
            pair("from", from),
            pair("until", until),
            // Only the rule decides, so the name need not fit it.
            pair("zone", Some("Europe/Berlin")),
            pair("zone_rule", Some(self.zone_rule)),
        ]))
    }
}
