//! Dates and times as price sites and spreadsheets write them. Nothing is guessed.

use jiff::{
    civil::{Date, Time},
    fmt::strtime::BrokenDownTime,
    tz::Offset,
};

use crate::number::unanimous;

// The formats of dates, once their three parts are joined by hyphens.
const YEAR_FIRST: [&str; 3] = ["%Y-%m-%d", "%Y-%b-%d", "%Y-%B-%d"];
const YEAR_LAST: [&str; 4] = ["%b-%d-%Y", "%B-%d-%Y", "%d-%b-%Y", "%d-%B-%Y"];

/// The formats of a time of day without its spaces. One that is the start of another comes later.
const CLOCKS: [&str; 4] = ["%I:%M:%S%.f%p", "%I:%M%p", "%H:%M:%S%.f", "%H:%M"];

/// The formats of `+01` or `+01:00`, and of `+0100`.
const OFFSETS: [&str; 2] = ["%:::z", "%z"];

const INVALID: &str = "is not a valid date or time; write it as 2026-12-31 or 2026-12-31T23:00:00Z";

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

/// A cell with a date, and optionally a time of day. Errors complete a sentence about the date.
pub(super) enum TimeCell {
    /// Unix time, in milliseconds.
    Instant(u64),
    Written(WrittenDate, TimeOfDay),
}

/// The readings of a date in both orders. They differ only for three numbers that end with the year.
#[derive(Clone, Copy)]
pub(super) struct WrittenDate {
    /// As it is written, so it may lack its century.
    year: i16,
    dmy: Option<DayOfYear>,
    mdy: Option<DayOfYear>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct DayOfYear {
    month: i8,
    day: i8,
}

#[derive(Clone, Copy, Default)]
pub(super) struct TimeOfDay {
    clock: Time,
    offset: Option<Offset>,
}

impl TimeCell {
    pub(super) fn parse(cell: &str) -> Result<Self, &'static str> {
        if cell.is_empty() {
            return Err("is empty");
        }
        if let Ok(number) = cell.parse::<u64>() {
            return match cell.len() {
                8 => {
                    let date = WrittenDate::with_formats(cell, &["%Y%m%d"]).ok_or(INVALID)?;
                    Ok(Self::Written(date, TimeOfDay::default()))
                }
                10 => Ok(Self::Instant(number.saturating_mul(1_000))),
                13 => Ok(Self::Instant(number)),
                16 => Ok(Self::Instant(number / 1_000)),
                _ => Err(
                    "is a number that spreadsheets count from different days; format the column as a date",
                ),
            };
        }
        Self::parse_written(cell).ok_or(INVALID)
    }

    fn parse_written(cell: &str) -> Option<Self> {
        let Some((before_colon, _)) = cell.split_once(':') else {
            return Some(Self::Written(WrittenDate::parse(cell)?, TimeOfDay::default()));
        };
        // The time starts with the digits before the first colon.
        let date = before_colon.trim_end_matches(|c: char| c.is_ascii_digit());
        let time = TimeOfDay::parse(cell.strip_prefix(date)?)?;
        let date = WrittenDate::parse(date.strip_suffix(['T', 't']).unwrap_or(date))?;
        Some(Self::Written(date, time))
    }

    /// Returns the Unix time in milliseconds.
    pub(super) fn instant(&self, notation: TimeNotation) -> Result<u64, &'static str> {
        let (date, time) = match self {
            Self::Instant(ms) => return Ok(*ms),
            Self::Written(date, time) => (date.resolve(notation)?, time),
        };
        let offset = match time.offset {
            Some(offset) => offset,
            None if notation.is_utc || time.clock == Time::midnight() => Offset::UTC,
            None => {
                return Err("has no time zone; add one, or write (UTC) after the column's heading");
            }
        };
        let instant = offset.to_timestamp(date.to_datetime(time.clock)).map_err(|_| INVALID)?;
        u64::try_from(instant.as_millisecond()).map_err(|_| INVALID)
    }
}

/// Returns the order that all dates with only one reading agree on.
pub(super) fn detect_order(cells: impl Iterator<Item = TimeCell>) -> Option<DateOrder> {
    unanimous(cells.filter_map(|cell| match cell {
        TimeCell::Written(WrittenDate { mdy: None, .. }, _) => Some(DateOrder::Dmy),
        TimeCell::Written(WrittenDate { dmy: None, .. }, _) => Some(DateOrder::Mdy),
        _ => None,
    }))
}

impl WrittenDate {
    /// Reads three parts, such as `2026-12-31`, `31.12.2026`, `Dec 31, 2026` or `2026年12月31日`.
    fn parse(text: &str) -> Option<Self> {
        // British spreadsheets shorten September to four letters.
        let parts = text
            .split(|c: char| c.is_whitespace() || "-/.,年月日".contains(c))
            .filter(|part| !part.is_empty())
            .map(|part| if part.eq_ignore_ascii_case("sept") { "sep" } else { part });
        let parts: [&str; 3] = Vec::from_iter(parts.take(4)).try_into().ok()?;
        let [first, _, last] = parts;
        let text = parts.join("-");

        // `%Y` takes any number of digits, so the year's position is settled here.
        let has_digits = |part: &str, count| {
            part.len() == count && part.bytes().all(|byte| byte.is_ascii_digit())
        };
        if has_digits(first, 4) {
            return Self::with_formats(&text, &YEAR_FIRST);
        }
        if !has_digits(last, 4) && !has_digits(last, 2) {
            return None;
        }
        if let Some(date) = Self::with_formats(&text, &YEAR_LAST) {
            return Some(date);
        }

        let day_first = Self::with_formats(&text, &["%d-%m-%Y"]);
        let month_first = Self::with_formats(&text, &["%m-%d-%Y"]);
        Some(Self {
            year: day_first.or(month_first)?.year,
            dmy: day_first.and_then(|date| date.dmy),
            mdy: month_first.and_then(|date| date.mdy),
        })
    }

    /// Reads a date with the first format that fits, as its only reading.
    fn with_formats(text: &str, formats: &[&str]) -> Option<Self> {
        let fields = formats.iter().find_map(|format| BrokenDownTime::parse(format, text).ok())?;
        let reading = Some(DayOfYear { month: fields.month()?, day: fields.day()? });
        Some(Self { year: fields.year()?, dmy: reading, mdy: reading })
    }

    fn resolve(self, notation: TimeNotation) -> Result<Date, &'static str> {
        let year = match self.year {
            100.. => self.year,
            _ if notation.admits_short_years => self.year.saturating_add(2_000),
            _ => {
                return Err(
                    "has no four-digit year; if its last number is the year, pass --date-order dmy or mdy",
                );
            }
        };
        let reading = match notation.order {
            Some(DateOrder::Dmy) => self.dmy,
            Some(DateOrder::Mdy) => self.mdy,
            None if self.dmy == self.mdy => self.dmy,
            None => {
                return Err(
                    "may start with its day or its month, and the other dates do not settle it; pass --date-order dmy or mdy",
                );
            }
        };
        let DayOfYear { month, day } = reading.ok_or(INVALID)?;
        Date::new(year, month, day).map_err(|_| INVALID)
    }
}

impl TimeOfDay {
    /// Reads forms such as `23:00`, `11:00:00 PM`, `23:00:00.000Z` and `23:00:00 +0100`. It drops the
    /// fraction of a second.
    fn parse(text: &str) -> Option<Self> {
        let text = text.to_ascii_uppercase().replace(char::is_whitespace, "");
        let (fields, length) =
            CLOCKS.iter().find_map(|format| BrokenDownTime::parse_prefix(format, &text).ok())?;
        let clock = fields.to_time().ok()?.with().subsec_nanosecond(0).build().ok()?;
        let offset = match text.get(length..)? {
            "" => None,
            zone => Some(parse_offset(zone)?),
        };
        Some(Self { clock, offset })
    }
}

/// Reads forms such as `Z`, `UTC`, `+01:00` and `GMT+8`.
fn parse_offset(zone: &str) -> Option<Offset> {
    let offset = zone.strip_prefix("UTC").or_else(|| zone.strip_prefix("GMT")).unwrap_or(zone);
    if matches!(offset, "" | "Z") {
        return Some(Offset::UTC);
    }
    // The formats need two digits for the hour.
    let (sign, size) = offset.split_at_checked(1)?;
    let padding = if size.find(':').unwrap_or(size.len()) == 1 { "0" } else { "" };
    let offset = format!("{sign}{padding}{size}");
    let fields = OFFSETS.iter().find_map(|format| BrokenDownTime::parse(format, &offset).ok())?;
    // jiff accepts up to 26 hours, but RFC 3339 and every zone stay below a day.
    fields.offset().filter(|offset| offset.seconds().unsigned_abs() < 86_400)
}
