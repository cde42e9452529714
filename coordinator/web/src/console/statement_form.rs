//! Parses the form that selects an account statement.

use std::collections::BTreeSet;

use quorate_policy::{document::Document, time::format_utc};

use super::{
    filter::{self, FieldError, Fields},
    text::Text,
};
use crate::http::Problem;
use quorate_formats::statement::{Period, ScopeError, StatementScope};

/// `balance` is `WALLET/ASSET`, and `child` the index of a deposit address.
const FIELDS: [&str; 6] = ["balance", "child", "month", "from", "until", "after"];
/// Maximum months offered. Earlier ones can be selected by their dates.
const MONTHS: usize = 120;
/// A step that skips no month: 28 days.
const MONTH_STEP_MS: u64 = 28 * 86_400_000;

pub(super) struct StatementForm(Fields);

impl StatementForm {
    pub(super) fn read(query: Option<&str>) -> Result<Self, Problem> {
        filter::filled_fields(query, &FIELDS).map(Self)
    }

    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns the query string of the first page.
    pub(super) fn query(&self) -> String {
        filter::first_page_query(&self.0)
    }

    fn period(&self) -> Result<Period, FieldError> {
        let [month, from, until] =
            ["month", "from", "until"].map(|it| self.0.get(it).map(String::as_str));
        if let Some(month) = month {
            if from.or(until).is_some() {
                return Err(FieldError::new("month", "fault.month_and_days"));
            }
            return Period::month(month).map_err(|_| FieldError::new("month", "fault.choice"));
        }
        Period::days(from, None).map_err(|_| FieldError::new("from", "fault.date"))?;
        Period::days(from, until).map_err(|error| match error {
            ScopeError::EmptyPeriod => FieldError::new("until", "fault.order"),
            _ => FieldError::new("until", "fault.date"),
        })
    }

    pub(super) fn scope(&self, t: Text, document: &Document) -> Result<StatementScope, Problem> {
        let read = || {
            let (period, unknown) = (self.period()?, || FieldError::new("balance", "fault.choice"));
            let (wallet, asset) = self.get("balance").split_once('/').ok_or_else(unknown)?;
            let resolve = |wallet: &str| StatementScope::resolve(document, wallet, asset, period);
            let whole = resolve(wallet).map_err(|_| unknown())?;
            self.0.get("child").map_or(Ok(whole), |child| {
                resolve(&format!("{wallet}/{child}"))
                    .map_err(|_| FieldError::new("child", "fault.child"))
            })
        };
        read().map_err(|fault| fault.problem(t))
    }
}

/// Returns the months between two times, and the chosen one, newest first.
pub(super) fn months(from_ms: u64, until_ms: u64, chosen: &str) -> Vec<String> {
    let times = std::iter::successors(Some(until_ms), |ms| {
        (*ms > from_ms).then(|| ms.saturating_sub(MONTH_STEP_MS).max(from_ms))
    });
    let mut months =
        BTreeSet::from_iter(times.take(MONTHS).map(|ms| format!("{:.7}", format_utc(ms))));
    months.extend(Period::month(chosen).ok().map(|_| chosen.to_owned()));
    months.into_iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use quorate_policy::time::parse_utc;

    use super::*;

    #[test]
    fn every_month_of_the_books_is_offered() {
        let [from, until] =
            ["2026-12-31T23:59:59Z", "2027-03-01T00:00:00Z"].map(|it| parse_utc(it).unwrap());
        let expected = ["2027-03", "2027-02", "2027-01", "2026-12", "2020-05"];
        assert_eq!(months(from, until, "2020-05"), expected);
        assert_eq!(months(until, from, "May"), ["2026-12"]);
    }
}
