//! The process's trusted time. No other module reads the host's clocks.
//!
//! The rules are the same as for nodes, see [`quorate_clock`]. A host has one clock, so the
//! state is global to the process. While the clock is not trusted, timers follow the boot clock, no
//! request is accepted and nothing is signed: see `check_trusted`.

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_clock::{
    Clock, ClockCheckpoint, ClockFault, ClockLimits, ClockSample, RoundedDuration, Wait, Witnesses,
    check_namespace,
};
use quorate_file_guard::disk::{with_suffix, write_and_rename};
use quorate_policy::{evaluate::MAX_SKEW_MS, time::format_utc};
use quorate_proto::v1::{ClockState, Failure, FailureCode};
use tokio_util::sync::CancellationToken;

/// Interval between writes of the clock checkpoint.
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// Upper bound on the size of a checkpoint file, in bytes.
const MAX_CHECKPOINT_BYTES: u64 = 256;

/// The clock state and the times reported by nodes.
struct Guard {
    clock: Clock,
    boot: [u8; 16],
    witnesses: Witnesses,
    /// Number of nodes needed to confirm a time.
    confirmations: u16,
}

static GUARD: Mutex<Option<Guard>> = Mutex::new(None);

impl Guard {
    fn new(stored: Option<ClockCheckpoint>, reading: ClockSample, confirmations: u16) -> Self {
        Self {
            clock: Clock::resume(ClockLimits::default(), stored, reading),
            boot: reading.boot,
            witnesses: Witnesses::default(),
            confirmations,
        }
    }

    /// Returns the time, or an estimate while the wall clock is not trusted.
    fn now(&mut self, reading: ClockSample) -> u64 {
        let was_waiting = self.clock.wait().is_some();
        let others_ms = self.witnesses.time(self.confirmations, reading.boot_ms);
        match self.clock.now_among(reading, others_ms) {
            Ok(now) => {
                if was_waiting {
                    tracing::warn!("the clock is trusted again");
                }
                now.wall_ms
            }
            Err(fault) => {
                if !was_waiting {
                    tracing::error!(%fault, "clock alarm: no request is accepted and nothing is signed");
                }
                self.clock.estimate(&reading)
            }
        }
    }
}

/// Calls `ask` with the guard and the current time. Fails if the clock is unreadable; [`now_ms`]
/// then returns 0, which precedes every request.
fn with<T>(ask: impl FnOnce(&mut Guard, u64) -> T) -> Result<T, ClockFault> {
    let mut guard = GUARD.lock();
    let boot = guard.as_ref().map_or_else(ClockSample::kernel_boot, |guard| guard.boot);
    let reading = ClockSample::take(boot)?;
    let guard = guard.get_or_insert_with(|| Guard::new(None, reading, 1));
    let now_ms = guard.now(reading);
    Ok(ask(guard, now_ms))
}

/// Resumes from the checkpoint that the last run saved next to its store. A time needs the
/// `confirmations` of that many nodes: one more than may be dishonest.
///
/// # Errors
/// [`ClockFault`] if the system clock is unreadable or the boot clock can be shifted.
pub fn begin(store: &Path, confirmations: u16) -> Result<(), ClockFault> {
    check_namespace()?;
    let reading = ClockSample::take(ClockSample::kernel_boot())?;
    let path = checkpoint_path(store);
    let stored = read(&path).unwrap_or_else(|error| {
        tracing::warn!(file = %path.display(), %error, "clock checkpoint unreadable; resetting it");
        None
    });
    *GUARD.lock() = Some(Guard::new(stored, reading, confirmations));
    Ok(())
}

/// Unix milliseconds.
#[must_use]
pub fn now_ms() -> u64 {
    with(|_, now_ms| now_ms).unwrap_or_default()
}

/// Records the time that a node reported on its own link.
pub(crate) fn record_node_time(node: [u8; 32], reported_ms: u64) {
    // Without a readable clock there is nothing to compare it with.
    let _unread = with(|guard, _| {
        let boot_ms = guard.clock.mark().boot_ms;
        guard.witnesses.hear(node, reported_ms, boot_ms);
    });
}

/// Returns the wait for the clock, while it is not trusted.
fn current_wait() -> Option<Wait> {
    with(|guard, _| guard.clock.wait()).ok().flatten()
}

/// Checks that the clock is trusted.
///
/// # Errors
/// `UNAVAILABLE`, with the reason and the end of the wait.
pub(crate) fn check_trusted() -> Result<(), Failure> {
    let Some(wait) = current_wait() else {
        return Ok(());
    };
    let message = format!("the coordinator waits for its clock: {}", wait.fault);
    let hint = format!(
        "correct the clock of its host; it resumes automatically then, or when that clock reaches {}",
        format_utc(wait.until_ms)
    );
    Err(Failure::new(FailureCode::Unavailable, message).hint(hint))
}

/// Returns the clock problem to show to operators, if any. `offsets_ms` holds how far each node's
/// clock is ahead of this one.
pub(crate) fn state(offsets_ms: Vec<i64>) -> Option<ClockState> {
    if let Some(wait) = current_wait() {
        return Some(ClockState {
            fault: wait.fault.to_string(),
            since_ms: wait.since_ms,
            until_ms: wait.until_ms,
        });
    }

    let ahead_ms = median(offsets_ms)?;
    let by_ms = ahead_ms.unsigned_abs();
    if by_ms <= MAX_SKEW_MS {
        return None;
    }
    let side = if ahead_ms > 0 { "behind" } else { "ahead of" };
    Some(ClockState {
        fault: format!("its clock is {} {side} the clocks of its nodes", RoundedDuration(by_ms)),
        ..ClockState::default()
    })
}

/// Returns the median. Of two middle values it picks the one nearer to zero.
fn median(mut values: Vec<i64>) -> Option<i64> {
    values.sort_unstable();
    let upper = values.len() / 2;
    let lower = values.len().checked_sub(1)? / 2;
    let middle = values.get(lower..=upper)?.iter().copied();
    middle.min_by_key(|value| value.unsigned_abs())
}

/// Returns the checkpoint's path. It is a separate file because it describes this host, not the
/// store's contents.
fn checkpoint_path(store: &Path) -> PathBuf {
    with_suffix(store, ".clock")
}

#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
fn read(path: &Path) -> io::Result<Option<ClockCheckpoint>> {
    let file = match fs::File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = Vec::new();
    file.take(MAX_CHECKPOINT_BYTES).read_to_end(&mut bytes)?;
    ClockCheckpoint::decode(&bytes).map(Some).map_err(io::Error::other)
}

fn write(path: &Path, checkpoint: &ClockCheckpoint) -> io::Result<()> {
    let draft = path.with_extension("part");
    let file = quorate_file_guard::disk::create_draft(&draft)?;
    write_and_rename(file, &checkpoint.encode(), &draft, path)
}

/// Saves the checkpoint periodically and at shutdown.
pub fn save_periodically(store: PathBuf, stopping: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let is_last = stopping.is_cancelled();
            let path = checkpoint_path(&store);
            let checkpoint = with(|guard, _| guard.clock.mark());
            let written = tokio::task::spawn_blocking(move || {
                write(&path, &checkpoint.map_err(io::Error::other)?)
            });
            if let Ok(Err(error)) = written.await {
                tracing::warn!(%error, "failed to save the clock checkpoint");
            }

            if is_last {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(SAVE_INTERVAL) => {}
                () = stopping.cancelled() => {}
            }
        }
    })
}

/// Whole microseconds since an instant.
#[must_use]
pub(crate) fn micros_since(start: Instant) -> u64 {
    u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_is_compared_with_the_median_of_the_nodes() {
        assert_eq!(median(Vec::new()), None);
        assert_eq!(median(vec![7]), Some(7));
        assert_eq!(median(vec![28_800_000, 5, -9]), Some(5));
        assert_eq!(median(vec![28_800_000, 5]), Some(5), "one of two may be wrong");
        let state = state(vec![-28_800_000, -28_800_010]).unwrap();
        assert_eq!(state.fault, "its clock is 8 h ahead of the clocks of its nodes");
        assert_eq!(super::state(vec![300_000, 300_000]), None);
    }

    #[test]
    fn the_checkpoint_round_trips_and_a_damaged_one_is_an_error() {
        let home = tempfile::tempdir().unwrap();
        let path = checkpoint_path(&home.path().join("coordinator.db"));
        assert_eq!(read(&path).unwrap(), None);
        let mark = Clock::resume(
            ClockLimits::default(),
            None,
            ClockSample::new(1_796_083_200_000, 5, [1; 16]),
        )
        .mark();
        write(&path, &mark).unwrap();
        write(&path, &mark).unwrap();
        assert_eq!(read(&path).unwrap(), Some(mark));
        fs::write(&path, b"torn").unwrap();
        assert!(read(&path).is_err());
    }
}
