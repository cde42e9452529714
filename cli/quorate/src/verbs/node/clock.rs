//! Formats clock faults for status output.

use quorate_policy::time::format_utc;
use quorate_proto::v1::ClockState;
use serde_json::{Value, json};

use crate::output::printable;

/// Describes a service's clock fault, with its start and latest end.
pub(crate) fn describe(clock: &ClockState) -> String {
    let mut text = printable(&clock.fault);
    if clock.since_ms > 0 {
        text.push_str(&format!(", since {}", format_utc(clock.since_ms)));
    }
    if clock.until_ms > 0 {
        text.push_str(&format!(", until {} at the latest", format_utc(clock.until_ms)));
    }
    text
}

/// The clock fault as JSON.
pub(crate) fn object(clock: Option<&ClockState>) -> Value {
    clock.map_or(Value::Null, |clock| {
        json!({"fault": clock.fault, "since_ms": clock.since_ms, "until_ms": clock.until_ms})
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_fault_is_described_with_its_times() {
        let mut clock = ClockState {
            fault: "the wall clock is 8 h behind\u{1b}[2K".to_owned(),
            since_ms: 1_796_083_200_000,
            until_ms: 1_796_112_000_000,
        };
        assert_eq!(
            describe(&clock),
            "the wall clock is 8 h behind[2K, since 2026-12-01T00:00:00Z, until 2026-12-01T08:00:00Z at the latest"
        );
        (clock.since_ms, clock.until_ms) = (0, 0);
        assert_eq!(describe(&clock), "the wall clock is 8 h behind[2K");
    }
}
