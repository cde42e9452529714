//! The call rate of one endpoint. It never exceeds the configured ceiling, because probing for a
//! provider's limit can earn a ban.

use std::time::Duration;

use tokio::time::Instant;

/// A call may start this much before its turn, so that coarse timers do not limit high rates.
const TOLERANCE: Duration = Duration::from_millis(50);
/// The time over which one second's calls are spread, so that early calls stay within the rate.
const WINDOW: Duration = Duration::from_secs(1).saturating_add(TOLERANCE);
/// The lowest rate after refusals. Pauses slow the calls further.
const MIN_RATE: u32 = 2;
/// The highest rate after a refusal. Halving a ceiling that was never reached would change nothing.
const MAX_REFUSED_RATE: u32 = 100;

/// Gives each call a *turn*, the time at which it may start. Turns are evenly spaced.
pub(super) struct CallBudget {
    ceiling: u32,
    /// The time of the last refusal, and the rate that it left.
    refused: Option<(Instant, u32)>,
    last_turn: Option<Instant>,
}

impl CallBudget {
    pub(super) const fn new(ceiling: u32) -> Self {
        Self { ceiling, refused: None, last_turn: None }
    }

    /// Returns the calls a second. Each minute since a refusal restores a tenth of the ceiling.
    pub(super) fn rate(&self) -> u32 {
        let Some((at, rate)) = self.refused else { return self.ceiling };
        let minutes = u32::try_from(at.elapsed().as_secs() / 60).unwrap_or(u32::MAX);
        rate.saturating_add(self.ceiling.saturating_mul(minutes) / 10).min(self.ceiling)
    }

    pub(super) fn halve(&mut self) {
        self.refused = Some((Instant::now(), (self.rate() / 2).clamp(MIN_RATE, MAX_REFUSED_RATE)));
    }

    /// Keeps the present rate for another minute.
    pub(super) fn hold(&mut self) {
        self.refused = Some((Instant::now(), self.rate()));
    }

    /// Takes the next turn, or returns the wait for it.
    pub(super) fn take_turn(&mut self) -> Result<(), Duration> {
        let now = Instant::now();
        let interval = WINDOW.checked_div(self.rate()).unwrap_or(WINDOW);
        let turn =
            self.last_turn.and_then(|last| last.checked_add(interval)).unwrap_or(now).max(now);
        let wait = turn.duration_since(now).saturating_sub(TOLERANCE);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.last_turn = Some(turn);
        Ok(())
    }
}
