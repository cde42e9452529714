//! The use of budgets: the overview's table, and the bounds that apply to a waiting payment.

use std::cmp::Reverse;

use askama::Template;
use quorate_coordinator_engine::intake::hold::is_hold;
use quorate_coordinator_store::store::Record;
use quorate_policy::{
    amount::Amount,
    digits::group_digits,
    document::{Document, prices::BUDGET_DECIMALS},
    time::Period,
};
use quorate_proto::v1::{BudgetList, BudgetStatus};

use crate::console::{
    display::{self, Mark, Time, Tone},
    rounded::Rounded,
    text::Text,
};

/// The most rows in the overview.
const MAX_ROWS: usize = 24;

/// One bound of a budget.
pub(super) struct BudgetRow {
    pub(super) budget: String,
    /// The initiator or wallet of the counter, if the budget has one for each.
    pub(super) owner: String,
    /// The maximum with its window.
    pub(super) bound: String,
    pub(super) is_hard_cap: bool,
    /// `None` for the bound on one payment.
    pub(super) usage: Option<BudgetUsage>,
    /// The payment's charge; `None` in the overview, or if it is unknown.
    pub(super) asked: Option<Rounded>,
    /// Whether the payment fits.
    pub(super) verdict: Mark,
    pub(super) refills: Option<Time>,
}

/// The use of a budget's counter in its window.
pub(super) struct BudgetUsage {
    pub(super) used: Rounded,
    pub(super) left: Rounded,
    pub(super) is_reduced: bool,
    pub(super) percent: usize,
    /// The percentage with the payment's charge.
    pub(super) percent_after: usize,
    pub(super) tone: Tone,
}

/// Converts a decimal number to an integer, to compare it with others of its bound.
fn scaled(number: &str) -> Amount {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction:0<width$}", width = usize::from(BUDGET_DECIMALS));
    Amount::parse(digits.trim_start_matches('0')).unwrap_or(Amount::ZERO)
}

/// Returns whether a payment exceeds a bound even if nothing else has been paid.
pub(super) fn never_fits(status: &BudgetStatus) -> bool {
    status.window_ms == 0 || scaled(&status.asked) > scaled(&status.max)
}

/// Returns the mark of a waiting request that a budget keeps back.
pub(super) fn mark(t: Text, document: &Document, record: &Record) -> Option<Mark> {
    let reasons = &record.status.reasons;
    let is_budget = |id: &str| document.budgets().iter().any(|budget| budget.id().as_str() == id);
    if reasons.iter().any(is_hold) {
        Some(Tone::Bad.says(t.say("budget.held")))
    } else if reasons.iter().any(|reason| is_budget(&reason.rule)) {
        Some(Tone::Wait.says(t.say("budget.over")))
    } else {
        None
    }
}

impl BudgetRow {
    pub(super) fn new(t: Text, status: &BudgetStatus) -> Self {
        // A bound without a unit counts payments.
        let format = |number: &str| match status.unit.as_str() {
            "" => t.count("value.payments", group_digits(number)),
            unit => format!("{} {unit}", group_digits(number)),
        };
        let has_window = status.window_ms > 0;
        let has_charge = !status.asked.is_empty();

        let bound = if has_window {
            let window = display::period(t, Period::from_ms(status.window_ms));
            t.fill("overview.limit", &[&format(&status.max), &window])
        } else if has_charge {
            t.one("budget.each", format(&status.max))
        } else {
            t.say("budget.unknown_value").to_owned()
        };

        let usage = has_window.then(|| {
            let used = scaled(&status.used);
            let max = scaled(&status.max);
            let percent = display::percent(used, max);
            BudgetUsage {
                used: Rounded::new(&format(&status.used)),
                left: Rounded::new(&format(&status.left)),
                is_reduced: status.is_reduced,
                percent,
                percent_after: display::percent(used.saturating_add(scaled(&status.asked)), max),
                tone: Tone::of_use(percent),
            }
        });

        Self {
            budget: status.budget.clone(),
            owner: [status.initiator.as_str(), status.wallet.as_str()].concat(),
            bound,
            is_hard_cap: status.is_hard_cap,
            usage,
            asked: has_charge.then(|| Rounded::new(&format(&status.asked))),
            verdict: if status.is_exceeded {
                Tone::Wait.says(t.say("budget.exceeded"))
            } else {
                Tone::Calm.says(t.say("budget.fits"))
            },
            refills: (status.refills_ms > 0).then_some(Time::at(status.refills_ms)),
        }
    }
}

/// The overview's table of the most used budget counters.
#[derive(Template)]
#[template(path = "budgets.html")]
pub(super) struct Budgets {
    t: Text,
    rows: Vec<BudgetRow>,
    /// Whether less is left of a budget than its use explains.
    is_reduced: bool,
    /// The number of counters that are not shown.
    omitted: usize,
}

impl Budgets {
    pub(super) fn new(t: Text, list: &BudgetList) -> Self {
        let mut rows = Vec::from_iter(list.budgets.iter().map(|status| BudgetRow::new(t, status)));
        rows.sort_by_key(|row| Reverse(row.usage.as_ref().map(|usage| usage.percent)));

        let unlisted = usize::try_from(list.omitted).unwrap_or(usize::MAX);
        let omitted = rows.len().saturating_sub(MAX_ROWS).saturating_add(unlisted);
        rows.truncate(MAX_ROWS);
        let is_reduced = rows.iter().flat_map(|row| &row.usage).any(|usage| usage.is_reduced);
        Self { t, rows, is_reduced, omitted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn daily(used: &str, left: &str) -> BudgetStatus {
        BudgetStatus {
            budget: "daily".to_owned(),
            unit: "USD".to_owned(),
            window_ms: 86_400_000,
            max: "100000".to_owned(),
            used: used.to_owned(),
            left: left.to_owned(),
            ..BudgetStatus::default()
        }
    }

    #[test]
    fn the_overview_lists_the_most_used_counters_and_counts_the_others() {
        let mut budgets = vec![daily("0", "100000"); MAX_ROWS];
        budgets.push(daily("85000.5", "14999.5"));
        let table = Budgets::new(Text::english(), &BudgetList { budgets, omitted: 2 });
        assert_eq!((table.rows.len(), table.omitted), (MAX_ROWS, 3));

        let usage = table.rows[0].usage.as_ref().unwrap();
        assert_eq!(table.rows[0].bound, "100,000 USD in 1 day");
        assert_eq!((usage.percent, usage.left.text.as_str()), (86, "14,999.50 USD"));
    }

    #[test]
    fn each_kind_of_bound_has_its_own_words() {
        let bound = |status| BudgetRow::new(Text::english(), &status).bound;
        let count = BudgetStatus { unit: String::new(), max: "1".to_owned(), ..daily("0", "1") };
        assert_eq!(bound(count), "1 payment in 1 day");

        let each = BudgetStatus { window_ms: 0, ..daily("", "") };
        assert!(bound(each.clone()).contains("cannot determine"));
        let priced = BudgetStatus { asked: "100001".to_owned(), ..each };
        assert_eq!(bound(priced), "100,000 USD per payment");
    }
}
