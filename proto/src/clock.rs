//! Which time a service believes.
//!
//! The wall clock can be set by whoever holds the host; the boot clock cannot, it only counts. A [`Clock`] holds both against the last
//! [`Mark`] that was stored, and tells three times:
//!
//! | time | what it does | what goes by it |
//! |---|---|---|
//! | wall | follows the host's clock, and goes back with it as far as the later time was not certain | when something was made and when it ends |
//! | witnessed | runs with the boot clock, never back; what passes while the machine is off does not count | delays, windows, locks |
//! | certain | has come for sure; never ahead of the wall clock | how far that may go back, and what may be forgotten |
//!
//! So a clock that was wrong for a while stops nothing once it is right again, and setting it shortens no wait. What had ended by a wrong
//! clock alone was not forgotten: what had been withdrawn or given back by then stays so.

#[cfg(debug_assertions)]
pub mod ahead;
mod mark;
mod system;
mod witnesses;

use core::fmt;

use quorate_policy::{evaluate::MAX_SKEW_MS, records::Moment};

pub use self::mark::{Forgotten, MalformedMark, Mark};
pub use self::system::{check_namespace, wall_ms};
pub use self::witnesses::Witnesses;

/// How long the wall clock has kept step with the boot clock before it is certain, where enough others say the same, in milliseconds.
/// Machines that start together may all be wrong until their clocks are set.
const AMONG_OTHERS_MS: u64 = 600_000;

/// The same where too few others say anything.
const ALONE_MS: u64 = 86_400_000;

/// How long after a start of the machine its clock is still being set, in milliseconds: a step ahead counts as what it said at the start.
const SETTING_MS: u64 = 600_000;

/// When the wall clock is believed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockLimits {
    /// How far the wall clock may fall behind the time that is certain, in milliseconds.
    pub backward_ms: u64,
    /// How far the wall clock may run ahead of the time that really passed, in milliseconds.
    pub forward_ms: u64,
}

impl ClockLimits {
    /// These limits.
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

/// Both clocks at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reading {
    /// Unix milliseconds, as the host says.
    pub wall_ms: u64,
    /// Milliseconds since the kernel started, suspended time included.
    pub boot_ms: u64,
    /// Which start of the kernel `boot_ms` counts from.
    pub boot: [u8; 16],
}

impl Reading {
    /// Puts a reading together; [`Reading::take`] asks the system.
    #[must_use]
    pub const fn new(wall_ms: u64, boot_ms: u64, boot: [u8; 16]) -> Self {
        Self { wall_ms, boot_ms, boot }
    }
}

/// A believed moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Now {
    /// Unix milliseconds. Goes back with the host's clock, never before `certain_ms`.
    pub wall_ms: u64,
    /// Witnessed milliseconds; never goes back, never faster than real time.
    pub witnessed_ms: u64,
    /// The time that has come for sure, unix milliseconds: what ended before it may be forgotten.
    pub certain_ms: u64,
    /// What was forgotten and seems not to have ended yet.
    pub forgotten: Forgotten,
}

impl Now {
    /// A moment at which the wall clock is certain.
    #[must_use]
    pub const fn new(wall_ms: u64, witnessed_ms: u64) -> Self {
        Self { wall_ms, witnessed_ms, certain_ms: wall_ms, forgotten: Forgotten::NOTHING }
    }

    /// Where a moment that was stored in witnessed time lies on today's wall clock.
    #[must_use]
    pub const fn on_wall(&self, witnessed_ms: u64) -> u64 {
        moved(witnessed_ms, self.witnessed_ms, self.wall_ms)
    }

    /// The reverse of [`Self::on_wall`].
    #[must_use]
    pub const fn witnessed(&self, wall_ms: u64) -> u64 {
        moved(wall_ms, self.wall_ms, self.witnessed_ms)
    }
}

impl From<Now> for Moment {
    fn from(now: Now) -> Self {
        Self { wall_ms: now.wall_ms, witnessed_ms: now.witnessed_ms }
    }
}

/// A time on another scale; `from` and `to` are the same moment on both.
const fn moved(ms: u64, from: u64, to: u64) -> u64 {
    if from <= to {
        ms.saturating_add(to.saturating_sub(from))
    } else {
        ms.saturating_sub(from.saturating_sub(to))
    }
}

/// A length of time in milliseconds, for people: rounded, in the unit that suits it.
#[derive(Clone, Copy, Debug)]
pub struct About(pub u64);

impl fmt::Display for About {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (unit_ms, name) = match self.0 {
            0..120_000 => (1_000, "s"),
            120_000..7_200_000 => (60_000, "min"),
            7_200_000..172_800_000 => (3_600_000, "h"),
            _ => (86_400_000_u64, "days"),
        };
        let rounded = self.0.saturating_add(unit_ms / 2).checked_div(unit_ms);
        write!(f, "{} {name}", rounded.unwrap_or_default())
    }
}

/// Why the time is not believed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClockFault {
    /// The wall clock stands before the time that is certain.
    #[error("the wall clock is {} behind the time that has certainly come", About(*.by_ms))]
    Backward {
        /// How far behind.
        by_ms: u64,
    },
    /// The wall clock runs ahead of the time that passed.
    #[error("the wall clock is {} ahead of the time that really passed", About(*.by_ms))]
    Forward {
        /// How far ahead.
        by_ms: u64,
    },
    /// A time namespace has moved the boot clock, and the next start could move it again.
    #[error(
        "the boot clock is moved in this time namespace (/proc/self/timens_offsets); start the service in the host's own one"
    )]
    Moved,
    /// The system gave no usable time.
    #[error("the system clock cannot be read, or stands before 1970")]
    Unreadable,
    /// The device that is to tell of snapshots does not.
    #[error("snapshots.vmclock gives no generation counter: {0}")]
    Vmclock(std::io::ErrorKind),
    /// The log that is to tell of snapshots does not.
    #[error("snapshots.kernel_log cannot be read: {0}")]
    KernelLog(std::io::ErrorKind),
    /// A test has not said how far the clocks are to be ahead.
    #[cfg(debug_assertions)]
    #[error("QUORATE_CLOCK_AHEAD: {0}")]
    Ahead(quorate_policy::time::TimeError),
}

/// That the time is not believed, and how long that may last, by the host's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wait {
    /// Why.
    pub fault: ClockFault,
    /// What the clock said when this was first seen, unix milliseconds.
    pub since_ms: u64,
    /// What it will say when it is believed again at the latest, if nobody sets it, unix milliseconds.
    pub until_ms: u64,
}

/// Why the word of an operator about the clock does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SettleFault {
    /// It was given before the machine started.
    #[error("it was given before this start of the machine")]
    Restarted,
    /// It, or a later one, was taken up before.
    #[error("it, or a later one, was taken up before")]
    Used,
    /// The clock says something else by now than it would if it had run on.
    #[error("the clock was set by {} after it was given", About(*.by_ms))]
    Set {
        /// By how much.
        by_ms: u64,
    },
}

/// Judges readings against the last mark.
#[derive(Clone, Debug)]
pub struct Clock {
    limits: ClockLimits,
    mark: Mark,
    /// How far the wall clock has run ahead of the boot clock in this run, over all readings.
    lead_ms: u64,
    /// Until when, on the boot clock, the machine's clock is still being set.
    setting_until_ms: u64,
    /// While the wall clock is too far ahead: the boot time at which the time it claims will really have come.
    held_until_ms: Option<u64>,
    wait: Option<Wait>,
}

impl Clock {
    /// Starts from the stored mark, or from the first reading of a new store.
    ///
    /// Under the same start of the kernel the boot clock tells how much time passed while the process was away. After a
    /// start of the machine nothing tells: the wall clock is taken and is not certain, and no witnessed time is counted for the gap.
    #[must_use]
    pub fn resume(limits: ClockLimits, stored: Option<Mark>, reading: Reading) -> Self {
        let (mark, setting_until_ms) = match stored {
            None => (Mark::new(reading), 0),
            Some(mark)
                if mark.boot == reading.boot
                    && mark.boot != [0; 16]
                    && mark.boot_ms <= reading.boot_ms =>
            {
                (mark, 0)
            }
            Some(mark) => (
                Mark {
                    wall_ms: mark.certain_ms.max(reading.wall_ms),
                    boot_ms: reading.boot_ms,
                    boot: reading.boot,
                    steady_ms: reading.boot_ms,
                    settled_ms: 0,
                    ..mark
                },
                reading.boot_ms.saturating_add(SETTING_MS),
            ),
        };
        Self { limits, mark, lead_ms: 0, setting_until_ms, held_until_ms: None, wait: None }
    }

    /// Judges a reading, without the word of others.
    ///
    /// # Errors
    /// [`ClockFault`]; the mark does not move then.
    pub fn now(&mut self, reading: Reading) -> Result<Now, ClockFault> {
        self.now_among(reading, None)
    }

    /// Judges a reading. `others_ms` is the time that enough others have reached, see [`Witnesses::time`].
    ///
    /// # Errors
    /// [`ClockFault`]; the mark does not move then.
    pub fn now_among(
        &mut self,
        reading: Reading,
        others_ms: Option<u64>,
    ) -> Result<Now, ClockFault> {
        match self.judge(&reading, others_ms) {
            Ok(()) => {
                self.wait = None;
                self.follow(&reading, others_ms);
                Ok(self.believed())
            }
            Err((fault, until_ms)) => {
                let since_ms = self.wait.map_or(reading.wall_ms, |wait| wait.since_ms);
                self.wait = Some(Wait { fault, since_ms, until_ms });
                Err(fault)
            }
        }
    }

    /// Takes or refuses a reading; with a refusal, until when it stands.
    fn judge(
        &mut self,
        reading: &Reading,
        others_ms: Option<u64>,
    ) -> Result<(), (ClockFault, u64)> {
        let (certain_ms, slack_ms) = (self.mark.certain_ms, self.limits.backward_ms);
        let by_ms = certain_ms.saturating_sub(reading.wall_ms);
        if by_ms > slack_ms {
            let until_ms = certain_ms.saturating_sub(slack_ms);
            return Err((ClockFault::Backward { by_ms }, until_ms));
        }
        let lead_ms =
            self.lead_ms.saturating_add(reading.wall_ms).saturating_sub(self.expected(reading));
        if lead_ms <= self.limits.forward_ms {
            (self.lead_ms, self.held_until_ms) = (lead_ms, None);
            return Ok(());
        }
        let others_agree =
            others_ms.is_some_and(|others| reading.wall_ms <= others.saturating_add(MAX_SKEW_MS));
        let until_ms =
            *self.held_until_ms.get_or_insert_with(|| reading.boot_ms.saturating_add(lead_ms));
        if !others_agree && reading.boot_ms >= self.setting_until_ms && reading.boot_ms < until_ms {
            let left_ms = until_ms.saturating_sub(reading.boot_ms);
            let fault = ClockFault::Forward { by_ms: lead_ms };
            return Err((fault, reading.wall_ms.saturating_add(left_ms)));
        }
        (self.lead_ms, self.held_until_ms) = (0, None);
        Ok(())
    }

    /// What the wall clock would say if it had kept step since the mark.
    fn expected(&self, reading: &Reading) -> u64 {
        let passed_ms = reading.boot_ms.saturating_sub(self.mark.boot_ms);
        self.mark.wall_ms.saturating_add(passed_ms)
    }

    /// Moves the mark to a reading that is believed.
    fn follow(&mut self, reading: &Reading, others_ms: Option<u64>) {
        let (before, slack_ms) = (self.mark, self.limits.backward_ms);
        let passed_ms = reading.boot_ms.saturating_sub(before.boot_ms);
        if reading.wall_ms.abs_diff(self.expected(reading)) > slack_ms {
            self.mark.steady_ms = reading.boot_ms;
        }
        let mark = &mut self.mark;
        // A small step back is waited out; a larger one is taken, since nothing but this clock has said the later time.
        let is_small = before.wall_ms.saturating_sub(reading.wall_ms) <= slack_ms;
        let least_ms = if is_small { before.wall_ms } else { before.certain_ms };
        mark.wall_ms = reading.wall_ms.max(least_ms);
        mark.boot_ms = reading.boot_ms.max(before.boot_ms);
        mark.witnessed_ms = before.witnessed_ms.saturating_add(passed_ms);
        let borne_out_ms = match reading.boot_ms.saturating_sub(mark.steady_ms) {
            ALONE_MS.. => mark.wall_ms,
            AMONG_OTHERS_MS.. => others_ms.unwrap_or_default(),
            _ => 0,
        };
        let ran_to_ms = before.certain_ms.saturating_add(passed_ms);
        mark.certain_ms = ran_to_ms.max(borne_out_ms).min(mark.wall_ms);
    }

    const fn believed(&self) -> Now {
        Now {
            wall_ms: self.mark.wall_ms,
            witnessed_ms: self.mark.witnessed_ms,
            certain_ms: self.mark.certain_ms,
            forgotten: self.mark.forgotten,
        }
    }

    /// Takes an operator's word that the host's clock was right at the reading `said`; it has to have run on since.
    ///
    /// The wall clock then is what the host says, be that earlier or later. Witnessed time is left alone, so no wait gets shorter, and what
    /// had ended by the clock of before stays ended.
    ///
    /// # Errors
    /// [`SettleFault`]; nothing changes then.
    pub fn settle(&mut self, said: Reading, reading: Reading) -> Result<(), SettleFault> {
        let this_start = said.boot == reading.boot && said.boot != [0; 16];
        let since_ms = reading.boot_ms.checked_sub(said.boot_ms);
        let since_ms = since_ms.filter(|_| this_start);
        let since_ms = since_ms.ok_or(SettleFault::Restarted)?;
        if said.boot_ms <= self.mark.settled_ms {
            return Err(SettleFault::Used);
        }
        let by_ms = reading.wall_ms.abs_diff(said.wall_ms.saturating_add(since_ms));
        if by_ms > self.limits.backward_ms {
            return Err(SettleFault::Set { by_ms });
        }
        let before = self.mark;
        let passed_ms = reading.boot_ms.saturating_sub(before.boot_ms);
        self.mark = Mark {
            witnessed_ms: before.witnessed_ms.saturating_add(passed_ms),
            settled_ms: said.boot_ms,
            forgotten: before.forgotten,
            ..Mark::new(reading)
        };
        if reading.wall_ms < before.certain_ms {
            self.mark.forgotten = Forgotten {
                made_ms: reading.wall_ms.saturating_add(MAX_SKEW_MS),
                ended_ms: before.forgotten.ended_ms.max(before.certain_ms),
            };
        }
        (self.lead_ms, self.held_until_ms, self.setting_until_ms) = (0, None, 0);
        self.wait = None;
        Ok(())
    }

    /// Why the last reading was not believed; `None` if it was.
    #[must_use]
    pub const fn wait(&self) -> Option<Wait> {
        self.wait
    }

    /// The last believed wall time, carried on by the boot clock: for timers that go on while the time is not believed.
    #[must_use]
    pub fn estimate(&self, reading: &Reading) -> u64 {
        self.expected(reading)
    }

    /// What to store.
    #[must_use]
    pub const fn mark(&self) -> Mark {
        self.mark
    }
}

#[cfg(test)]
mod tests;
