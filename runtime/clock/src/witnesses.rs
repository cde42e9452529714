//! Time reports from peers.
//!
//! The reports corroborate the local wall clock, for example after it has jumped forward. They age
//! by the local boot clock, which counts from the kernel's start and cannot be set.

use std::collections::BTreeMap;

/// The lifetime of a report, in milliseconds. A wrong clock may have been corrected since.
const REPORT_LIFETIME_MS: u64 = 600_000;

/// One peer's report of its own clock.
#[derive(Clone, Copy, Debug)]
struct TimeReport {
    time_ms: u64,
    /// The time of receipt, on the boot clock.
    boot_ms: u64,
}

impl TimeReport {
    /// Returns a lower bound on the peer's current time, or `None` if the report has expired.
    fn extrapolate(&self, boot_ms: u64) -> Option<u64> {
        let since_ms = boot_ms.checked_sub(self.boot_ms)?;
        (since_ms < REPORT_LIFETIME_MS).then(|| self.time_ms.saturating_add(since_ms))
    }
}

/// The times that peers have signed, or reported over an authenticated link.
#[derive(Clone, Debug, Default)]
pub struct Witnesses {
    reports: BTreeMap<[u8; 32], TimeReport>,
}

impl Witnesses {
    /// Records a peer's report. The caller must authenticate peers and bound their number.
    /// `boot_ms` is the local boot clock.
    pub fn hear(&mut self, who: [u8; 32], time_ms: u64, boot_ms: u64) {
        let before = self.reports.get(&who).and_then(|report| report.extrapolate(boot_ms));
        // An old signature can be replayed at any time, so keep the later report.
        if before.is_none_or(|before| before < time_ms) {
            self.reports.insert(who, TimeReport { time_ms, boot_ms });
        }
    }

    /// Returns the latest time that at least `enough` peers have reached. If `enough` exceeds the
    /// number of faulty peers, an honest clock has reached it.
    #[must_use]
    pub fn time(&self, enough: u16, boot_ms: u64) -> Option<u64> {
        let times = self.reports.values();
        let mut times: Vec<u64> = times.filter_map(|report| report.extrapolate(boot_ms)).collect();
        times.sort_unstable_by(|left, right| right.cmp(left));

        let index = usize::from(enough).checked_sub(1)?;
        times.get(index).copied()
    }
}
