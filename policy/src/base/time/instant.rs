//! Timestamps as people and other programs write them.

use super::{MAX_INSTANT_MS, parse_utc};

/// Error parsing a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InstantError {
    /// The text is not an RFC 3339 timestamp, or no such time exists.
    #[error(
        "timestamp must be a valid RFC 3339 time from 1970 on, such as \"2026-12-01T00:00:00Z\" or \"2026-12-01T09:00:00+09:00\""
    )]
    Invalid,
    /// The text is a local time, which is a different instant in each time zone.
    #[error("timestamp has no time zone; append Z for UTC, or an offset such as +01:00")]
    NoOffset,
    /// The fraction of a second is not a whole number of milliseconds.
    #[error("timestamp is more precise than a millisecond; remove the extra digits")]
    TooPrecise,
}

/// Parses an RFC 3339 timestamp with `Z` or a numeric offset as Unix milliseconds. A space may
/// replace the `T`.
///
/// # Errors
/// [`InstantError`] with the cause.
pub fn parse_instant(text: &str) -> Result<u64, InstantError> {
    use InstantError::Invalid;

    let (date, time) = text.split_once(['T', 't', ' ']).ok_or(Invalid)?;
    let zone_at = time.find(['Z', 'z', '+', '-']).unwrap_or(time.len());
    let (time, zone) = time.split_at_checked(zone_at).ok_or(Invalid)?;
    let (seconds, fraction) = time.split_once('.').unwrap_or((time, "0"));

    let local_ms = parse_utc(&format!("{date}T{seconds}Z")).map_err(|_| Invalid)?;
    let local_ms = local_ms.saturating_add(milliseconds(fraction)?);

    let utc_ms = match zone.split_at_checked(1) {
        None => return Err(InstantError::NoOffset),
        Some(("Z" | "z", "")) => Some(local_ms),
        Some(("+", offset)) => local_ms.checked_sub(offset_ms(offset)?),
        Some(("-", offset)) => local_ms.checked_add(offset_ms(offset)?),
        Some(_) => None,
    };
    utc_ms.filter(|ms| *ms <= MAX_INSTANT_MS).ok_or(Invalid)
}

fn milliseconds(fraction: &str) -> Result<u64, InstantError> {
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(InstantError::Invalid);
    }
    let digits = fraction.trim_end_matches('0');
    if digits.len() > 3 {
        return Err(InstantError::TooPrecise);
    }
    format!("{digits:0<3}").parse().map_err(|_| InstantError::Invalid)
}

/// Parses `HH:MM`, which has the same range as a time of day.
fn offset_ms(offset: &str) -> Result<u64, InstantError> {
    parse_utc(&format!("1970-01-01T{offset}:00Z")).map_err(|_| InstantError::Invalid)
}
