//! Dates and times as price sites and spreadsheets write them. Nothing is guessed.

use quorate_policy::time::instant::parse_instant;

/// The order of day and month in a date that ends with the year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateOrder {
    /// As in `31/12/2026`.
    Dmy,
    /// As in `12/31/2026`.
    Mdy,
}

/// The facts about a file's times that a single cell may leave open.
#[derive(Clone, Copy)]
pub(super) struct TimeNotation {
    pub(super) order: Option<DateOrder>,
    /// Whether a date's last number is known to be its year, even with two digits.
    pub(super) admits_short_years: bool,
    /// Whether a time without a zone is in UTC.
    pub(super) is_utc: bool,
}

const MONTHS: &str =
    "january february march april may june july august september october november december";

const INVALID: &str = "is not a valid date or time; write it as 2026-12-31 or 2026-12-31T23:00:00Z";

/// A cell with a date, and optionally a time of day. Errors complete a sentence about the date.
pub(super) enum TimeCell {
    /// Unix time, in milliseconds.
    Instant(u64),
    Written(WrittenDate, TimeOfDay),
}

pub(super) struct WrittenDate {
    /// As it is written, so it may lack its century.
    year: u16,
    month: u16,
    day: u16,
    /// Whether `month` and `day` are merely the first and the second number.
    is_order_open: bool,
}

#[derive(Default)]
pub(super) struct TimeOfDay {
    /// Hours, minutes and seconds.
    clock: [u16; 3],
    /// As in RFC 3339, such as `Z` or `+01:00`.
    zone: Option<String>,
}

impl TimeCell {
    pub(super) fn parse(cell: &str) -> Result<Self, &'static str> {
        if cell.is_empty() {
            return Err("is empty");
        }
        if let Ok(number) = cell.parse::<u64>() {
            return match cell.len() {
                10 => Ok(Self::Instant(number.saturating_mul(1_000))),
                13 => Ok(Self::Instant(number)),
                16 => Ok(Self::Instant(number / 1_000)),
                8 => Ok(Self::Written(compact_date(cell).ok_or(INVALID)?, TimeOfDay::default())),
                _ => Err(
                    "is a number that spreadsheets count from different days; format the column as a date",
                ),
            };
        }
        // The time starts with the digits before the first colon.
        let before_colon = cell.split_once(':').map(|(before, _)| before);
        let date =
            before_colon.map_or(cell, |it| it.trim_end_matches(|c: char| c.is_ascii_digit()));
        let time = cell.strip_prefix(date).unwrap_or_default();
        let date =
            if time.is_empty() { date } else { date.strip_suffix(['T', 't']).unwrap_or(date) };
        let time = if time.is_empty() { Some(TimeOfDay::default()) } else { time_of_day(time) };
        written_date(date).zip(time).map(|(date, time)| Self::Written(date, time)).ok_or(INVALID)
    }

    /// Returns the Unix time in milliseconds.
    pub(super) fn instant(&self, notation: TimeNotation) -> Result<u64, &'static str> {
        let TimeNotation { order, admits_short_years, is_utc } = notation;
        let (&WrittenDate { year, month, day, is_order_open }, time) = match self {
            Self::Instant(ms) => return Ok(*ms),
            Self::Written(date, time) => (date, time),
        };

        let year = match year {
            100.. => year,
            _ if admits_short_years => year.saturating_add(2_000),
            _ => {
                return Err(
                    "has no four-digit year; if its last number is the year, pass --date-order dmy or mdy",
                );
            }
        };

        let (month, day) = match order.filter(|_| is_order_open) {
            Some(DateOrder::Dmy) => (day, month),
            None if is_order_open && month != day => {
                return Err(
                    "may start with its day or its month, and the other dates do not settle it; pass --date-order dmy or mdy",
                );
            }
            _ => (month, day),
        };

        let zone = match &time.zone {
            Some(zone) => zone,
            None if is_utc || time.clock == [0; 3] => "Z",
            None => {
                return Err("has no time zone; add one, or write (UTC) after the column's heading");
            }
        };

        let [hour, minute, second] = time.clock;
        parse_instant(&format!(
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{zone}"
        ))
        .map_err(|_| INVALID)
    }
}

/// Returns the order that all dates with only one reading agree on.
pub(super) fn detect_order(cells: impl Iterator<Item = TimeCell>) -> Option<DateOrder> {
    let mut orders = cells.filter_map(|cell| match cell {
        TimeCell::Written(date, _) if date.is_order_open => match (date.month, date.day) {
            (13..=31, 1..=12) => Some(DateOrder::Dmy),
            (1..=12, 13..=31) => Some(DateOrder::Mdy),
            _ => None,
        },
        _ => None,
    });
    let first = orders.next()?;
    orders.all(|other| other == first).then_some(first)
}

/// Reads `20261231`.
fn compact_date(digits: &str) -> Option<WrittenDate> {
    let (year, rest) = digits.split_at_checked(4)?;
    let (month, day) = rest.split_at_checked(2)?;
    written_date(&format!("{year}-{month}-{day}"))
}

/// Reads three parts, such as `2026-12-31`, `31.12.2026`, `Dec 31, 2026` or `2026年12月31日`.
fn written_date(text: &str) -> Option<WrittenDate> {
    let parts = text.split(|c: char| c.is_whitespace() || "-/.,年月日".contains(c));
    let parts = Vec::from_iter(parts.filter(|part| !part.is_empty()).take(4));
    let [first, second, third] = parts.try_into().ok()?;
    let (year, month, day, is_order_open) = match (month_named(first), month_named(second)) {
        (_, named) if first.len() == 4 && number(first).is_some() => {
            (first, named.or_else(|| number(second))?, third, false)
        }
        (Some(month), _) => (third, month, second, false),
        (None, Some(month)) => (third, month, first, false),
        (None, None) => (third, number(first)?, second, true),
    };
    let year = number(year).filter(|_| matches!(year.len(), 2 | 4))?;
    Some(WrittenDate { year, month, day: number(day)?, is_order_open })
}

fn month_named(word: &str) -> Option<u16> {
    let word = word.to_ascii_lowercase();
    let mut months = (1..).zip(MONTHS.split(' '));
    months.find(|(_, name)| word.len() >= 3 && name.starts_with(&word)).map(|(number, _)| number)
}

fn number(digits: &str) -> Option<u16> {
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

/// Reads forms such as `23:00`, `11:00:00 PM`, `23:00:00.000Z` and `23:00:00 +0100`. It drops the
/// fraction of a second.
fn time_of_day(text: &str) -> Option<TimeOfDay> {
    let text = text.to_ascii_uppercase().replace(char::is_whitespace, "");
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || ":.".contains(c));
    let clock = text.strip_suffix(rest)?.split('.').next()?;
    let (hour, minute, second) = match *clock.split(':').map(number).collect::<Option<Vec<_>>>()? {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };

    let (hour, zone) = match (hour, rest.split_at_checked(2)) {
        (12, Some(("AM", zone))) => (0, zone),
        (1..=11, Some(("AM", zone))) | (12, Some(("PM", zone))) => (hour, zone),
        (1..=11, Some(("PM", zone))) => (hour.saturating_add(12), zone),
        _ => (hour, rest),
    };

    let offset = zone.strip_prefix("UTC").or_else(|| zone.strip_prefix("GMT")).unwrap_or(zone);
    let zone = match offset.split_at_checked(1) {
        None if zone.is_empty() => None,
        None | Some(("Z", "")) => Some("Z".to_owned()),
        Some((sign @ ("+" | "-"), size)) => {
            let compact = size.split_at_checked(2).filter(|_| size.len() == 4);
            let (hours, minutes) = size.split_once(':').or(compact).unwrap_or((size, "0"));
            Some(format!("{sign}{:02}:{:02}", number(hours)?, number(minutes)?))
        }
        Some(_) => return None,
    };
    Some(TimeOfDay { clock: [hour, minute, second], zone })
}
