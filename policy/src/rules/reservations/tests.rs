#![expect(clippy::arithmetic_side_effects, reason = "test values are small")]

use proptest::prelude::*;

use super::*;
use crate::base::id::WalletId;
use crate::base::time::Period;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::scope_key::ScopeKey;

const DAY: Period = Period::from_ms(86_400_000);

fn debit(to: u8, amount: u64) -> Debit {
    Debit {
        wallet: WalletId::parse("hot").unwrap(),
        chain: Chain::SolanaDevnet,
        destination: Some(Address::from_bytes([to; 32])),
        asset: Asset::Native,
        amount: Amount::from_u64(amount),
    }
}

fn wallet(counted: CountedQuantity) -> LimitCounter {
    let scope =
        ScopeKey::Wallet { wallet: WalletId::parse("hot").unwrap(), asset: Some(Asset::Native) };
    LimitCounter::new(&scope, DAY, counted)
}

fn units(amount: u64) -> QuotaShare {
    QuotaShare::of(Amount::from_u64(amount), 1)
}

#[test]
fn a_signer_reserves_its_share_in_every_scope_even_without_a_limit() {
    let mut reservations = QuotaReservations::default();
    let reservation = QuotaReservation::of_debits(5_000, &[debit(9, 60), debit(8, 40)], 2);
    reservations.book([1; 32], [1; 32], reservation);
    assert_eq!(reservations.used(&wallet(CountedQuantity::Amounts), 0), units(50));
    assert_eq!(
        reservations.used(&wallet(CountedQuantity::Requests), 0),
        QuotaShare::of(Amount::from_u64(1), 2)
    );
    let to = |byte| ScopeKey::Destination {
        chain: Chain::SolanaDevnet,
        to: Address::from_bytes([byte; 32]),
        asset: Some(Asset::Native),
    };
    assert_eq!(
        reservations.used(&LimitCounter::new(&to(9), DAY, CountedQuantity::Amounts), 0),
        units(30)
    );
    assert_eq!(
        reservations.used(&LimitCounter::new(&to(7), DAY, CountedQuantity::Amounts), 0),
        QuotaShare::ZERO
    );
}

#[test]
fn a_limit_with_another_window_counts_explicit_shares() {
    let day = wallet(CountedQuantity::Amounts);
    let two = LimitCounter::named(
        day.scope(),
        Period::from_ms(2 * DAY.as_ms()),
        CountedQuantity::Amounts,
    );
    let two = two.unwrap();
    let vouched = |at_ms: u64, counter: &LimitCounter, amount: u64| QuotaReservation {
        at_ms,
        parts: BTreeMap::from([(counter.clone(), units(amount))]),
        ..QuotaReservation::default()
    };
    let mut reservations = QuotaReservations::default();
    reservations.book([1; 32], [1; 32], vouched(5_000, &day, 30));
    assert_eq!(reservations.used(&two, 0), units(30));
    reservations.book([2; 32], [2; 32], vouched(6_000, &two, 4));
    assert_eq!(reservations.used(&two, 0), units(34));
    reservations.give_back(&[1; 32]);
    assert_eq!(reservations.used(&two, 0), units(4));
}

#[test]
fn an_explicit_share_replaces_the_default_only_on_its_counter() {
    let mut reservations = QuotaReservations::default();
    let counter = wallet(CountedQuantity::Amounts);
    let mut reservation = QuotaReservation::of_debits(5_000, &[debit(9, 100)], 2);
    reservation.parts.insert(counter.clone(), units(7));
    reservations.book([1; 32], [1; 32], reservation.clone());
    reservations.book([2; 32], [2; 32], QuotaReservation::of_debits(6_000, &[debit(9, 10)], 2));
    assert_eq!(reservations.used(&counter, 0), units(12));
    let hour =
        LimitCounter::named(counter.scope(), Period::from_ms(3_600_000), CountedQuantity::Amounts)
            .unwrap();
    assert_eq!(reservations.used(&hour, 0), units(55));
    assert_eq!(
        reservations.used_beside(&counter, &[1; 32], &[1; 32], 0),
        (units(5), QuotaShare::ZERO)
    );
    assert_eq!(reservations.steps(&counter, 0, 1_000), [(5_999, units(7)), (6_999, units(5))]);
    reservations.give_back(&[1; 32]);
    assert_eq!((reservations.used(&counter, 0), reservations.used(&hour, 0)), (units(5), units(5)));
}

#[test]
fn conflicting_requests_count_as_the_largest_at_the_latest_time() {
    let mut reservations = QuotaReservations::default();
    let counter = wallet(CountedQuantity::Amounts);
    let pay = |at_ms, amount| QuotaReservation::of_debits(at_ms, &[debit(9, amount)], 2);
    reservations.book([1; 32], [9; 32], pay(5_000, 100));
    reservations.book([2; 32], [9; 32], pay(90_000, 60));
    assert_eq!(reservations.used(&counter, 80_000), units(50));
    assert_eq!(
        reservations.used_beside(&counter, &[2; 32], &[9; 32], 0),
        (QuotaShare::ZERO, units(50))
    );
    reservations.give_back(&[1; 32]);
    assert_eq!(reservations.used(&counter, 0), units(30));
    reservations.settle(&[2; 32]);
    assert_eq!(reservations.used(&counter, 0), units(30));
    reservations.give_back(&[2; 32]);
    assert_eq!(reservations.used(&counter, 0), units(30));
    reservations.forget_before(90_000 + 3_600_000);
    assert!(
        reservations.by_scope.is_empty()
            && reservations.by_counter.is_empty()
            && reservations.used(&counter, 0) == QuotaShare::ZERO
    );
}

#[test]
fn a_settled_request_still_counts_after_conflicting_ones_are_refunded() {
    let mut reservations = QuotaReservations::default();
    let counter = wallet(CountedQuantity::Amounts);
    let pay = |at_ms, amount| QuotaReservation::of_debits(at_ms, &[debit(9, amount)], 2);
    reservations.book([1; 32], [9; 32], pay(5_000, 100));
    reservations.book([2; 32], [9; 32], pay(6_000, 60));
    // The first request may have been signed, and the chain may accept it.
    reservations.settle(&[1; 32]);
    reservations.book([2; 32], [9; 32], pay(7_000, 60));
    assert_eq!(reservations.used(&counter, 0), units(50));
    assert_eq!(
        reservations.used_beside(&counter, &[2; 32], &[9; 32], 0),
        (QuotaShare::ZERO, units(50))
    );
    reservations.give_back(&[2; 32]);
    assert_eq!(reservations.used(&counter, 0), units(50));
    assert!(reservations.conflict_sets.is_empty() && reservations.live.is_empty());
}

proptest! {
    /// After any sequence of reservations and refunds, usage is at least that of a naive list, and
    /// includes at most one extra second.
    #[test]
    fn sums_agree_with_a_plain_list(
        steps in proptest::collection::vec((0_u64..9_000_000, 0_u8..6, 0_u64..100, 0_u8..4), 1..80), since in 0_u64..90_000_000,
    ) {
        let mut bookings = QuotaReservations::default();
        let mut plain = BTreeMap::new();
        let mut at = 0;
        let meter = wallet(CountedQuantity::Amounts);
        for (gap, request, amount, what) in steps {
            at += gap;
            if what == 0 {
                bookings.give_back(&[request; 32]);
                plain.remove(&request);
            } else {
                bookings.book([request; 32], [request; 32], QuotaReservation::of_debits(at, &[debit(9, amount)], 1));
                plain.insert(request, (at, amount));
            }
        }
        let sum = |since| units(plain.values().filter(|(at, _)| *at >= since).map(|(_, amount)| amount).sum());
        let used = bookings.used(&meter, since);
        prop_assert!(used >= sum(since) && used <= sum(since.saturating_sub(999)));
        let steps = bookings.steps(&meter, since, 60_000);
        let all = steps.iter().fold(QuotaShare::ZERO, |all, (_, part)| all.saturating_add(*part));
        prop_assert_eq!(all, used);
        prop_assert!(steps.iter().all(|(end, _)| *end >= since.saturating_sub(999)));
    }
}
