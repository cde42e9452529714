//! The system's clocks; the only place that reads them.

use std::time::{SystemTime, UNIX_EPOCH};

#[cfg(debug_assertions)]
use super::ahead::ahead_ms;
use super::{ClockFault, Reading};

/// A release build is never ahead of the machine.
#[cfg(not(debug_assertions))]
const fn ahead_ms() -> Result<u64, ClockFault> {
    Ok(0)
}

/// Unix milliseconds, as the host says: for whoever dates something. A service judges by its [`Clock`](super::Clock).
///
/// # Errors
/// [`ClockFault::Unreadable`] if the wall clock stands before 1970.
pub fn wall_ms() -> Result<u64, ClockFault> {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|_| ClockFault::Unreadable)?;
    let wall_ms = u64::try_from(wall.as_millis()).map_err(|_| ClockFault::Unreadable)?;
    Ok(wall_ms.saturating_add(ahead_ms()?))
}

impl Reading {
    /// Asks the system.
    ///
    /// # Errors
    /// [`ClockFault::Unreadable`] if the wall clock stands before 1970.
    #[cfg(feature = "server")]
    pub fn take(boot: [u8; 16]) -> Result<Self, ClockFault> {
        let boot_clock = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
        let seconds = u64::try_from(boot_clock.tv_sec).map_err(|_| ClockFault::Unreadable)?;
        let millis =
            u64::try_from(boot_clock.tv_nsec / 1_000_000).map_err(|_| ClockFault::Unreadable)?;
        let boot_ms = seconds.saturating_mul(1_000).saturating_add(millis);
        Ok(Self { wall_ms: wall_ms()?, boot_ms: boot_ms.saturating_add(ahead_ms()?), boot })
    }

    /// The identity of this start of the kernel; zeros where the system does not tell, which no stored mark ever matches.
    #[must_use]
    pub fn kernel_boot() -> [u8; 16] {
        let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&digits, 16).unwrap_or_default().to_be_bytes()
    }
}

/// Refuses a time namespace that has moved the boot clock: the next start could move it by more, and delays would end early.
///
/// # Errors
/// [`ClockFault::Moved`].
pub fn check_namespace() -> Result<(), ClockFault> {
    // Systems without time namespaces have no such file.
    let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    if moves_boot_clock(&offsets) {
        return Err(ClockFault::Moved);
    }
    Ok(())
}

/// Whether the text of `timens_offsets` has anything but zeros for the boot clock: lines of a clock, seconds and nanoseconds.
fn moves_boot_clock(offsets: &str) -> bool {
    offsets.lines().any(|line| {
        let mut words = line.split_whitespace();
        words.next() == Some("boottime") && words.any(|offset| offset != "0")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_boot_clock_is_seen_and_a_moved_monotonic_one_is_no_matter() {
        assert!(!moves_boot_clock(""));
        assert!(!moves_boot_clock(
            "monotonic           0         0\nboottime            0         0\n"
        ));
        assert!(!moves_boot_clock(
            "monotonic       86400         0\nboottime            0         0\n"
        ));
        assert!(moves_boot_clock(
            "monotonic           0         0\nboottime       604800         0\n"
        ));
        assert!(moves_boot_clock(
            "monotonic           0         0\nboottime           -1 500000000\n"
        ));
    }

    #[test]
    fn the_boot_clock_of_this_machine_only_counts() {
        let boot = Reading::kernel_boot();
        let (first, second) = (Reading::take(boot).unwrap(), Reading::take(boot).unwrap());
        assert!(first.boot_ms <= second.boot_ms && first.boot == second.boot);
    }
}
