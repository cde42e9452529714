//! Tests of the clock with synthetic samples.

use std::assert_matches;

use super::*;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
const SECOND: u64 = 1_000;
const BOOT: [u8; 16] = [7; 16];

fn clock(stored: Option<ClockCheckpoint>, reading: ClockSample) -> Clock {
    Clock::resume(ClockLimits::default(), stored, reading)
}

fn at(wall_ms: u64, boot_ms: u64) -> ClockSample {
    ClockSample::new(wall_ms, boot_ms, BOOT)
}

/// A sample taken after a reboot.
fn rebooted(wall_ms: u64, boot_ms: u64) -> ClockSample {
    ClockSample::new(wall_ms, boot_ms, [8; 16])
}

#[test]
fn ordinary_time_passes_on_every_scale() {
    let mut clock = clock(None, at(1_000_000, 50));
    let now = clock.now(at(1_010_000, 10_050)).unwrap();
    assert_eq!(now, Now::new(1_010_000, 1_010_000));
    assert_eq!(clock.wait(), None);
}

#[test]
fn out_of_phase_ticks_lose_no_time() {
    // Two thousand samples a second, from clocks whose millisecond ticks are out of phase.
    let mut clock = clock(None, at(100 * HOUR, 0));
    let mut now = Now::new(0, 0);
    for half in 0..20_000 {
        now = clock.now(at(100 * HOUR + half / 2, half.div_ceil(2))).unwrap();
    }
    assert_eq!(now.witnessed_ms, 100 * HOUR + 10_000);
    assert!(now.certain_ms >= now.wall_ms - 1);
}

#[test]
fn a90_large_backward_step_is_a_fault_and_small_one_is_waited_out() {
    let mut clock = clock(None, at(10 * HOUR, 0));
    assert_eq!(clock.now(at(10 * HOUR - 1_500, 10)).unwrap().wall_ms, 10 * HOUR);
    assert_eq!(clock.now(at(10 * HOUR - 3_000, 20)), Err(ClockFault::Backward { by_ms: 3_000 }));
    // The stored checkpoint survives a restart.
    let mut again = Clock::resume(
        ClockLimits::default(),
        Some(clock.mark()),
        at(10 * HOUR - 48 * HOUR / 10, 30),
    );
    assert_matches!(again.now(at(5 * HOUR, 30)), Err(ClockFault::Backward { .. }));
}

#[test]
fn a90_forward_jump_is_a_fault_until_that_much_time_has_passed() {
    let mut clock = clock(None, at(100 * HOUR, 0));
    let fault = clock.now(at(148 * HOUR, 1_000)).unwrap_err();
    assert_eq!(fault, ClockFault::Forward { by_ms: 48 * HOUR - 1_000 });
    // A restart of the process under the same kernel sees the same jump.
    let mut again =
        Clock::resume(ClockLimits::default(), Some(clock.mark()), at(148 * HOUR, 2_000));
    assert_matches!(again.now(at(148 * HOUR, 2_000)), Err(ClockFault::Forward { .. }));
    // Once corrected, the clock is accepted again.
    assert_eq!(clock.now(at(100 * HOUR + 5_000, 5_000)).unwrap().witnessed_ms, 100 * HOUR + 5_000);
    // If left wrong, it is accepted once real time reaches the claimed time. Only elapsed time is
    // witnessed.
    assert!(clock.now(at(200 * HOUR, 6_000)).is_err());
    assert!(clock.now(at(250 * HOUR, 50 * HOUR)).is_err());
    let now = clock.now(at(300 * HOUR, 100 * HOUR)).unwrap();
    assert_eq!(now.wall_ms, 300 * HOUR);
    assert_eq!(now.witnessed_ms, 200 * HOUR);
}

#[test]
fn a90_many_small_jumps_add_up_and_never_count_as_witnessed() {
    let mut clock = clock(None, at(100 * HOUR, 0));
    let mut last = Ok(Now::new(0, 0));
    for step in 1..=10 {
        last = clock.now(at(100 * HOUR + step * HOUR / 5, step));
        if last.is_err() {
            break;
        }
    }
    assert_matches!(last, Err(ClockFault::Forward { .. }));
    assert!(clock.mark().witnessed_ms <= 100 * HOUR + 10);
    assert!(clock.mark().certain_ms <= 100 * HOUR + 10);
}

#[test]
fn a90_reboot_counts_no_witnessed_time() {
    let mut clock = clock(None, at(100 * HOUR, 500));
    clock.now(at(101 * HOUR, HOUR + 500)).unwrap();
    let stored = Some(clock.mark());
    let mut again = Clock::resume(ClockLimits::default(), stored, rebooted(149 * HOUR, 10));
    let now = again.now(rebooted(149 * HOUR + 1_000, 1_010)).unwrap();
    assert_eq!((now.wall_ms, now.witnessed_ms), (149 * HOUR + 1_000, 101 * HOUR + 1_000));
    assert_eq!(now.on_wall(101 * HOUR), 149 * HOUR);
    assert_eq!(now.witnessed(149 * HOUR), 101 * HOUR);
    // A wall clock that was set back across the reboot is rejected.
    let mut back = Clock::resume(ClockLimits::default(), stored, rebooted(53 * HOUR, 10));
    assert_matches!(back.now(rebooted(53 * HOUR, 20)), Err(ClockFault::Backward { .. }));
}

#[test]
fn clock_that_was_ahead_at_boot_is_trusted_once_corrected() {
    let first = clock(None, at(100 * HOUR, 0));
    let ahead = rebooted(108 * HOUR, 10 * SECOND);
    let mut clock = clock(Some(first.mark()), ahead);
    let now = clock.now(rebooted(108 * HOUR + SECOND, 11 * SECOND)).unwrap();
    assert_eq!(now.wall_ms, 108 * HOUR + SECOND);
    assert_eq!(now.certain_ms, 100 * HOUR + SECOND, "only one clock supports a later time");
    // Eight seconds later the clock is corrected. The reboot really took ten minutes, not eight
    // hours.
    let now = clock.now(rebooted(100 * HOUR + 600_000, 18 * SECOND)).unwrap();
    assert_eq!(now.wall_ms, 100 * HOUR + 600_000);
    assert_eq!(now.witnessed_ms, 100 * HOUR + 8 * SECOND);
    assert_eq!(clock.wait(), None);
}

#[test]
fn forward_step_is_allowed_shortly_after_boot() {
    let first = clock(None, at(100 * HOUR, 0));
    // The clock resumed from its time at shutdown and is three days behind.
    let mut clock = clock(Some(first.mark()), rebooted(100 * HOUR, 5 * SECOND));
    clock.now(rebooted(100 * HOUR + SECOND, 6 * SECOND)).unwrap();
    let now = clock.now(rebooted(172 * HOUR, 14 * SECOND)).unwrap();
    assert_eq!(now.witnessed_ms, 100 * HOUR + 9 * SECOND);
    // After the grace period a forward step is a fault.
    let late = clock.now(rebooted(300 * HOUR, 11 * 60 * SECOND));
    assert_matches!(late, Err(ClockFault::Forward { .. }));
}

#[test]
fn time_is_certain_after_ten_minutes_with_peers_or_a_day_alone() {
    let others = |clock: &mut Clock, reading: ClockSample| {
        let others_ms = Some(reading.wall_ms - 40);
        clock.now_among(reading, others_ms).unwrap().certain_ms
    };
    let first = clock(None, at(100 * HOUR, 0));
    let start = rebooted(200 * HOUR, 0);
    let mut among = clock(Some(first.mark()), start);
    assert_eq!(others(&mut among, start), 100 * HOUR);
    let soon = rebooted(200 * HOUR + 599_999, 599_999);
    assert_eq!(others(&mut among, soon), 100 * HOUR + 599_999);
    let later = rebooted(200 * HOUR + 600_000, 600_000);
    assert_eq!(others(&mut among, later), 200 * HOUR + 600_000 - 40);
    // Peers cannot raise the certain time above the local clock.
    let mut alone = clock(Some(first.mark()), start);
    let now = alone.now_among(later, Some(500 * HOUR)).unwrap();
    assert_eq!(now.certain_ms, 200 * HOUR + 600_000);

    let mut alone = clock(Some(first.mark()), start);
    let now = alone.now(rebooted(200 * HOUR + DAY - 1, DAY - 1)).unwrap();
    assert_eq!(now.certain_ms, 100 * HOUR + DAY - 1);
    let now = alone.now(rebooted(200 * HOUR + DAY, DAY)).unwrap();
    assert_eq!(now.certain_ms, 200 * HOUR + DAY);
    // From now on it may not go back by more than the tolerance.
    let back = alone.now(rebooted(200 * HOUR, DAY + SECOND));
    assert_eq!(back, Err(ClockFault::Backward { by_ms: DAY }));
}

#[test]
fn clock_step_restarts_the_wait_for_certainty() {
    let first = clock(None, at(100 * HOUR, 0));
    let mut clock = clock(Some(first.mark()), rebooted(208 * HOUR, 0));
    clock.now(rebooted(208 * HOUR + 500_000, 500_000)).unwrap();
    // Set back by eight hours, while the peers' clocks are still wrong.
    let right = rebooted(200 * HOUR + 610_000, 610_000);
    let now = clock.now_among(right, Some(208 * HOUR)).unwrap();
    assert_eq!(now.certain_ms, 100 * HOUR + 610_000);
}

#[test]
fn paused_machine_is_trusted_when_peers_confirm_its_clock() {
    let mut clock = clock(None, at(100 * HOUR, 0));
    let later = at(103 * HOUR, SECOND);
    assert!(clock.now(later).is_err());
    let wait = clock.wait().unwrap();
    assert_eq!((wait.since_ms, wait.until_ms), (103 * HOUR, 106 * HOUR - SECOND));
    assert!(clock.now_among(later, Some(102 * HOUR)).is_err());
    let now = clock.now_among(later, Some(103 * HOUR - 60_000)).unwrap();
    assert_eq!(now.witnessed_ms, 100 * HOUR + SECOND);
}

#[test]
fn fault_reports_its_start_and_end() {
    let mut clock = clock(None, at(100 * HOUR, 0));
    clock.now(at(99 * HOUR, SECOND)).unwrap_err();
    clock.now(at(99 * HOUR + 60_000, 61 * SECOND)).unwrap_err();
    let wait = clock.wait().unwrap();
    assert_eq!(wait.since_ms, 99 * HOUR);
    assert_eq!(wait.until_ms, 100 * HOUR - 2_000);
    assert_eq!(wait.fault.to_string(), "the wall clock is 59 min behind the last confirmed time");
    assert!(clock.now(at(wait.until_ms - 1, HOUR)).is_err());
    assert!(clock.now(at(wait.until_ms, HOUR)).is_ok());
}

#[test]
fn operator_confirmation_shortens_no_delay() {
    let mut clock = clock(None, at(108 * HOUR, SECOND));
    let right = at(100 * HOUR, 60 * SECOND);
    assert!(clock.now(right).is_err());
    clock.settle(right, at(100 * HOUR + SECOND, 61 * SECOND)).unwrap();
    let now = clock.now(at(100 * HOUR + SECOND, 61 * SECOND)).unwrap();
    assert_eq!(now.wall_ms, 100 * HOUR + SECOND);
    assert_eq!(now.witnessed_ms, 108 * HOUR + 60 * SECOND, "the elapsed time");
    assert_eq!(now.on_wall(now.witnessed_ms), now.wall_ms);
    assert_eq!(now.witnessed(now.wall_ms), now.witnessed_ms);
    // A request that expired by the wrong clock may have been cancelled, so it stays expired. New
    // requests are unaffected.
    assert!(now.forgotten.may_have(99 * HOUR, 108 * HOUR));
    assert!(!now.forgotten.may_have(99 * HOUR, 108 * HOUR + 1));
    assert!(!now.forgotten.may_have(101 * HOUR, 102 * HOUR));
    // A clock that jumped ahead is confirmed in the same way.
    let jumped = at(150 * HOUR, 62 * SECOND);
    assert!(clock.now(jumped).is_err());
    clock.settle(jumped, jumped).unwrap();
    let now = clock.now(jumped).unwrap();
    assert_eq!(now.wall_ms, 150 * HOUR);
    assert_eq!(now.witnessed_ms, 108 * HOUR + 61 * SECOND);
    assert!(now.forgotten.may_have(99 * HOUR, 108 * HOUR));
}

#[test]
fn operator_confirmation_applies_once_and_only_to_an_unchanged_clock() {
    let mut clock = clock(None, at(108 * HOUR, SECOND));
    let said = at(100 * HOUR, 60 * SECOND);
    let before = clock.mark();
    assert_eq!(clock.settle(rebooted(100 * HOUR, 60 * SECOND), said), Err(SettleFault::Restarted));
    assert_eq!(
        clock.settle(at(100 * HOUR, 61 * SECOND), said),
        Err(SettleFault::Restarted),
        "from the future"
    );
    assert_eq!(
        clock.settle(said, at(90 * HOUR, 60 * SECOND)),
        Err(SettleFault::Set { by_ms: 10 * HOUR })
    );
    assert_eq!(clock.mark(), before);
    clock.settle(said, said).unwrap();
    let stored = ClockCheckpoint::decode(&clock.mark().encode()).unwrap();
    let later = at(100 * HOUR + SECOND, 61 * SECOND);
    let mut again = Clock::resume(ClockLimits::default(), Some(stored), later);
    assert_eq!(again.settle(said, later), Err(SettleFault::Used));
}

#[test]
fn peer_time_requires_enough_recent_reports() {
    let mut others = Witnesses::default();
    assert_eq!(others.time(1, 0), None);
    others.hear([1; 32], 100 * HOUR, 0);
    others.hear([2; 32], 500 * HOUR, 0);
    assert_eq!(others.time(2, 0), Some(100 * HOUR));
    assert_eq!(others.time(3, 0), None);
    // Reports advance with the boot clock, and an older report does not replace a newer one.
    others.hear([1; 32], 99 * HOUR, 5 * SECOND);
    assert_eq!(others.time(2, 5 * SECOND), Some(100 * HOUR + 5 * SECOND));
    // A report expires after ten minutes, because a wrong clock may have been corrected.
    assert_eq!(others.time(1, 600_000), None);
    others.hear([2; 32], 101 * HOUR, 600_000);
    assert_eq!(others.time(1, 600_000), Some(101 * HOUR));
    assert_eq!(others.time(0, 600_000), None);
}

#[test]
fn checkpoint_encoding_is_canonical_and_reads_the_old_format() {
    let plain = clock(None, at(1, 2)).mark();
    assert_eq!(plain.encode().len(), 40);
    let mut settled = clock(None, at(108 * HOUR, SECOND));
    let said = at(100 * HOUR, 60 * SECOND);
    settled.settle(said, said).unwrap();
    for mark in [plain, settled.mark()] {
        let bytes = mark.encode();
        assert_eq!(ClockCheckpoint::decode(&bytes), Ok(mark));
        assert_eq!(ClockCheckpoint::decode(&bytes[1..]), Err(MalformedMark));
        assert_eq!(ClockCheckpoint::decode(&[bytes.as_slice(), &[0]].concat()), Err(MalformedMark));
    }
    // The long form is invalid if its extra fields have their derived values.
    let mut long = plain.encode();
    for number in [plain.certain_ms, plain.steady_ms, 0, 0, 0] {
        long.extend(number.to_be_bytes());
    }
    assert_eq!(ClockCheckpoint::decode(&long), Err(MalformedMark));
    // An earlier version was down for eight hours. Only one clock supported the wall time that it
    // stored.
    let mut stored = Vec::new();
    for number in [108 * HOUR, 100 * HOUR, SECOND] {
        stored.extend(number.to_be_bytes());
    }
    stored.extend(BOOT);
    let stored = ClockCheckpoint::decode(&stored).unwrap();
    let mut clock = Clock::resume(ClockLimits::default(), Some(stored), at(100 * HOUR, SECOND));
    assert!(clock.now(at(100 * HOUR + SECOND, 2 * SECOND)).is_ok());
}
