//! Formats durations for messages about the clock.

use core::fmt;

/// A duration in milliseconds that displays rounded, in a suitable unit.
#[derive(Clone, Copy, Debug)]
pub struct RoundedDuration(pub u64);

impl fmt::Display for RoundedDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit_ms, name) = match self.0 {
            0..120_000 => (1_000, "s"),
            120_000..7_200_000 => (60_000, "min"),
            7_200_000..172_800_000 => (3_600_000, "h"),
            _ => (86_400_000_u64, "days"),
        };
        let rounded = self.0.saturating_add(unit_ms / 2).checked_div(unit_ms);
        write!(f, "{} {name}", rounded.unwrap_or_default())
    }
}
