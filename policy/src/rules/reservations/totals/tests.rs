#![expect(clippy::arithmetic_side_effects, reason = "test values are small")]

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::base::amount::Amount;
use crate::base::time::Period;
use crate::rules::reservations::{QuotaReservations, Share};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const SCOPE: &str = "wallet/hot/native";

fn units(amount: u64) -> QuotaShare {
    QuotaShare::of(Amount::from_u64(amount), 1)
}

fn meter(days: u64) -> LimitCounter {
    LimitCounter::named(SCOPE, Period::from_ms(days * DAY_MS), CountedQuantity::Amounts).unwrap()
}

/// A default share of `amount`, plus an optional explicit share on the one-day counter.
fn booking(at_ms: u64, amount: u64, quota_share: Option<u64>) -> QuotaReservation {
    let share = Share { amounts: units(amount), requests: units(1) };
    QuotaReservation {
        at_ms,
        shares: BTreeMap::from([(SCOPE.to_owned(), share)]),
        parts: quota_share.map(|quota_share| (meter(1), units(quota_share))).into_iter().collect(),
    }
}

#[test]
fn steps_grow_with_age_and_a_sum_moves_to_the_end_of_its_step() {
    let mut totals = Totals::default();
    totals.add(SCOPE, &booking(5 * MINUTE_MS, 3, None));
    totals.add(SCOPE, &booking(25 * MINUTE_MS, 4, None));
    let ends = |totals: &Totals| totals.unnamed[0].keys().copied().collect::<Vec<_>>();
    totals.age(10 * HOUR_MS, 0);
    assert_eq!(ends(&totals), [5 * MINUTE_MS, 25 * MINUTE_MS]);
    // Steps of 20 minutes from 20 hours on, of 40 from 40 hours on.
    totals.age(30 * HOUR_MS, 0);
    assert_eq!(ends(&totals), [20 * MINUTE_MS - 1, 40 * MINUTE_MS - 1]);
    totals.age(50 * HOUR_MS, 0);
    assert_eq!(ends(&totals), [40 * MINUTE_MS - 1]);
    assert_eq!(totals.used(&meter(7), 39 * MINUTE_MS), units(7));
    assert_eq!(totals.used(&meter(7), 40 * MINUTE_MS), QuotaShare::ZERO);
    let steps = totals.steps(&meter(7), 0, HOUR_MS);
    assert_eq!(steps, BTreeMap::from([(HOUR_MS - 1, units(7))]));
    totals.age(50 * HOUR_MS, 40 * MINUTE_MS);
    assert_eq!(totals, Totals::default());
}

#[test]
fn a_counter_with_an_explicit_share_includes_earlier_reservations() {
    let mut totals = Totals::default();
    totals.add(SCOPE, &booking(1_000, 10, None));
    totals.add(SCOPE, &booking(2_000, 10, Some(4)));
    totals.add(SCOPE, &booking(3_000, 10, None));
    assert_eq!(totals.used(&meter(1), 0), units(24));
    assert_eq!(totals.used(&meter(2), 0), units(30));
}

proptest! {
    /// A reservation moved to the totals counts at least as long as before, and at most a sixtieth
    /// of its age longer.
    #[test]
    fn reservations_moved_to_totals_count_at_least_as_long(
        all in proptest::collection::vec((0..400 * DAY_MS, 1..9_u64, proptest::option::of(0..9_u64)), 1..40),
        over in 0..40_usize,
        days in 1..366_u64,
    ) {
        let now_ms = 400 * DAY_MS;
        let mut whole = QuotaReservations::default();
        let mut rest = QuotaReservations::default();
        let mut totals = Totals::default();
        for (number, (at_ms, amount, part)) in (0_u8..).zip(&all) {
            let name = [number; 32];
            for bookings in [&mut whole, &mut rest] {
                bookings.book(name, name, booking(*at_ms, *amount, *part));
            }
            if usize::from(number) < over {
                rest.settle(&name);
            }
        }
        let closed = rest.take_closed();
        prop_assert_eq!(closed.len(), over.min(all.len()));
        for (_, booking) in &closed {
            totals.add(SCOPE, booking);
        }
        rest.hand_over(closed.iter().map(|(_, booking)| booking));
        totals.age(now_ms, 0);
        for meter in [meter(1), meter(days)] {
            let since_ms = now_ms - meter.window().as_ms();
            let used = rest.used(&meter, since_ms).saturating_add(totals.used(&meter, since_ms));
            prop_assert!(used >= whole.used(&meter, since_ms));
            let earlier_ms = since_ms.saturating_sub(meter.window().as_ms() / 59 + 1_000);
            prop_assert!(used <= whole.used(&meter, earlier_ms));
        }
        if over >= all.len() {
            prop_assert!(rest.by_scope.is_empty() && rest.by_counter.is_empty());
        }
    }
}
