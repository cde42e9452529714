//! Slows an account down after the policy has denied an attempt.
//!
//! Each denial costs a transfer one of its few *rounds*: the tries to pay it, each with one nonce
//! or coin. When a limit has quota left for a few of many waiting transfers, starting all of them
//! would use up the rounds of the rest.

use quorate_chain_access::time::MonotonicTime;

/// The time in which the coordinator learns that the other transfers must wait too.
const PAUSE_MS: u64 = 2_000;

/// The limit on the rounds that an account starts.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The most attempts that may wait for a signature; `None` until the first denial.
    window: Option<usize>,
    /// The time before which no round starts.
    resume_at: MonotonicTime,
}

impl Throttle {
    pub(super) const fn on_denied(&mut self, now: MonotonicTime) {
        self.window = Some(1);
        self.resume_at = now.plus_ms(PAUSE_MS);
    }

    pub(super) fn on_signed(&mut self) {
        if let Some(window) = &mut self.window {
            *window = window.saturating_add(1);
        }
    }

    /// Returns the number of attempts that may start rounds, while `signing` attempts wait.
    pub(super) fn free_slots(&self, signing: usize, now: MonotonicTime) -> usize {
        let Some(window) = self.window else { return usize::MAX };
        if now < self.resume_at { 0 } else { window.saturating_sub(signing) }
    }
}
