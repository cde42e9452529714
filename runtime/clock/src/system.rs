//! Access to the system clocks. No other module reads them.

use std::time::{SystemTime, UNIX_EPOCH};

#[cfg(debug_assertions)]
use super::ahead::ahead_ms;
use super::{ClockFault, ClockSample};

/// Release builds have no clock offset.
#[cfg(not(debug_assertions))]
const fn ahead_ms() -> Result<u64, ClockFault> {
    Ok(0)
}

/// Returns the host's wall clock in Unix milliseconds, for timestamps. Services make decisions by
/// their [`Clock`](super::Clock) instead.
///
/// # Errors
/// [`ClockFault::Unreadable`] if the wall clock is before 1970.
pub fn wall_ms() -> Result<u64, ClockFault> {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|_| ClockFault::Unreadable)?;
    let wall_ms = u64::try_from(wall.as_millis()).map_err(|_| ClockFault::Unreadable)?;
    Ok(wall_ms.saturating_add(ahead_ms()?))
}

#[cfg(all(feature = "boot-clock", target_os = "linux"))]
fn boot_clock_ms() -> Option<u64> {
    let since_boot = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    u64::try_from(std::time::Duration::try_from(since_boot).ok()?.as_millis()).ok()
}

/// Delays rest on Linux's boot clock and boot id, so no service decides anything elsewhere.
#[cfg(all(feature = "boot-clock", not(target_os = "linux")))]
const fn boot_clock_ms() -> Option<u64> {
    None
}

impl ClockSample {
    /// Samples the system clocks.
    ///
    /// # Errors
    /// [`ClockFault::Unreadable`] if the wall clock is before 1970, or the system is not Linux.
    #[cfg(feature = "boot-clock")]
    pub fn take(boot: [u8; 16]) -> Result<Self, ClockFault> {
        let boot_ms = boot_clock_ms().ok_or(ClockFault::Unreadable)?;
        Ok(Self { wall_ms: wall_ms()?, boot_ms: boot_ms.saturating_add(ahead_ms()?), boot })
    }

    /// Returns the kernel's boot id, or zeros if it is unavailable. Zeros never match a stored
    /// checkpoint.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "the kernel bounds the files under /proc")]
    pub fn kernel_boot() -> [u8; 16] {
        let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&digits, 16).unwrap_or_default().to_be_bytes()
    }
}

/// Rejects a time namespace that offsets the boot clock. A larger offset at the next start would
/// end delays early.
///
/// # Errors
/// [`ClockFault::Moved`].
#[expect(clippy::disallowed_methods, reason = "the kernel bounds the files under /proc")]
pub fn check_namespace() -> Result<(), ClockFault> {
    // Systems without time namespaces have no such file.
    let offsets = std::fs::read_to_string("/proc/self/timens_offsets").unwrap_or_default();
    if moves_boot_clock(&offsets) {
        return Err(ClockFault::Moved);
    }
    Ok(())
}

/// Returns whether `timens_offsets` has a non-zero offset for the boot clock. Each line has a clock
/// name, seconds and nanoseconds.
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
    fn boot_clock_offset_is_detected_and_monotonic_offset_ignored() {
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
    fn boot_clock_is_monotonic() {
        let boot = ClockSample::kernel_boot();
        let first = ClockSample::take(boot).unwrap();
        let second = ClockSample::take(boot).unwrap();
        assert!(first.boot_ms <= second.boot_ms && first.boot == second.boot);
    }
}
