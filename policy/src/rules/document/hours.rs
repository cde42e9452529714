//! A rule's `hours`: the local days and times at which the requests that it matches are signed.
//!
//! The document holds the zone's POSIX rule, so that no party's time zone files decide. An instant
//! is *open* if a clock in that zone then shows a time within the hours. A time that daylight
//! saving time skips is therefore never open, and one that it repeats is open twice.

pub(super) mod read;
#[cfg(not(quorate_node_only))]
mod zones;

use core::fmt;
use std::collections::BTreeSet;

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;

#[cfg(not(quorate_node_only))]
pub use self::zones::{UnknownZone, next_closing, zone_rule_of};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// How far ahead an opening or a closing is searched. Each weekday falls on each day of the month
/// within this time.
const SEARCH_MS: u64 = 2 * 366 * DAY_MS;

const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const LAST_DAY_OF_MONTH: usize = 31;

/// The working hours of an allow rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hours {
    /// The weekdays, from 1 for Monday; never empty.
    days: BTreeSet<usize>,
    /// Never empty.
    days_of_month: BTreeSet<usize>,
    /// The local time of the opening, since midnight; before `until_ms`.
    from_ms: u64,
    until_ms: u64,
    zone: String,
    zone_rule: String,
    /// The parsed `zone_rule`.
    time_zone: TimeZone,
}

impl Hours {
    /// The name of the time zone. It is only shown to people.
    #[must_use]
    pub fn zone(&self) -> &str {
        &self.zone
    }

    /// The POSIX rule that gives the local time.
    #[must_use]
    pub fn zone_rule(&self) -> &str {
        &self.zone_rule
    }

    /// Returns the first open instant from `ms` on, or `None` if there is none within two years.
    #[must_use]
    pub fn next_opening(&self, ms: u64) -> Option<u64> {
        self.first_instant(true, ms, ms.saturating_add(SEARCH_MS))
    }

    /// Returns the end of the hours that are open at `ms`. It is `None` if they are closed then, or
    /// never close.
    #[must_use]
    pub fn closing(&self, ms: u64) -> Option<u64> {
        let closing_ms = self.first_instant(false, ms, ms.saturating_add(SEARCH_MS))?;
        (closing_ms > ms).then_some(closing_ms)
    }

    pub(crate) fn is_open(&self, ms: u64) -> bool {
        self.first_instant(true, ms, ms).is_some()
    }

    /// Returns whether `other` is open whenever these hours are.
    pub(crate) fn is_within(&self, other: &Self) -> bool {
        self.zone_rule == other.zone_rule
            && self.days.is_subset(&other.days)
            && self.days_of_month.is_subset(&other.days_of_month)
            && self.from_ms >= other.from_ms
            && self.until_ms <= other.until_ms
    }

    /// Returns the first instant from `start_ms` to `end_ms` that is open, or that is closed.
    fn first_instant(&self, is_open: bool, start_ms: u64, end_ms: u64) -> Option<u64> {
        let mut ms = start_ms;
        while ms <= end_ms {
            let instant = Timestamp::from_millisecond(i64::try_from(ms).ok()?).ok()?;
            let local = self.time_zone.to_datetime(instant);
            let since_midnight = local.time().duration_since(Time::midnight());
            let time_ms = u64::try_from(since_midnight.as_millis()).ok()?;

            let is_in_hours = (self.from_ms..self.until_ms).contains(&time_ms);
            if is_open == (is_in_hours && self.includes(local.date())) {
                return Some(ms);
            }

            // Nothing changes before the local time reaches a boundary, or the clocks are changed.
            let boundaries = [self.from_ms, self.until_ms, DAY_MS];
            let boundary_ms = boundaries.into_iter().find(|boundary| *boundary > time_ms)?;
            let next_ms = ms.saturating_add(boundary_ms.saturating_sub(time_ms));
            let change_ms = self.next_clock_change(instant).filter(|change| *change > ms);
            ms = next_ms.min(change_ms.unwrap_or(u64::MAX));
        }
        None
    }

    fn next_clock_change(&self, after: Timestamp) -> Option<u64> {
        let change = self.time_zone.following(after).next()?;
        u64::try_from(change.timestamp().as_millisecond()).ok()
    }

    fn includes(&self, date: Date) -> bool {
        let weekday = date.weekday().to_monday_one_offset();
        self.days.contains(&usize::from(weekday.unsigned_abs()))
            && self.days_of_month.contains(&usize::from(date.day().unsigned_abs()))
    }
}

/// Returns the first instant from `start_ms` on at which all these hours are open, unless it is
/// after `end_ms` or more than two years ahead.
pub(crate) fn common_opening(all: &[&Hours], start_ms: u64, end_ms: u64) -> Option<u64> {
    let end_ms = end_ms.min(start_ms.saturating_add(SEARCH_MS));
    let mut candidate_ms = start_ms;
    loop {
        let mut opening_ms = candidate_ms;
        for hours in all {
            opening_ms = hours.first_instant(true, opening_ms, end_ms)?;
        }
        if opening_ms == candidate_ms {
            return Some(opening_ms);
        }
        candidate_ms = opening_ms;
    }
}

impl fmt::Display for Hours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.days.len() == WEEKDAYS.len() {
            f.write_str("every day")?;
        } else {
            let name = |day: usize| WEEKDAYS.get(day.saturating_sub(1)).copied().unwrap_or("");
            f.write_str(&format_ranges(&self.days, name))?;
        }
        if (self.from_ms, self.until_ms) != (0, DAY_MS) {
            write!(f, ", {} to {}", format_time(self.from_ms), format_time(self.until_ms))?;
        }
        if self.days_of_month.len() < LAST_DAY_OF_MONTH {
            let noun = if self.days_of_month.len() == 1 { "day" } else { "days" };
            write!(
                f,
                ", on {noun} {} of the month",
                format_ranges(&self.days_of_month, |day| day)
            )?;
        }
        write!(f, ", {} time", self.zone)
    }
}

fn format_time(ms: u64) -> String {
    format!("{:02}:{:02}", ms / HOUR_MS, ms % HOUR_MS / MINUTE_MS)
}

/// Formats days as ranges, such as `1 to 5 and 15`.
fn format_ranges<T: fmt::Display>(days: &BTreeSet<usize>, name: impl Fn(usize) -> T) -> String {
    let days: Vec<usize> = days.iter().copied().collect();
    let runs = days.chunk_by(|day, next| day.saturating_add(1) == *next);
    let ranges = runs.map(|run| match run {
        [first, .., last] => format!("{} to {}", name(*first), name(*last)),
        _ => run.iter().map(|day| name(*day).to_string()).collect(),
    });
    ranges.collect::<Vec<_>>().join(" and ")
}
