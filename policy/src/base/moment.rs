//! Points in time on the wall clock and the witnessed clock.
//!
//! The wall clock is the host's Unix time, which can be set forward or back. The witnessed clock
//! counts only time that the party has seen pass. A delay must end on both, so that setting a
//! host's clock cannot shorten it.

/// A point in time on both the wall clock and the witnessed clock, which never runs faster than
/// real time. A party with only a wall clock uses it for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// Unix milliseconds.
    pub wall_ms: u64,
    /// Witnessed milliseconds.
    pub witnessed_ms: u64,
}

impl Moment {
    /// Creates a moment from the wall clock alone.
    #[must_use]
    pub const fn of_wall(wall_ms: u64) -> Self {
        Self { wall_ms, witnessed_ms: wall_ms }
    }

    /// Returns the wall time that has certainly been reached at `now`, for a delay that started at
    /// `self`. Neither a wall clock set forward nor unwitnessed time shortens a delay. Unless `now`
    /// precedes `self` on the witnessed clock, times up to `self` stay reached even if the wall
    /// clock has since been set back.
    #[must_use]
    pub fn reached(&self, now: &Self) -> u64 {
        let Some(passed) = now.witnessed_ms.checked_sub(self.witnessed_ms) else {
            return now.wall_ms.min(self.wall_ms);
        };
        let reached = now.wall_ms.min(self.wall_ms.saturating_add(passed));
        reached.max(self.wall_ms)
    }

    /// Returns the moment of a past wall time on both clocks, or this one for a later time.
    pub(crate) fn earlier(&self, wall_ms: u64) -> Self {
        let ago_ms = self.wall_ms.saturating_sub(wall_ms);
        Self {
            wall_ms: self.wall_ms.saturating_sub(ago_ms),
            witnessed_ms: self.witnessed_ms.saturating_sub(ago_ms),
        }
    }
}
