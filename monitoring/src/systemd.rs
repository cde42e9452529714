//! systemd notifications (`sd_notify(3)`): startup progress, readiness, watchdog and shutdown.
//!
//! The state is process-wide, and nothing is sent unless `main` has created a [`Supervision`]. A
//! program that embeds a node or a coordinator therefore keeps control of its own notifications.

use parking_lot::Mutex;
use std::{env, future::Future, time::Duration};

use rustix::time::{ClockId, clock_gettime};
use sd_notify::NotifyState;
use tokio::{
    task::AbortHandle,
    time::{Instant, MissedTickBehavior, interval, sleep},
};

/// The interval at which startup progress is checked.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The CPU time per interval that counts as progress. A waiting process uses far less.
const MIN_PROGRESS: Duration = Duration::from_millis(10);
/// The extension of the startup timeout after each sign of progress.
const STARTUP_EXTENSION: Duration = Duration::from_secs(90);
/// The number of health checks per watchdog period, so that one slow check does not cause a
/// restart.
const CHECKS_PER_PERIOD: u32 = 4;
/// The minimum interval between health checks.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The task that sends notifications in the current phase; `None` without supervision.
static NOTIFIER: Mutex<Option<AbortHandle>> = Mutex::new(None);

/// A guard that enables systemd notifications for this process.
#[derive(Debug)]
#[non_exhaustive]
pub struct Supervision;

impl Supervision {
    /// Starts supervision, or returns `None` if `NOTIFY_SOCKET` is unset. Until [`ready`], the
    /// startup timeout is extended as long as the process uses CPU time. A slow migration of a
    /// large store can thus finish, while a hung start is still killed.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    #[must_use]
    pub fn begin() -> Option<Self> {
        env::var_os("NOTIFY_SOCKET")?;
        let mut notifier = NOTIFIER.lock();
        *notifier = Some(tokio::spawn(extend_start()).abort_handle());
        Some(Self)
    }
}

impl Drop for Supervision {
    fn drop(&mut self) {
        let mut notifier = NOTIFIER.lock();
        if let Some(task) = notifier.take() {
            task.abort();
        }
    }
}

/// Reports readiness, and then notifies the watchdog each time `answers` returns true.
///
/// `answers` should block on whatever real calls block on, and return false only if a restart would
/// help.
pub fn ready<F>(answers: impl Fn() -> F + Send + 'static)
where
    F: Future<Output = bool> + Send,
{
    next_phase(&[NotifyState::Ready], async move {
        let Some(period) = sd_notify::watchdog_enabled() else {
            return;
        };
        feed(period, answers, || notify(&[NotifyState::Watchdog])).await;
    });
}

/// Reports that the service is stopping, and extends the stop timeout by `patience` regardless of
/// the unit's setting.
pub fn stopping(patience: Duration) {
    next_phase(&[NotifyState::Stopping, more_time(patience)], async {});
}

fn next_phase(states: &[NotifyState<'_>], run: impl Future<Output = ()> + Send + 'static) {
    let mut notifier = NOTIFIER.lock();
    if let Some(task) = notifier.as_mut() {
        task.abort();
        notify(states);
        *task = tokio::spawn(run).abort_handle();
    }
}

async fn extend_start() {
    let mut used = processor_time();
    loop {
        sleep(PROGRESS_INTERVAL).await;
        let before = core::mem::replace(&mut used, processor_time());
        if used.saturating_sub(before) >= MIN_PROGRESS {
            notify(&[more_time(STARTUP_EXTENSION)]);
        }
    }
}

/// Runs the health check `answers` several times per watchdog period, and calls `fed` after each
/// success.
async fn feed<F>(period: Duration, answers: impl Fn() -> F, fed: impl Fn())
where
    F: Future<Output = bool>,
{
    let pause = period.checked_div(CHECKS_PER_PERIOD).unwrap_or_default();
    let mut checks = interval(pause.max(MIN_CHECK_INTERVAL));
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        checks.tick().await;
        let asked = Instant::now();
        if answers().await {
            fed();
        } else {
            tracing::error!("the store does not answer; systemd will restart the service");
        }

        let took = asked.elapsed();
        if took > pause {
            tracing::warn!(?took, watchdog = ?period, "the service is slow to answer");
        }
    }
}

fn more_time(time: Duration) -> NotifyState<'static> {
    NotifyState::ExtendTimeoutUsec(u32::try_from(time.as_micros()).unwrap_or(u32::MAX))
}

fn processor_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "systemd was not reached at NOTIFY_SOCKET");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn watchdog_is_notified_only_after_successful_checks() {
        let asked = AtomicU32::new(0);
        let notifications = AtomicU32::new(0);
        let hangs = Notify::new();
        let answers = || async {
            match asked.fetch_add(1, SeqCst) {
                0 | 2 => true,
                1 | 3 => false,
                _ => {
                    hangs.notify_one();
                    std::future::pending().await
                }
            }
        };
        let fed = || {
            notifications.fetch_add(1, SeqCst);
        };
        let several_periods = async {
            hangs.notified().await;
            sleep(MIN_CHECK_INTERVAL * 10).await;
        };
        tokio::select! {
            () = feed(Duration::ZERO, answers, fed) => panic!("it goes on for ever"),
            () = several_periods => {}
        }
        assert_eq!((asked.load(SeqCst), notifications.load(SeqCst)), (5, 2));
    }
}
