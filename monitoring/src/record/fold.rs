//! Limits the rate of audit entries, so that refusals cannot fill the disk. Repeats within a
//! minute, and entries beyond an allowance, are *folded*: they are only counted, and the counts are
//! written later.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use quorate_audit::{AuditEntry, Kind};

const WINDOW: Duration = Duration::from_secs(60);
/// The number of distinct entries per class that may be written after a quiet period.
const BURST: u32 = 128;
/// The allowance added per window.
const REFILL: u32 = 2;

/// The key of a class: kind, event and code. This program defines them, so they are few. A flood in
/// one class does not suppress another.
type ClassKey = (Kind, Option<String>, Option<String>);

struct Class {
    allowance: u32,
    /// The entries written in this window, keyed by their bytes without the time, with their repeat
    /// counts.
    written: BTreeMap<Vec<u8>, (AuditEntry, u64)>,
    /// The number of entries suppressed because the allowance was used up.
    others: u64,
}

pub(super) struct RateLimiter {
    since: Instant,
    classes: BTreeMap<ClassKey, Class>,
    folded: u64,
}

impl RateLimiter {
    pub(super) const fn new(now: Instant) -> Self {
        Self { since: now, classes: BTreeMap::new(), folded: 0 }
    }

    pub(super) const fn folded(&self) -> u64 {
        self.folded
    }

    /// Returns whether to write an entry. Otherwise it is counted.
    pub(super) fn admit(&mut self, entry: &AuditEntry) -> bool {
        let detail = |key| entry.text(key).map(str::to_owned);
        let class_key = (entry.kind.clone(), detail("event"), detail("code"));
        let class = self.classes.entry(class_key).or_insert_with(|| Class {
            allowance: BURST,
            written: BTreeMap::new(),
            others: 0,
        });

        let mut timeless = entry.clone();
        timeless.at_ms = 0;
        let bytes = timeless.to_bytes();

        if let Some((_, repeats)) = class.written.get_mut(&bytes) {
            *repeats = repeats.saturating_add(1);
        } else if let Some(left) = class.allowance.checked_sub(1) {
            class.allowance = left;
            class.written.insert(bytes, (timeless, 0));
            return true;
        } else {
            class.others = class.others.saturating_add(1);
        }

        self.folded = self.folded.saturating_add(1);
        false
    }

    /// Returns the summary entries if the window has ended, and starts a new one.
    pub(super) fn due(&mut self, now: Instant) -> Vec<AuditEntry> {
        if now.saturating_duration_since(self.since) < WINDOW {
            return Vec::new();
        }
        self.since = now;
        for class in self.classes.values_mut() {
            class.allowance = class.allowance.saturating_add(REFILL).min(BURST);
        }
        self.counts()
    }

    /// Drains the counts into summary entries. The caller sets their time.
    pub(super) fn counts(&mut self) -> Vec<AuditEntry> {
        let mut counts = Vec::new();
        for ((kind, event, code), class) in &mut self.classes {
            let written = core::mem::take(&mut class.written).into_values();
            let repeated = written.filter(|(_, repeats)| *repeats > 0);
            counts.extend(repeated.map(|(entry, repeats)| entry.with("repeats", repeats)));

            let others = core::mem::take(&mut class.others);
            if others > 0 {
                let entry = AuditEntry::new(kind.clone(), 0).with("event", event.clone());
                counts.push(entry.with("code", code.clone()).with("others", others));
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(code: &str, number: u32) -> AuditEntry {
        AuditEntry::new(Kind::VERDICT, number.into())
            .with("event", "refused")
            .with("code", code)
            .with("reason", format!("reason {}", number % 1_000))
    }

    #[test]
    fn a_flood_takes_few_entries_and_every_refusal_is_counted() {
        let mut now = Instant::now();
        let mut folds = RateLimiter::new(now);
        for allowed in [BURST, REFILL, REFILL] {
            let written = (0..3_000).filter(|number| folds.admit(&refusal("malformed", *number)));
            assert_eq!(u32::try_from(written.count()), Ok(allowed));
            assert!(folds.admit(&refusal("denied", 1)), "another class has room");
            assert!(folds.due(now).is_empty());
            now = now.checked_add(WINDOW).unwrap();
            let counts = folds.due(now);
            let sum = |key: &str| -> u64 {
                let numbers = counts.iter().filter_map(|entry| entry.details.get(key));
                numbers.map(|number| number.as_u64().unwrap()).sum()
            };
            let allowed = u64::from(allowed);
            assert_eq!(u64::try_from(counts.len()), Ok(allowed + 1));
            assert_eq!(sum("repeats"), 2 * allowed);
            assert_eq!(sum("others"), 3_000 - 3 * allowed);
        }
        assert_eq!(folds.folded(), u64::from(9_000 - BURST - 2 * REFILL));
    }
}
