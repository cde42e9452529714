//! Sums by time, from which single entries can be taken out again.

use crate::part::Part;

/// Entries of one second are one sum.
const SECOND_MS: u64 = 1_000;
/// Seconds of one hour are added up beforehand, so that a window of a year takes thousands of steps and not millions.
const HOUR: u64 = 3_600;

/// What was booked in each second that has something, and in each hour; oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Sums {
    seconds: Vec<(u64, Part)>,
    hours: Vec<(u64, Part)>,
}

const fn second(at_ms: u64) -> u64 {
    match at_ms.checked_div(SECOND_MS) {
        Some(second) => second,
        None => 0,
    }
}

const fn hour(second: u64) -> u64 {
    match second.checked_div(HOUR) {
        Some(hour) => hour,
        None => 0,
    }
}

/// Whether what was booked at a moment counts since another one: seconds count whole.
pub(super) const fn counts(at_ms: u64, since_ms: u64) -> bool {
    second(at_ms) >= second(since_ms)
}

/// The sum of a time, made if there is none.
fn sum_at(sums: &mut Vec<(u64, Part)>, at: u64) -> Option<&mut Part> {
    let place = sums.partition_point(|(other, _)| *other < at);
    if sums.get(place).is_none_or(|(other, _)| *other != at) {
        sums.insert(place, (at, Part::ZERO));
    }
    sums.get_mut(place).map(|(_, sum)| sum)
}

impl Sums {
    fn change(&mut self, at_ms: u64, change: impl Fn(Part) -> Part) {
        let second = second(at_ms);
        for (sums, at) in [(&mut self.seconds, second), (&mut self.hours, hour(second))] {
            if let Some(sum) = sum_at(sums, at) {
                *sum = change(*sum);
            }
        }
    }

    pub(super) fn add(&mut self, at_ms: u64, part: Part) {
        if !part.is_zero() {
            self.change(at_ms, |sum| sum.saturating_add(part));
        }
    }

    /// Takes out what was added. A sum that had no end keeps having none.
    pub(super) fn remove(&mut self, at_ms: u64, part: Part) {
        if !part.is_zero() {
            self.change(at_ms, |sum| sum.saturating_sub(part));
        }
    }

    /// Forgets the times at which nothing is left.
    pub(super) fn tidy(&mut self) {
        self.seconds.retain(|(_, part)| !part.is_zero());
        self.hours.retain(|(_, part)| !part.is_zero());
    }

    /// Everything since a moment; its second counts whole.
    pub(super) fn since(&self, since_ms: u64) -> Part {
        let first = second(since_ms);
        let whole = hour(first).saturating_add(1);
        let seconds = self.seconds.partition_point(|(at, _)| *at < first);
        let seconds = self.seconds.iter().skip(seconds);
        let seconds = seconds.take_while(|(at, _)| hour(*at) < whole);
        let hours = self.hours.partition_point(|(at, _)| *at < whole);
        let hours = self.hours.iter().skip(hours);
        let all = seconds.chain(hours).map(|(_, part)| *part);
        all.fold(Part::ZERO, Part::saturating_add)
    }

    /// When something was booked since a moment, in milliseconds.
    pub(super) fn times(&self, since_ms: u64) -> impl Iterator<Item = u64> {
        let first = second(since_ms);
        let place = self.seconds.partition_point(|(at, _)| *at < first);
        let all = self.seconds.iter().skip(place);
        let all = all.filter(|(_, part)| !part.is_zero());
        all.map(|(at, _)| at.saturating_mul(SECOND_MS))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.seconds.is_empty()
    }

    /// Forgets all hours that end before a moment.
    pub(super) fn forget_before(&mut self, at_ms: u64) {
        let first = hour(second(at_ms));
        self.seconds.retain(|(at, _)| hour(*at) >= first);
        self.hours.retain(|(at, _)| *at >= first);
    }
}
