//! Trusted time for a service.
//!
//! The host's administrator can set the wall clock, but not the boot clock. A [`Clock`] checks
//! both against the last stored checkpoint ([`ClockCheckpoint`]) and derives three times:
//!
//! | time | behaviour | used for |
//! |---|---|---|
//! | wall | follows the host's clock, also backwards, but never below the certain time | creation and expiry times |
//! | witnessed | advances with the boot clock and never goes back; downtime of the machine does not count | delays, windows, locks |
//! | certain | a confirmed lower bound on the real time; never ahead of the wall clock | the floor of wall time; deciding what may be pruned |
//!
//! A clock that was temporarily wrong therefore blocks nothing once it is corrected, and setting it
//! shortens no delay. State that expired only by a wrong clock is not pruned, so cancellations and
//! refunds made by then stay in effect.
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

#[cfg(debug_assertions)]
pub mod ahead;
pub(crate) mod checkpoint;
mod rounded;
pub(crate) mod sample;
mod system;
mod witnesses;

use quorate_policy::{evaluate::MAX_SKEW_MS, records::Moment};

pub use self::checkpoint::{ClockCheckpoint, ExpiredRange, MalformedMark};
pub use self::rounded::RoundedDuration;
pub use self::sample::ClockSample;
pub use self::system::{check_namespace, wall_ms};
pub use self::witnesses::Witnesses;

/// The time, in milliseconds, for which the wall clock must track the boot clock before it becomes
/// certain, if enough peers agree. Machines that boot together may all be wrong until their clocks
/// are synchronised.
const CERTAIN_WITH_PEERS_MS: u64 = 600_000;

/// The same period without enough peers.
const CERTAIN_ALONE_MS: u64 = 86_400_000;

/// The grace period after boot, in milliseconds, during which a forward step counts as initial
/// clock synchronisation.
const SYNC_GRACE_MS: u64 = 600_000;

/// Tolerances for the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockLimits {
    /// The maximum lag behind the certain time, in milliseconds.
    pub backward_ms: u64,
    /// The maximum lead over the elapsed time, in milliseconds.
    pub forward_ms: u64,
}

impl ClockLimits {
    /// Creates limits.
    #[must_use]
    pub const fn new(backward_ms: u64, forward_ms: u64) -> Self {
        Self { backward_ms, forward_ms }
    }
}

impl Default for ClockLimits {
    fn default() -> Self {
        Self::new(2_000, 3_600_000)
    }
}

/// A trusted point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Now {
    /// Unix milliseconds. Goes back with the host's clock, never before `certain_ms`.
    pub wall_ms: u64,
    /// Witnessed milliseconds; never goes back, never faster than real time.
    pub witnessed_ms: u64,
    /// The certain time, in Unix milliseconds. State that expired before it may be pruned.
    pub certain_ms: u64,
    /// Requests that were pruned but no longer appear expired.
    pub forgotten: ExpiredRange,
}

impl Now {
    /// A moment at which the wall clock is certain.
    #[must_use]
    pub const fn new(wall_ms: u64, witnessed_ms: u64) -> Self {
        Self { wall_ms, witnessed_ms, certain_ms: wall_ms, forgotten: ExpiredRange::NOTHING }
    }

    /// Converts a witnessed time to the current wall-clock scale.
    #[must_use]
    pub const fn on_wall(&self, witnessed_ms: u64) -> u64 {
        rescale(witnessed_ms, self.witnessed_ms, self.wall_ms)
    }

    /// The reverse of [`Self::on_wall`].
    #[must_use]
    pub const fn witnessed(&self, wall_ms: u64) -> u64 {
        rescale(wall_ms, self.wall_ms, self.witnessed_ms)
    }
}

impl From<Now> for Moment {
    fn from(now: Now) -> Self {
        Self { wall_ms: now.wall_ms, witnessed_ms: now.witnessed_ms }
    }
}

/// Converts a time between scales. `from` and `to` are the same instant on both.
const fn rescale(ms: u64, from: u64, to: u64) -> u64 {
    if from <= to {
        ms.saturating_add(to.saturating_sub(from))
    } else {
        ms.saturating_sub(from.saturating_sub(to))
    }
}

/// The reason that the clock is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClockFault {
    /// The wall clock is behind the certain time.
    #[error("the wall clock is {} behind the last confirmed time", RoundedDuration(*.by_ms))]
    Backward {
        /// The lag, in milliseconds.
        by_ms: u64,
    },
    /// The wall clock advanced faster than the boot clock.
    #[error("the wall clock is {} ahead of the elapsed time", RoundedDuration(*.by_ms))]
    Forward {
        /// The lead, in milliseconds.
        by_ms: u64,
    },
    /// A time namespace offsets the boot clock, and the offset could change at the next start.
    #[error(
        "this time namespace offsets the boot clock (/proc/self/timens_offsets); start the service in the host's time namespace"
    )]
    Moved,
    /// The system gave no usable time.
    #[error("the system clock is unreadable or set before 1970")]
    Unreadable,
    /// The vmclock device, which detects VM snapshots, is unusable.
    #[error("snapshots.vmclock gives no generation counter: {0}")]
    Vmclock(std::io::ErrorKind),
    /// The kernel log, which detects VM snapshots, is unreadable.
    #[error("snapshots.kernel_log cannot be read: {0}")]
    KernelLog(std::io::ErrorKind),
    /// The clock offset for tests is invalid.
    #[cfg(debug_assertions)]
    #[error("QUORATE_CLOCK_AHEAD: {0}")]
    Ahead(quorate_policy::time::TimeError),
}

/// A clock fault with its start and latest end, by the host's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wait {
    /// The fault.
    pub fault: ClockFault,
    /// The wall time at which the fault was first seen, in Unix milliseconds.
    pub since_ms: u64,
    /// The wall time by which the clock is trusted again unless it is set, in Unix milliseconds.
    pub until_ms: u64,
}

/// The reason that an operator's confirmation of the clock was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SettleFault {
    /// The confirmation predates the current boot.
    #[error("it was issued before the last reboot")]
    Restarted,
    /// This confirmation, or a later one, was already applied.
    #[error("it, or a later one, was already applied")]
    Used,
    /// The clock was set after the confirmation.
    #[error("the clock was changed by {} after it was issued", RoundedDuration(*.by_ms))]
    Set {
        /// The size of the step, in milliseconds.
        by_ms: u64,
    },
}

/// Validates clock samples against the last checkpoint.
#[derive(Clone, Debug)]
pub struct Clock {
    limits: ClockLimits,
    checkpoint: ClockCheckpoint,
    /// The net amount by which the wall clock has outrun the boot clock in this process, since a
    /// large step was last accepted.
    lead_ms: u64,
    /// The end of the synchronisation grace period, on the boot clock.
    grace_until_ms: u64,
    /// While the wall clock is too far ahead: the boot time at which real time reaches the time it
    /// claimed.
    held_until_ms: Option<u64>,
    /// The fault of the last sample, if that sample was rejected.
    wait: Option<Wait>,
}

impl Clock {
    /// Starts from the stored checkpoint, or from the first sample if the store is new.
    ///
    /// Within one boot, the boot clock measures the downtime of the process. After a reboot the gap
    /// is unknown: the wall clock is accepted but not certain, and no witnessed time is counted for
    /// the gap.
    #[must_use]
    pub fn resume(
        limits: ClockLimits,
        stored: Option<ClockCheckpoint>,
        sample: ClockSample,
    ) -> Self {
        let (checkpoint, grace_until_ms) = match stored {
            None => (ClockCheckpoint::new(sample), 0),
            // Only the process has restarted. A boot id of zeros is unknown, so it never matches.
            Some(checkpoint)
                if checkpoint.boot == sample.boot
                    && checkpoint.boot != [0; 16]
                    && checkpoint.boot_ms <= sample.boot_ms =>
            {
                (checkpoint, 0)
            }
            // The machine has rebooted, or may have.
            Some(checkpoint) => (
                ClockCheckpoint {
                    wall_ms: checkpoint.certain_ms.max(sample.wall_ms),
                    boot_ms: sample.boot_ms,
                    boot: sample.boot,
                    steady_ms: sample.boot_ms,
                    settled_ms: 0,
                    ..checkpoint
                },
                sample.boot_ms.saturating_add(SYNC_GRACE_MS),
            ),
        };
        Self { limits, checkpoint, lead_ms: 0, grace_until_ms, held_until_ms: None, wait: None }
    }

    /// Validates a sample without input from peers.
    ///
    /// # Errors
    /// [`ClockFault`]; the checkpoint is then unchanged.
    pub fn now(&mut self, sample: ClockSample) -> Result<Now, ClockFault> {
        self.now_among(sample, None)
    }

    /// Validates a sample. `others_ms` is the time that enough peers have reached; see
    /// [`Witnesses::time`].
    ///
    /// # Errors
    /// [`ClockFault`]; the checkpoint is then unchanged.
    pub fn now_among(
        &mut self,
        sample: ClockSample,
        others_ms: Option<u64>,
    ) -> Result<Now, ClockFault> {
        match self.validate(&sample, others_ms) {
            Ok(()) => {
                self.wait = None;
                self.advance(&sample, others_ms);
                Ok(self.trusted_now())
            }
            Err((fault, until_ms)) => {
                let since_ms = self.wait.map_or(sample.wall_ms, |wait| wait.since_ms);
                self.wait = Some(Wait { fault, since_ms, until_ms });
                Err(fault)
            }
        }
    }

    /// Accepts a sample, or returns the fault and the wall time at which it ends.
    fn validate(
        &mut self,
        sample: &ClockSample,
        others_ms: Option<u64>,
    ) -> Result<(), (ClockFault, u64)> {
        let certain_ms = self.checkpoint.certain_ms;
        let tolerance_ms = self.limits.backward_ms;
        let by_ms = certain_ms.saturating_sub(sample.wall_ms);
        if by_ms > tolerance_ms {
            let until_ms = certain_ms.saturating_sub(tolerance_ms);
            return Err((ClockFault::Backward { by_ms }, until_ms));
        }

        // The lead accumulates, so that many small forward steps count like one large step.
        let lead_ms = self
            .lead_ms
            .saturating_add(sample.wall_ms)
            .saturating_sub(self.expected_wall_ms(sample));
        if lead_ms <= self.limits.forward_ms {
            self.lead_ms = lead_ms;
            self.held_until_ms = None;
            return Ok(());
        }

        // A larger lead is accepted only if peers confirm it, during the grace period after a
        // reboot, or once as much time has passed as the clock skipped.
        let others_agree =
            others_ms.is_some_and(|others| sample.wall_ms <= others.saturating_add(MAX_SKEW_MS));
        let until_ms =
            *self.held_until_ms.get_or_insert_with(|| sample.boot_ms.saturating_add(lead_ms));
        if !others_agree && sample.boot_ms >= self.grace_until_ms && sample.boot_ms < until_ms {
            let left_ms = until_ms.saturating_sub(sample.boot_ms);
            let fault = ClockFault::Forward { by_ms: lead_ms };
            return Err((fault, sample.wall_ms.saturating_add(left_ms)));
        }

        self.lead_ms = 0;
        self.held_until_ms = None;
        Ok(())
    }

    /// Returns the wall time extrapolated from the checkpoint with the boot clock.
    fn expected_wall_ms(&self, sample: &ClockSample) -> u64 {
        let passed_ms = sample.boot_ms.saturating_sub(self.checkpoint.boot_ms);
        self.checkpoint.wall_ms.saturating_add(passed_ms)
    }

    /// Advances the checkpoint to an accepted sample.
    fn advance(&mut self, sample: &ClockSample, others_ms: Option<u64>) {
        let before = self.checkpoint;
        let tolerance_ms = self.limits.backward_ms;
        let passed_ms = sample.boot_ms.saturating_sub(before.boot_ms);

        // A step in either direction restarts the period for which the clock has been steady.
        if sample.wall_ms.abs_diff(self.expected_wall_ms(sample)) > tolerance_ms {
            self.checkpoint.steady_ms = sample.boot_ms;
        }

        let checkpoint = &mut self.checkpoint;
        // After a small backward step, wall time stands still until the clock catches up. It
        // follows a larger step, down to the certain time, because only this clock supported the
        // later time.
        let is_small = before.wall_ms.saturating_sub(sample.wall_ms) <= tolerance_ms;
        let floor_ms = if is_small { before.wall_ms } else { before.certain_ms };
        checkpoint.wall_ms = sample.wall_ms.max(floor_ms);
        checkpoint.boot_ms = sample.boot_ms.max(before.boot_ms);
        checkpoint.witnessed_ms = before.witnessed_ms.saturating_add(passed_ms);

        // The certain time advances with the boot clock. It catches up with the wall clock only
        // after that clock has been steady for long enough.
        let confirmed_ms = match sample.boot_ms.saturating_sub(checkpoint.steady_ms) {
            CERTAIN_ALONE_MS.. => checkpoint.wall_ms,
            CERTAIN_WITH_PEERS_MS.. => others_ms.unwrap_or_default(),
            _ => 0,
        };
        let extrapolated_ms = before.certain_ms.saturating_add(passed_ms);
        checkpoint.certain_ms = extrapolated_ms.max(confirmed_ms).min(checkpoint.wall_ms);
    }

    const fn trusted_now(&self) -> Now {
        Now {
            wall_ms: self.checkpoint.wall_ms,
            witnessed_ms: self.checkpoint.witnessed_ms,
            certain_ms: self.checkpoint.certain_ms,
            forgotten: self.checkpoint.forgotten,
        }
    }

    /// Applies an operator's confirmation that the host's clock was correct at the sample `said`.
    /// The clock must not have been set since.
    ///
    /// Wall time then follows the host, whether earlier or later. Witnessed time is unchanged, so
    /// no delay is shortened, and requests that expired by the previous clock stay expired.
    ///
    /// # Errors
    /// [`SettleFault`]; nothing changes then.
    pub fn settle(&mut self, said: ClockSample, sample: ClockSample) -> Result<(), SettleFault> {
        let is_same_boot = said.boot == sample.boot && said.boot != [0; 16];
        if !is_same_boot {
            return Err(SettleFault::Restarted);
        }
        let since_ms = sample.boot_ms.checked_sub(said.boot_ms).ok_or(SettleFault::Restarted)?;
        if said.boot_ms <= self.checkpoint.settled_ms {
            return Err(SettleFault::Used);
        }

        let by_ms = sample.wall_ms.abs_diff(said.wall_ms.saturating_add(since_ms));
        if by_ms > self.limits.backward_ms {
            return Err(SettleFault::Set { by_ms });
        }

        let before = self.checkpoint;
        let passed_ms = sample.boot_ms.saturating_sub(before.boot_ms);
        self.checkpoint = ClockCheckpoint {
            witnessed_ms: before.witnessed_ms.saturating_add(passed_ms),
            settled_ms: said.boot_ms,
            forgotten: before.forgotten,
            ..ClockCheckpoint::new(sample)
        };

        // The state of requests that expired before the old certain time may have been pruned, so
        // setting the clock back must not revive them.
        if sample.wall_ms < before.certain_ms {
            self.checkpoint.forgotten = ExpiredRange {
                made_ms: sample.wall_ms.saturating_add(MAX_SKEW_MS),
                ended_ms: before.forgotten.ended_ms.max(before.certain_ms),
            };
        }

        self.lead_ms = 0;
        self.held_until_ms = None;
        self.grace_until_ms = 0;
        self.wait = None;
        Ok(())
    }

    /// Returns the fault of the last sample, or `None` if it was accepted.
    #[must_use]
    pub const fn wait(&self) -> Option<Wait> {
        self.wait
    }

    /// Extrapolates the last trusted wall time with the boot clock, for timers that keep running
    /// during a clock fault.
    #[must_use]
    pub fn estimate(&self, sample: &ClockSample) -> u64 {
        self.expected_wall_ms(sample)
    }

    /// Returns the checkpoint to store.
    #[must_use]
    pub const fn mark(&self) -> ClockCheckpoint {
        self.checkpoint
    }
}

#[cfg(test)]
mod tests;
