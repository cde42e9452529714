//! The timer queue. `Governance` and `Requests` add deadlines; `Requests` acts on them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_coordinator_store::store::RequestId;
use quorate_policy::records::RecordId;
use tokio::sync::Notify;

/// The longest sleep, because the wall clock may be changed.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// The amount by which the wall clock must go back to count as corrected, in milliseconds.
const STEP_MS: u64 = 2_000;

/// A deadline that has always passed, and precedes all others.
pub(super) const AT_ONCE: u64 = 0;

/// The work to do when a deadline is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wake {
    /// Evaluate every waiting request again.
    AllRequests,
    /// Evaluate the requests again that a governance record can affect.
    Record(RecordId),
    /// Reconcile the nodes' quota reservations.
    Quota,
    /// Process one request.
    Request(RequestId),
    /// Announce a transfer, if it still needs that.
    Announcement(RequestId),
}

/// Pending deadlines, in Unix milliseconds.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    table: Mutex<BTreeSet<(u64, Wake)>>,
    earlier: Notify,
    /// The time of the last call of [`Self::due`].
    checked_ms: AtomicU64,
}

impl Deadlines {
    /// Adds a deadline, and wakes the waiting task if it is now the earliest.
    pub(super) fn add(&self, at_ms: u64, wake: Wake) {
        let mut table = self.table.lock();
        table.insert((at_ms, wake));
        if table.first() == Some(&(at_ms, wake)) {
            self.earlier.notify_one();
        }
    }

    /// Resolves when a deadline has been added ahead of all others.
    pub(super) fn earlier(&self) -> tokio::sync::futures::Notified<'_> {
        self.earlier.notified()
    }

    /// Removes and returns a deadline that is due, or returns the time until the next one.
    pub(super) fn due(&self, now_ms: u64) -> Result<Wake, Duration> {
        let mut table = self.table.lock();

        // A pause that began while the clock was ahead would outlast its correction, so all work
        // is done now. The old deadlines stay, since some are dates. Only `Quota` renews itself.
        let checked_ms = self.checked_ms.swap(now_ms, Ordering::Relaxed);
        if checked_ms.saturating_sub(now_ms) > STEP_MS {
            let immediate: Vec<_> = table.iter().map(|(_, wake)| (now_ms, *wake)).collect();
            table.retain(|(_, wake)| *wake != Wake::Quota);
            table.extend(immediate);
        }

        match table.first().copied() {
            Some((at_ms, wake)) if at_ms <= now_ms => {
                table.remove(&(at_ms, wake));
                Ok(wake)
            }
            Some((at_ms, _)) => {
                Err(Duration::from_millis(at_ms.saturating_sub(now_ms)).min(LONGEST_SLEEP))
            }
            None => Err(LONGEST_SLEEP),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_come_in_order_and_once() {
        let deadlines = Deadlines::default();
        let one = Wake::Request(RequestId::from_bytes([1; 32]));
        deadlines.add(50, one);
        deadlines.add(20, Wake::AllRequests);
        deadlines.add(50, one);
        assert_eq!(deadlines.due(10), Err(Duration::from_millis(10)));
        assert_eq!(deadlines.due(20), Ok(Wake::AllRequests));
        assert_eq!(deadlines.due(49), Err(Duration::from_millis(1)));
        assert_eq!(deadlines.due(60), Ok(one));
        assert_eq!(deadlines.due(60), Err(LONGEST_SLEEP));
    }

    #[test]
    fn a_corrected_clock_makes_all_work_due_once() {
        let deadlines = Deadlines::default();
        deadlines.add(900_500, Wake::AllRequests);
        deadlines.add(900_500, Wake::Quota);
        assert_eq!(deadlines.due(900_000), Err(Duration::from_millis(500)));

        assert_eq!(deadlines.due(10), Ok(Wake::AllRequests));
        assert_eq!(deadlines.due(10), Ok(Wake::Quota));
        assert_eq!(deadlines.due(10), Err(LONGEST_SLEEP));

        assert_eq!(deadlines.due(900_500), Ok(Wake::AllRequests));
        assert_eq!(deadlines.due(900_500), Err(LONGEST_SLEEP));
    }

    #[tokio::test]
    async fn an_earlier_deadline_wakes_the_sleeper() {
        let deadlines = Deadlines::default();
        deadlines.add(1_000, Wake::AllRequests);
        deadlines.earlier.notified().await;
        deadlines.add(10, Wake::AllRequests);
        let woken =
            tokio::time::timeout(Duration::from_secs(5), deadlines.earlier.notified()).await;
        assert!(woken.is_ok());
    }
}
