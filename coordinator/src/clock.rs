//! What this process believes about the time; the only place that reads its host's clocks.
//!
//! The rules are those of the nodes, see [`quorate_proto::clock`]. A host has one clock, so a process has one belief, whatever runs in it. While the
//! time is not believed, timers go on by the boot clock, no request is taken in and nothing is signed: see [`believed`].

use std::{
    ffi::OsString,
    fs,
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use quorate_policy::{evaluate::MAX_SKEW_MS, time::format_utc};
use quorate_proto::{
    clock::{
        About, Clock, ClockFault, ClockLimits, Mark, Reading, Wait, Witnesses, check_namespace,
    },
    v1::{ClockState, Failure, FailureCode},
};
use tokio_util::sync::CancellationToken;

/// How often the mark is stored.
const KEEP: Duration = Duration::from_secs(30);

/// More than any mark has, in bytes.
const MARK_BYTES: u64 = 256;

/// What is believed, and on what grounds.
struct Guard {
    clock: Clock,
    boot: [u8; 16],
    witnesses: Witnesses,
    /// How many nodes bear a time out.
    enough: u16,
}

static GUARD: Mutex<Option<Guard>> = Mutex::new(None);

impl Guard {
    fn new(stored: Option<Mark>, reading: Reading, enough: u16) -> Self {
        Self {
            clock: Clock::resume(ClockLimits::default(), stored, reading),
            boot: reading.boot,
            witnesses: Witnesses::default(),
            enough,
        }
    }

    /// The time, or what it must be where the wall clock is not believed.
    fn now(&mut self, reading: Reading) -> u64 {
        let waited = self.clock.wait().is_some();
        let others_ms = self.witnesses.time(self.enough, reading.boot_ms);
        match self.clock.now_among(reading, others_ms) {
            Ok(now) => {
                if waited {
                    tracing::warn!("the clock is believed again");
                }
                now.wall_ms
            }
            Err(fault) => {
                if !waited {
                    tracing::error!(%fault, "clock alarm: no request is taken in and nothing is signed");
                }
                self.clock.estimate(&reading)
            }
        }
    }
}

/// Hands the guard to somebody, with the time as it is now. Without a readable clock the time is 0, which is before every request.
fn with<T>(ask: impl FnOnce(&mut Guard, u64) -> T) -> Result<T, ClockFault> {
    let mut guard = GUARD.lock().unwrap_or_else(PoisonError::into_inner);
    let boot = guard.as_ref().map_or_else(Reading::kernel_boot, |guard| guard.boot);
    let reading = Reading::take(boot)?;
    let guard = guard.get_or_insert_with(|| Guard::new(None, reading, 1));
    let now_ms = guard.now(reading);
    Ok(ask(guard, now_ms))
}

/// Takes up what the last run has stored beside its store. `enough` nodes bear a time out: one more than may lie.
///
/// # Errors
/// [`ClockFault`]: the system gives no time, or a boot clock that somebody moves.
pub(crate) fn begin(store: &Path, enough: u16) -> Result<(), ClockFault> {
    check_namespace()?;
    let reading = Reading::take(Reading::kernel_boot())?;
    let path = file(store);
    let stored = read(&path).unwrap_or_else(|error| {
        tracing::warn!(file = %path.display(), %error, "the mark of the clock does not read and begins anew");
        None
    });
    let mut guard = GUARD.lock().unwrap_or_else(PoisonError::into_inner);
    *guard = Some(Guard::new(stored, reading, enough));
    Ok(())
}

/// Unix milliseconds.
#[must_use]
pub(crate) fn now_ms() -> u64 {
    with(|_, now_ms| now_ms).unwrap_or_default()
}

/// Takes note of what a node says about the time on its own link.
pub(crate) fn heard(node: [u8; 32], said_ms: u64) {
    // Without a clock there is nothing to hold it against.
    let _unread = with(|guard, _| {
        let boot_ms = guard.clock.mark().boot_ms;
        guard.witnesses.hear(node, said_ms, boot_ms);
    });
}

fn waits() -> Option<Wait> {
    with(|guard, _| guard.clock.wait()).ok().flatten()
}

/// Whether the time is believed.
///
/// # Errors
/// `UNAVAILABLE`, with the reason and until when.
pub(crate) fn believed() -> Result<(), Failure> {
    let Some(wait) = waits() else {
        return Ok(());
    };
    let message = format!("the coordinator waits for its clock: {}", wait.fault);
    let hint = format!(
        "set the clock of its host right; it goes on by itself then, or when that clock says {}",
        format_utc(wait.until_ms)
    );
    Err(Failure::new(FailureCode::Unavailable, message).hint(hint))
}

/// What an operator should know of this clock. `offsets_ms`: how far each node's clock is ahead of it.
pub(crate) fn state(offsets_ms: Vec<i64>) -> Option<ClockState> {
    if let Some(wait) = waits() {
        return Some(ClockState {
            fault: wait.fault.to_string(),
            since_ms: wait.since_ms,
            until_ms: wait.until_ms,
        });
    }
    let ahead_ms = median(offsets_ms)?;
    let by_ms = ahead_ms.unsigned_abs();
    let side = if ahead_ms > 0 { "behind" } else { "ahead of" };
    (by_ms > MAX_SKEW_MS).then(|| ClockState {
        fault: format!("its clock is {} {side} the clocks of its nodes", About(by_ms)),
        ..ClockState::default()
    })
}

/// The middle one; of two in the middle the one nearer to zero.
fn median(mut values: Vec<i64>) -> Option<i64> {
    values.sort_unstable();
    let upper = values.len() / 2;
    let lower = values.len().checked_sub(1)? / 2;
    let middle = values.get(lower..=upper)?.iter().copied();
    middle.min_by_key(|value| value.unsigned_abs())
}

/// Where the mark is: in a file of its own, because it is about this host and not about what the store holds.
fn file(store: &Path) -> PathBuf {
    let mut name = OsString::from(store);
    name.push(".clock");
    name.into()
}

fn read(path: &Path) -> io::Result<Option<Mark>> {
    let file = match fs::File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = Vec::new();
    file.take(MARK_BYTES).read_to_end(&mut bytes)?;
    Mark::decode(&bytes).map(Some).map_err(io::Error::other)
}

fn write(path: &Path, mark: &Mark) -> io::Result<()> {
    let draft = path.with_extension("part");
    let mut file = quorate_keystore::create_draft(&draft)?;
    file.write_all(&mark.encode())?;
    file.sync_all()?;
    fs::rename(&draft, path)
}

/// Stores the mark now and then, and at the end.
pub(crate) async fn keep(store: PathBuf, stopping: CancellationToken) {
    loop {
        let last = stopping.is_cancelled();
        let path = file(&store);
        let mark = with(|guard, _| guard.clock.mark());
        let written =
            tokio::task::spawn_blocking(move || write(&path, &mark.map_err(io::Error::other)?));
        if let Ok(Err(error)) = written.await {
            tracing::warn!(%error, "the mark of the clock was not stored");
        }
        if last {
            return;
        }
        tokio::select! {
            () = tokio::time::sleep(KEEP) => {}
            () = stopping.cancelled() => {}
        }
    }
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
    fn a_clock_is_held_against_the_middle_of_its_nodes() {
        assert_eq!(median(Vec::new()), None);
        assert_eq!(median(vec![7]), Some(7));
        assert_eq!(median(vec![28_800_000, 5, -9]), Some(5));
        assert_eq!(median(vec![28_800_000, 5]), Some(5), "one of two may be wrong");
        let state = state(vec![-28_800_000, -28_800_010]).unwrap();
        assert_eq!(state.fault, "its clock is 8 h ahead of the clocks of its nodes");
        assert_eq!(super::state(vec![300_000, 300_000]), None);
    }

    #[test]
    fn the_mark_survives_and_a_damaged_one_is_an_error() {
        let home = tempfile::tempdir().unwrap();
        let path = file(&home.path().join("coordinator.db"));
        assert_eq!(read(&path).unwrap(), None);
        let mark = Clock::resume(
            ClockLimits::default(),
            None,
            Reading::new(1_796_083_200_000, 5, [1; 16]),
        )
        .mark();
        write(&path, &mark).unwrap();
        write(&path, &mark).unwrap();
        assert_eq!(read(&path).unwrap(), Some(mark));
        fs::write(&path, b"torn").unwrap();
        assert!(read(&path).is_err());
    }
}
