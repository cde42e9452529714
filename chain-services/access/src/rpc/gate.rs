//! The queue of one endpoint. A call starts only if it is next by priority, a connection is free,
//! the call rate allows it and the endpoint is not paused.
//!
//! Nothing is handed to a waiting call: it takes its connection and its share of the rate itself,
//! in one step. So a call that is cancelled in the queue uses neither.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use super::{ErrorClass, RpcError, budget::CallBudget};

/// A waiting search goes first after this many other calls.
const CALLS_BETWEEN_SEARCHES: usize = 9;
/// A waiting call of [`Priority::Blocks`] goes first after this many more urgent ones.
const CALLS_BETWEEN_BLOCKS: usize = 9;
/// The longest rate limit that calls wait for. Longer ones fail them, so that the cause is reported.
const MAX_AWAITED_PAUSE: Duration = Duration::from_secs(2);

/// The order in which calls are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// Broadcasts and identity checks.
    Broadcast,
    /// The reads that start and track transfers.
    Tracking,
    /// Block downloads and sweeps. They keep a tenth of the calls that searches leave.
    Blocks,
    /// Background work. It keeps a tenth of the calls, holds at most half the connections, and
    /// pauses the endpoint only by exceeding its rate limit.
    Search,
}

/// A call's place in the queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    priority: Priority,
    /// Its number in the order of arrival.
    arrival: u64,
}

/// A time during which no call starts.
struct Pause {
    start: Instant,
    length: Duration,
    cause: RpcError,
}

/// The admission control of one endpoint.
pub(super) struct Gate(Mutex<State>);

struct State {
    budget: CallBudget,
    connections: usize,
    waiting: BTreeMap<Position, Arc<Notify>>,
    arrivals: u64,
    running: usize,
    running_searches: usize,
    calls_since_search: usize,
    calls_since_blocks: usize,
    pause: Option<Pause>,
}

/// A call's place in the queue, and then its connection. Dropping it frees either.
pub(super) struct Ticket<'a> {
    gate: &'a Gate,
    position: Position,
}

/// The queueing of one query's calls, which must not count as the endpoint's slowness.
#[derive(Default)]
pub(super) struct QueueRecord {
    waiting: AtomicUsize,
    has_waited: AtomicBool,
}

impl Gate {
    pub(super) const fn new(calls_per_second: u32, connections: usize) -> Self {
        Self(Mutex::new(State {
            budget: CallBudget::new(calls_per_second),
            connections,
            waiting: BTreeMap::new(),
            arrivals: 0,
            running: 0,
            running_searches: 0,
            calls_since_search: 0,
            calls_since_blocks: 0,
            pause: None,
        }))
    }

    /// Waits until a call may start, or fails with the cause of a pause.
    pub(super) async fn enter(
        &self,
        priority: Priority,
        record: &QueueRecord,
    ) -> Result<Ticket<'_>, RpcError> {
        let signal = Arc::new(Notify::new());
        let ticket = Ticket { gate: self, position: self.0.lock().enqueue(priority, &signal) };
        loop {
            let Some(wait) = self.0.lock().try_start(ticket.position)? else { return Ok(ticket) };
            let _ = record.wait(tokio::time::timeout(wait, signal.notified())).await;
        }
    }

    pub(super) fn pause(&self, length: Duration, cause: RpcError) {
        let mut state = self.0.lock();
        state.pause = Some(Pause { start: Instant::now(), length, cause });
        state.waiting.values().for_each(|signal| signal.notify_one());
    }

    pub(super) fn is_paused(&self) -> bool {
        self.0.lock().remaining_pause() != Ok(None)
    }

    /// Fails during a pause that calls do not wait for.
    pub(super) fn check_pause(&self) -> Result<(), RpcError> {
        self.0.lock().remaining_pause().map(drop)
    }

    pub(super) fn queued(&self) -> usize {
        self.0.lock().waiting.len()
    }

    pub(super) fn with_budget<T>(&self, action: impl FnOnce(&mut CallBudget) -> T) -> T {
        action(&mut self.0.lock().budget)
    }
}

impl State {
    fn enqueue(&mut self, priority: Priority, signal: &Arc<Notify>) -> Position {
        self.arrivals = self.arrivals.wrapping_add(1);
        let position = Position { priority, arrival: self.arrivals };
        self.waiting.insert(position, Arc::clone(signal));
        position
    }

    /// Starts a call and returns `None`, or returns the longest wait before it tries again. A call
    /// that is not next waits until it is woken.
    fn try_start(&mut self, position: Position) -> Result<Option<Duration>, RpcError> {
        if let Some(wait) = self.remaining_pause()? {
            return Ok(Some(wait));
        }
        if self.next().is_none_or(|(next, _)| *next != position) {
            return Ok(Some(Duration::MAX));
        }
        if let Err(wait) = self.budget.take_turn() {
            return Ok(Some(wait));
        }

        self.waiting.remove(&position);
        self.running = self.running.saturating_add(1);
        if position.priority == Priority::Search {
            self.running_searches = self.running_searches.saturating_add(1);
            self.calls_since_search = 0;
        } else {
            self.calls_since_search = self.calls_since_search.saturating_add(1);
            self.calls_since_blocks = match position.priority {
                Priority::Blocks => 0,
                _ => self.calls_since_blocks.saturating_add(1),
            };
        }
        self.wake_next();
        Ok(None)
    }

    fn remaining_pause(&self) -> Result<Option<Duration>, RpcError> {
        let Some(Pause { start, length, cause }) = &self.pause else { return Ok(None) };
        let is_awaited = cause.class() == ErrorClass::RateLimited && *length <= MAX_AWAITED_PAUSE;
        match length.saturating_sub(start.elapsed()) {
            Duration::ZERO => Ok(None),
            left if is_awaited => Ok(Some(left)),
            _ => Err(cause.clone()),
        }
    }

    /// Returns the call that may take a connection.
    fn next(&self) -> Option<(&Position, &Arc<Notify>)> {
        if self.running >= self.connections {
            return None;
        }
        let first_of = |priority| Position { priority, arrival: 0 };
        let searches = first_of(Priority::Search);

        let mut other = self.waiting.range(..searches).next();
        if self.calls_since_blocks >= CALLS_BETWEEN_BLOCKS {
            other = self.waiting.range(first_of(Priority::Blocks)..searches).next().or(other);
        }
        if self.running_searches >= self.connections.div_ceil(2) {
            return other;
        }

        let search = self.waiting.range(searches..).next();
        if self.calls_since_search >= CALLS_BETWEEN_SEARCHES {
            search.or(other)
        } else {
            other.or(search)
        }
    }

    fn wake_next(&self) {
        if let Some((_, signal)) = self.next() {
            signal.notify_one();
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut state = self.gate.0.lock();
        if state.waiting.remove(&self.position).is_none() {
            state.running = state.running.saturating_sub(1);
            if self.position.priority == Priority::Search {
                state.running_searches = state.running_searches.saturating_sub(1);
            }
        }
        state.wake_next();
    }
}

impl QueueRecord {
    /// Counts the query as queued until `admission` completes.
    pub(super) async fn wait<T>(&self, admission: impl Future<Output = T>) -> T {
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Relaxed);
            }
        }
        self.has_waited.store(true, Relaxed);
        self.waiting.fetch_add(1, Relaxed);
        let _waiting = Waiting(&self.waiting);
        admission.await
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.load(Relaxed) > 0
    }

    pub(super) fn has_waited(&self) -> bool {
        self.has_waited.load(Relaxed)
    }
}
