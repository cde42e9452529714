//! Keeps refusals from filling the disk: what repeats itself within a minute, and what goes beyond an allowance, is counted.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use quorate_audit::{Entry, Kind};

const WINDOW: Duration = Duration::from_secs(60);
/// Different entries of one class that are written after a quiet time.
const BURST: u32 = 128;
/// How many more each window allows.
const REFILL: u32 = 2;

/// Kind, event and code: words of this program, so there are few. A flood in one class hides nothing in another.
type Name = (Kind, Option<String>, Option<String>);

struct Class {
    allowance: u32,
    /// What was written in this window, by its bytes without the time, and how often it has come again.
    written: BTreeMap<Vec<u8>, (Entry, u64)>,
    /// How many found the allowance spent.
    others: u64,
}

pub(super) struct Folds {
    since: Instant,
    classes: BTreeMap<Name, Class>,
    folded: u64,
}

impl Folds {
    pub(super) const fn new(now: Instant) -> Self {
        Self { since: now, classes: BTreeMap::new(), folded: 0 }
    }

    pub(super) const fn folded(&self) -> u64 {
        self.folded
    }

    /// Whether an entry is to be written; otherwise it is counted.
    pub(super) fn admit(&mut self, entry: &Entry) -> bool {
        let word = |key| entry.text(key).map(str::to_owned);
        let name = (entry.kind.clone(), word("event"), word("code"));
        let class = self.classes.entry(name).or_insert_with(|| Class {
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

    /// The counts of a window that is over.
    pub(super) fn due(&mut self, now: Instant) -> Vec<Entry> {
        if now.saturating_duration_since(self.since) < WINDOW {
            return Vec::new();
        }
        self.since = now;
        for class in self.classes.values_mut() {
            class.allowance = class.allowance.saturating_add(REFILL).min(BURST);
        }
        self.counts()
    }

    /// Takes the counts out, as entries that lack their time.
    pub(super) fn counts(&mut self) -> Vec<Entry> {
        let mut counts = Vec::new();
        for ((kind, event, code), class) in &mut self.classes {
            let written = core::mem::take(&mut class.written).into_values();
            let repeated = written.filter(|(_, repeats)| *repeats > 0);
            counts.extend(repeated.map(|(entry, repeats)| entry.with("repeats", repeats)));
            let others = core::mem::take(&mut class.others);
            if others > 0 {
                let entry = Entry::new(kind.clone(), 0).with("event", event.clone());
                counts.push(entry.with("code", code.clone()).with("others", others));
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(code: &str, number: u32) -> Entry {
        Entry::new(Kind::VERDICT, number.into())
            .with("event", "refused")
            .with("code", code)
            .with("reason", format!("reason {}", number % 1_000))
    }

    #[test]
    fn a_flood_takes_few_entries_and_every_refusal_is_counted() {
        let mut now = Instant::now();
        let mut folds = Folds::new(now);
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
