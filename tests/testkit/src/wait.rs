//! Waits for a condition by polling it.
//!
//! The time limit only ends a test that hangs. It is far above what a loaded machine needs.

use std::time::Duration;

use tokio::time::Instant;

const TIME_LIMIT: Duration = Duration::from_secs(120);
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// Waits until a condition holds.
pub async fn eventually(goal: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Deadline::start();
    while !holds() {
        deadline.pause(goal).await;
    }
}

/// Like [`eventually`], for a test without a runtime.
#[track_caller]
pub fn eventually_blocking(goal: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Deadline::start();
    while !holds() {
        deadline.pause_blocking(goal);
    }
}

/// The time limit of a polling loop that awaits, returns a value or reports its last observation.
#[derive(Debug)]
pub struct Deadline {
    started: Instant,
}

impl Deadline {
    /// Starts the time limit.
    pub fn start() -> Self {
        Self { started: Instant::now() }
    }

    /// Sleeps until the next poll, or fails the test with `message` if the time is up.
    #[track_caller]
    pub fn pause(&self, message: &str) -> tokio::time::Sleep {
        tokio::time::sleep(self.next_pause(message))
    }

    /// Like [`Self::pause`], for a test without a runtime.
    #[track_caller]
    pub fn pause_blocking(&self, message: &str) {
        std::thread::sleep(self.next_pause(message));
    }

    /// Pauses grow with the wait, so that polling does not slow down what it waits for.
    #[track_caller]
    fn next_pause(&self, message: &str) -> Duration {
        let elapsed = self.started.elapsed();
        assert!(elapsed < TIME_LIMIT, "timed out: {message}");
        (elapsed / 4).clamp(MIN_PAUSE, MAX_PAUSE)
    }
}
