//! Formats the age of a key's shares and their next refresh.
//!
//! In a [`KeyInfo`], a time of 0 means that it is not set.

use quorate_policy::time::format_utc;
use quorate_proto::{
    states::{KeyStatus, Stateful as _},
    v1::KeyInfo,
};
use serde_json::{Value, json};

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// Formats a duration in its largest unit, such as `3 d`, rounded down.
fn format_duration(ms: u64) -> String {
    match ms {
        DAY.. => format!("{} d", ms / DAY),
        HOUR.. => format!("{} h", ms / HOUR),
        MINUTE.. => format!("{} min", ms / MINUTE),
        _ => format!("{} s", ms / SECOND),
    }
}

/// The age of the active shares; `None` for a key that is not active.
pub(super) fn of(key: &KeyInfo, now_ms: u64) -> Option<u64> {
    (key.since_ms != 0).then(|| now_ms.saturating_sub(key.since_ms))
}

/// The age and the next refresh in one short phrase, for a list.
pub(super) fn short(key: &KeyInfo, now_ms: u64) -> String {
    let Some(age) = of(key, now_ms) else {
        return "-".to_owned();
    };
    let next = if key.is(KeyStatus::Retired) || key.refresh_due_ms == 0 {
        "no refresh set".to_owned()
    } else if key.refresh_overdue || key.refresh_due_ms <= now_ms {
        "refresh OVERDUE".to_owned()
    } else {
        format!("refresh in {}", format_duration(key.refresh_due_ms.saturating_sub(now_ms)))
    };
    format!("{} old, {next}", format_duration(age))
}

/// The age and the next refresh as lines, for `key show`.
pub(super) fn lines(key: &KeyInfo, now_ms: u64) -> String {
    let Some(age) = of(key, now_ms) else {
        return String::new();
    };

    let next = if key.is(KeyStatus::Retired) {
        "never: the key is retired".to_owned()
    } else if key.refresh_due_ms == 0 {
        "manual only; set refresh_every on a wallet of this key to refresh automatically".to_owned()
    } else {
        let due = format_utc(key.refresh_due_ms);
        let every = format_duration(key.refresh_every_ms);
        if key.refresh_overdue || key.refresh_due_ms <= now_ms {
            format!(
                "OVERDUE since {due} (every {every}): see `quorate proposal list --ended` for why"
            )
        } else {
            let left = format_duration(key.refresh_due_ms.saturating_sub(now_ms));
            format!("{due}, in {left} (every {every})")
        }
    };

    let mut text = format!(
        "created     {}\nshares from {} ({} old)\nrefresh     {next}\n",
        format_utc(key.created_ms),
        format_utc(key.since_ms),
        format_duration(age)
    );
    if key.imported {
        text.push_str("imported    yes: anyone who kept a copy can sign alone\n");
    }
    if !key.order.is_empty() {
        text.push_str(&format!("order       {} is in progress\n", hex::encode(&key.order)));
    }
    text
}

/// The age and the next refresh as JSON. Times are Unix milliseconds, or null if unset.
pub(super) fn object(key: &KeyInfo, now_ms: u64) -> Value {
    let time = |ms: u64| (ms != 0).then_some(ms);
    json!({
        "created_ms": time(key.created_ms), "since_ms": time(key.since_ms), "age_ms": of(key, now_ms),
        "refresh_every_ms": time(key.refresh_every_ms), "refresh_due_ms": time(key.refresh_due_ms),
        "refresh_overdue": key.refresh_overdue, "imported": key.imported,
        "order": (!key.order.is_empty()).then(|| hex::encode(&key.order)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(since_ms: u64, every_ms: u64) -> KeyInfo {
        KeyInfo {
            state: "active".to_owned(),
            since_ms,
            refresh_every_ms: every_ms,
            refresh_due_ms: if every_ms == 0 { 0 } else { since_ms.saturating_add(every_ms) },
            ..KeyInfo::default()
        }
    }

    #[test]
    fn the_list_shows_age_and_next_refresh() {
        let (since, now) = (1_000_000, 1_000_000 + 3 * DAY + 5);
        assert_eq!(short(&key(since, 0), now), "3 d old, no refresh set");
        assert_eq!(short(&key(since, 7 * DAY), now), "3 d old, refresh in 3 d");
        assert_eq!(short(&key(since, 2 * DAY), now), "3 d old, refresh OVERDUE");
        assert_eq!(short(&key(0, 0), now), "-", "not active yet");
        let retired = KeyInfo { state: "retired".to_owned(), ..key(since, 7 * DAY) };
        assert_eq!(short(&retired, now), "3 d old, no refresh set");
    }

    #[test]
    fn durations_round_down_to_their_largest_unit() {
        assert_eq!(format_duration(0), "0 s");
        assert_eq!(format_duration(59_999), "59 s");
        assert_eq!(format_duration(MINUTE), "1 min");
        assert_eq!(format_duration(HOUR - 1), "59 min");
        assert_eq!(format_duration(47 * HOUR), "1 d");
    }

    #[test]
    fn key_show_gives_the_next_step() {
        let now = 1_000_000 + 3 * DAY;
        assert!(lines(&key(1_000_000, 0), now).contains("refresh_every"));
        assert!(lines(&key(1_000_000, DAY), now).contains("OVERDUE since 1970-01-02T00:16:40Z"));
        assert!(lines(&key(1_000_000, 4 * DAY), now).contains("in 1 d (every 4 d)"));
        assert_eq!(object(&key(1_000_000, 0), now)["age_ms"], 3 * DAY);
    }
}
