//! Parses the form that selects an account statement.

use std::collections::BTreeSet;

use quorate_formats::statement::{Period, ScopeError, StatementScope};
use quorate_policy::{document::Document, time::format_utc};

use super::form::{FieldError, Form};

/// `balance` is `WALLET/ASSET`, and `child` the index of a deposit address.
pub(super) const FIELDS: [&str; 6] = ["balance", "child", "month", "from", "until", "after"];
/// Maximum months offered. Earlier ones can be selected by their dates.
const MONTHS: usize = 120;
/// A step that skips no month: 28 days.
const MONTH_STEP_MS: u64 = 28 * 86_400_000;

pub(super) fn scope(form: &Form, document: &Document) -> Result<StatementScope, FieldError> {
    let period = period(form)?;
    let unknown = || FieldError::new("balance", "fault.choice");
    let (wallet, asset) = form.get("balance").split_once('/').ok_or_else(unknown)?;
    let resolve = |wallet: &str| StatementScope::resolve(document, wallet, asset, period);

    let whole_wallet = resolve(wallet).map_err(|_| unknown())?;
    let Some(child) = form.filled("child") else { return Ok(whole_wallet) };
    resolve(&format!("{wallet}/{child}")).map_err(|_| FieldError::new("child", "fault.child"))
}

fn period(form: &Form) -> Result<Period, FieldError> {
    let from = form.filled("from");
    let until = form.filled("until");
    if let Some(month) = form.filled("month") {
        if from.or(until).is_some() {
            return Err(FieldError::new("month", "fault.month_and_days"));
        }
        return Period::month(month).map_err(|_| FieldError::new("month", "fault.choice"));
    }

    // Read alone first, so that an error names the field at fault.
    Period::days(from, None).map_err(|_| FieldError::new("from", "fault.date"))?;
    Period::days(from, until).map_err(|error| match error {
        ScopeError::EmptyPeriod => FieldError::new("until", "fault.order"),
        _ => FieldError::new("until", "fault.date"),
    })
}

/// Returns the months between two times, and the chosen one, newest first.
pub(super) fn months(from_ms: u64, until_ms: u64, chosen: &str) -> Vec<String> {
    let times = std::iter::successors(Some(until_ms), |ms| {
        (*ms > from_ms).then(|| ms.saturating_sub(MONTH_STEP_MS).max(from_ms))
    });
    let mut months =
        BTreeSet::from_iter(times.take(MONTHS).map(|ms| format!("{:.7}", format_utc(ms))));
    if Period::month(chosen).is_ok() {
        months.insert(chosen.to_owned());
    }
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
