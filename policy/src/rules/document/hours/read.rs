//! Reads the `hours` key of a rule.

use std::collections::BTreeSet;

use jiff::tz::TimeZone;

use super::{DAY_MS, Hours, LAST_DAY_OF_MONTH, WEEKDAYS};
use crate::base::problem::Problems;
use crate::base::text::shown;
use crate::base::text::suggestion::suggest;
use crate::base::time::parse_utc;
use crate::base::toml_reader::Value;

/// The longest text of a key, in bytes.
const MAX_TEXT: usize = 128;

const DAY_NAMES: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

pub(in crate::rules::document) fn read_hours(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Hours> {
    let mut table = value.table(problems)?;
    let days = table.optional("days", problems, |v, p| {
        v.parsed(p, |text| parse_ranges(text, WEEKDAYS.len(), parse_weekday))
    });
    let days_of_month = table.optional("days_of_month", problems, |v, p| {
        v.parsed(p, |text| parse_ranges(text, LAST_DAY_OF_MONTH, parse_day_of_month))
    });
    let from_ms = table.optional("from", problems, |v, p| v.parsed(p, parse_time));
    let until_ms = table.optional("until", problems, |v, p| v.parsed(p, parse_time));
    let zone = table.required("zone", problems, |v, p| v.parsed(p, parse_zone));
    let zone_rule = table.optional("zone_rule", problems, |v, p| v.parsed(p, parse_zone_rule));
    table.finish(problems);

    let zone = zone?;
    let Some((zone_rule, time_zone)) = zone_rule? else {
        return value.fault("zone_rule is missing; `quorate policy hours` writes it", problems);
    };

    let from_ms = from_ms?.unwrap_or(0);
    let until_ms = until_ms?.unwrap_or(DAY_MS);
    if from_ms >= until_ms {
        let message = "from must be before until; hours end at \"24:00\" at the latest";
        return value.fault(message, problems);
    }
    Some(Hours {
        days: days?.unwrap_or_else(|| (1..=WEEKDAYS.len()).collect()),
        days_of_month: days_of_month?.unwrap_or_else(|| (1..=LAST_DAY_OF_MONTH).collect()),
        from_ms,
        until_ms,
        zone,
        zone_rule,
        time_zone,
    })
}

/// Parses days and ranges of days with commas between them. A range may continue past `last_day`,
/// as `sun-thu` does.
fn parse_ranges(
    text: &str,
    last_day: usize,
    parse_day: fn(&str) -> Result<usize, String>,
) -> Result<BTreeSet<usize>, String> {
    if text.len() > MAX_TEXT {
        return Err(format!("the text is longer than {MAX_TEXT} bytes; use ranges"));
    }

    let mut days = BTreeSet::new();
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let first = parse_day(first.trim_ascii())?;
        let last = parse_day(last.trim_ascii())?;
        if first <= last {
            days.extend(first..=last);
        } else {
            days.extend((first..=last_day).chain(1..=last));
        }
    }
    Ok(days)
}

fn parse_weekday(text: &str) -> Result<usize, String> {
    if let Some(index) = DAY_NAMES.iter().position(|name| *name == text) {
        return Ok(index.saturating_add(1));
    }

    let start: String = text.to_lowercase().chars().take(3).collect();
    let suggestion = suggest(&start, DAY_NAMES.into_iter());
    Err(format!("\"{}\" is not a day; use a form like \"mon-wed,fri\"{suggestion}", shown(text)))
}

fn parse_day_of_month(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(day @ 1..=LAST_DAY_OF_MONTH) => Ok(day),
        _ => Err(format!(
            "\"{}\" is not a day of the month; use 1 to 31, in a form like \"1,15,25-31\"",
            shown(text)
        )),
    }
}

/// Parses `HH:MM` as milliseconds since midnight.
fn parse_time(text: &str) -> Result<u64, &'static str> {
    if text == "24:00" {
        return Ok(DAY_MS);
    }
    parse_utc(&format!("1970-01-01T{text}:00Z"))
        .map_err(|_| "a time must be HH:MM from 00:00 to 24:00, such as \"09:00\" or \"17:30\"")
}

/// Checks only the form of a zone's name, because a document must stay valid whatever becomes of
/// the time zone database.
fn parse_zone(text: &str) -> Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/_+-".contains(&byte);
    if (1..=MAX_TEXT).contains(&text.len()) && text.bytes().all(is_allowed) {
        Ok(text.to_owned())
    } else {
        Err("zone must be a name of the IANA database, such as \"America/New_York\" or \"UTC\"")
    }
}

fn parse_zone_rule(text: &str) -> Result<(String, TimeZone), &'static str> {
    match TimeZone::posix(text) {
        Ok(time_zone) if text.len() <= MAX_TEXT => Ok((text.to_owned(), time_zone)),
        _ => Err("zone_rule is not a POSIX time zone rule; `quorate policy hours` writes it"),
    }
}
