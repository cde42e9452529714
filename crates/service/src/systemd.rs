//! What a service tells systemd, by `sd_notify(3)`: that it is still starting, ready, answering, stopping.
//!
//! A process has one service manager, so this is a matter of the process: nothing is said unless its `main` has made a [`Supervision`].
//! A program that has a node or a coordinator inside speaks for itself.

use std::{
    env,
    future::Future,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use sd_notify::NotifyState;
use tokio::{
    task::AbortHandle,
    time::{Instant, MissedTickBehavior, interval, sleep},
};

/// How often a start is looked at.
const LOOK: Duration = Duration::from_secs(5);
/// Processor time between two looks that shows work. A process that waits for something takes far less.
const WORK: Duration = Duration::from_millis(10);
/// How much longer a start may take after it was seen at work.
const MORE: Duration = Duration::from_secs(90);
/// Questions to the engine in one period of the watchdog: a slow answer must not be the last.
const QUESTIONS: u32 = 4;
/// The shortest pause between two of them.
const LEAST_PAUSE: Duration = Duration::from_millis(10);

/// The task that speaks for the present phase; none while nobody supervises.
static SPEAKER: Mutex<Option<AbortHandle>> = Mutex::new(None);

/// The service of this process is one that systemd has started and listens to.
#[derive(Debug)]
#[non_exhaustive]
pub struct Supervision;

impl Supervision {
    /// None if nobody listens. Until [`ready`], systemd is asked for more time as long as the process is at work: the first start with
    /// a new layout of a large store is slow, and one that hangs is still ended.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    #[must_use]
    pub fn begin() -> Option<Self> {
        env::var_os("NOTIFY_SOCKET")?;
        let mut speaker = SPEAKER.lock().unwrap_or_else(PoisonError::into_inner);
        *speaker = Some(tokio::spawn(extend_start()).abort_handle());
        Some(Self)
    }
}

impl Drop for Supervision {
    fn drop(&mut self) {
        let mut speaker = SPEAKER.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(task) = speaker.take() {
            task.abort();
        }
    }
}

/// Says that the service has started, and from then on feeds the watchdog each time that `answers` comes back with true.
///
/// `answers` should wait for whatever a call waits for, and be false only where a restart would help.
pub fn ready<F>(answers: impl Fn() -> F + Send + 'static)
where
    F: Future<Output = bool> + Send,
{
    next_phase(&[NotifyState::Ready], async move {
        let Some(period) = sd_notify::watchdog_enabled() else {
            return;
        };
        feed(period, answers, || say(&[NotifyState::Watchdog])).await;
    });
}

/// Says that the service stops, and may take so long for it whatever its unit says.
pub fn stopping(patience: Duration) {
    next_phase(&[NotifyState::Stopping, more_time(patience)], async {});
}

fn next_phase(said: &[NotifyState<'_>], speak: impl Future<Output = ()> + Send + 'static) {
    let mut speaker = SPEAKER.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(task) = speaker.as_mut() {
        task.abort();
        say(said);
        *task = tokio::spawn(speak).abort_handle();
    }
}

async fn extend_start() {
    let mut used = processor_time();
    loop {
        sleep(LOOK).await;
        let before = core::mem::replace(&mut used, processor_time());
        if used.saturating_sub(before) >= WORK {
            say(&[more_time(MORE)]);
        }
    }
}

async fn feed<F>(period: Duration, answers: impl Fn() -> F, fed: impl Fn())
where
    F: Future<Output = bool>,
{
    let pause = period.checked_div(QUESTIONS).unwrap_or_default();
    let mut questions = interval(pause.max(LEAST_PAUSE));
    questions.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        questions.tick().await;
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

fn say(states: &[NotifyState<'_>]) {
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
    async fn the_watchdog_is_fed_for_each_yes_and_not_while_the_engine_hangs() {
        let (asked, meals, hangs) = (AtomicU32::new(0), AtomicU32::new(0), Notify::new());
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
            meals.fetch_add(1, SeqCst);
        };
        let several_periods = async {
            hangs.notified().await;
            sleep(LEAST_PAUSE * 10).await;
        };
        tokio::select! {
            () = feed(Duration::ZERO, answers, fed) => panic!("it goes on for ever"),
            () = several_periods => {}
        }
        assert_eq!((asked.load(SeqCst), meals.load(SeqCst)), (5, 2));
    }
}
