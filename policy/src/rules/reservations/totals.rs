//! Compact per-scope totals of finished requests, for storage. Buckets grow with age.
//!
//! A *scope* selects the spending that a limit sums, and a *counter* adds a window and a quantity.
//! A node's reservation for a request has a default share in each scope, and may have a different,
//! *explicit* share on some counters. A *step* is a time bucket.

use std::collections::BTreeMap;

use super::{QuotaReservation, index_of, last_of_step, sums};
use crate::base::quota_share::QuotaShare;
use crate::rules::limit_counter::{CountedQuantity, LimitCounter};

/// The shortest step, 20 minutes. Sums younger than [`STEPS`] such steps keep their exact time.
const SHORTEST_MS: u64 = 1_200_000;
/// A step is at most `1 / STEPS` of its age.
const STEPS: u64 = 60;

/// Sums keyed by the last millisecond of their step.
pub type Steps = BTreeMap<u64, QuotaShare>;

/// The finalised reservations of one scope.
///
/// As a sum ages it moves to the end of its step, so a year needs about 600 entries. A window may
/// therefore count a sum for up to a sixtieth of its length too long, but never too briefly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Usage on counters without explicit shares: amounts, then request counts.
    pub unnamed: [Steps; 2],
    /// Usage on counters with explicit shares.
    pub named: BTreeMap<LimitCounter, Steps>,
}

/// Returns the time under which a sum of this age is stored.
fn bucket_time(at_ms: u64, now_ms: u64) -> u64 {
    let age_ms = now_ms.saturating_sub(at_ms);
    let is_old_enough_for = |step_ms: u64| age_ms >= step_ms.saturating_mul(STEPS);
    if !is_old_enough_for(SHORTEST_MS) {
        return at_ms;
    }

    let mut step_ms = SHORTEST_MS;
    while is_old_enough_for(step_ms.saturating_mul(2)) {
        step_ms = step_ms.saturating_mul(2);
    }
    last_of_step(at_ms, step_ms)
}

fn add(steps: &mut Steps, at_ms: u64, quota_share: QuotaShare) {
    if !quota_share.is_zero() {
        let sum = steps.entry(at_ms).or_default();
        *sum = sum.saturating_add(quota_share);
    }
}

impl Totals {
    /// Adds a reservation's shares in this scope.
    pub fn add(&mut self, scope: &str, reservation: &QuotaReservation) {
        // A counter gets its own steps with its first explicit share. They start as a copy of the
        // scope's, which have held its usage until now.
        for counter in reservation.parts.keys().filter(|counter| counter.scope() == scope) {
            if !self.named.contains_key(counter) {
                let before = self.unnamed.get(index_of(counter.counted()));
                let before = before.cloned().unwrap_or_default();
                self.named.insert(counter.clone(), before);
            }
        }

        let counted = [CountedQuantity::Amounts, CountedQuantity::Requests];
        for (steps, counted) in self.unnamed.iter_mut().zip(counted) {
            add(steps, reservation.at_ms, reservation.share_for_new_limit(scope, counted));
        }
        for (counter, steps) in &mut self.named {
            add(steps, reservation.at_ms, reservation.part(counter));
        }
    }

    /// Merges steps to the length appropriate at `now_ms`, and drops those that end before
    /// `forget_ms`.
    pub fn age(&mut self, now_ms: u64, forget_ms: u64) {
        for steps in self.unnamed.iter_mut().chain(self.named.values_mut()) {
            for (at_ms, quota_share) in core::mem::take(steps) {
                let at_ms = bucket_time(at_ms, now_ms);
                if at_ms >= forget_ms {
                    add(steps, at_ms, quota_share);
                }
            }
        }
    }

    fn steps_of(&self, counter: &LimitCounter) -> Option<&Steps> {
        let unnamed = || self.unnamed.get(index_of(counter.counted()));
        self.named.get(counter).or_else(unnamed)
    }

    /// Returns the usage of a counter of this scope since `since_ms`.
    #[must_use]
    pub fn used(&self, counter: &LimitCounter, since_ms: u64) -> QuotaShare {
        let steps = self.steps_of(counter).into_iter().flatten();
        let counted = steps.filter(|(at_ms, _)| sums::counts(**at_ms, since_ms));
        counted.fold(QuotaShare::ZERO, |all, (_, quota_share)| all.saturating_add(*quota_share))
    }

    /// Returns the usage in steps of `step_ms`, like
    /// [`QuotaReservations::steps`](crate::reservations::QuotaReservations::steps).
    #[must_use]
    pub fn steps(&self, counter: &LimitCounter, since_ms: u64, step_ms: u64) -> Steps {
        let mut found = Steps::new();
        for (at_ms, quota_share) in self.steps_of(counter).into_iter().flatten() {
            if sums::counts(*at_ms, since_ms) {
                add(&mut found, last_of_step(*at_ms, step_ms), *quota_share);
            }
        }
        found
    }
}

#[cfg(test)]
mod tests;
