//! The state of one chain that all its accounts share: head, finality, stalls and fees.
//!
//! Its calls do not grow with the number of accounts: a value is read when an account needs it, and
//! serves all others for a poll interval. A chain without work makes no calls.

use std::{
    any::{Any, TypeId},
    collections::HashMap,
    sync::Arc,
    time::Duration,
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::rpc::{Endpoints, RpcError};

/// The time for which a rejection raises the fees of all accounts.
const FLOOR_LIFETIME: Duration = Duration::from_secs(3_600);

/// A family's way to follow the head of a chain.
#[derive(Clone, Copy, Debug)]
pub struct HeadSource {
    /// Reads the height of the highest block that a quorum has.
    pub height: fn(Endpoints) -> BoxFuture<'static, Result<u64, RpcError>>,
    /// The time without a new block after which the chain has stalled.
    pub stall_after: Duration,
    /// Whether blocks are so rare that each account with unmined work polls after every one.
    pub has_rare_blocks: bool,
}

/// The result of a call, shared among callers. Errors are shared too, so an outage adds no calls.
#[derive(Debug)]
pub(crate) struct PolledValue<T>(tokio::sync::Mutex<Option<(Instant, Result<T, RpcError>)>>);

impl<T> Default for PolledValue<T> {
    fn default() -> Self {
        Self(tokio::sync::Mutex::new(None))
    }
}

impl<T: Clone> PolledValue<T> {
    /// Returns the last result if it is younger than `max_age`, and otherwise awaits `read`.
    /// Concurrent callers wait for one read.
    pub(crate) async fn get(
        &self,
        max_age: Duration,
        read: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<T, RpcError> {
        let asked = Instant::now();
        let mut last = self.0.lock().await;
        if let Some((read_at, result)) = &*last
            && asked.saturating_duration_since(*read_at) < max_age
        {
            return result.clone();
        }
        let result = read.await;
        *last = Some((Instant::now(), result.clone()));
        result
    }
}

/// The latest readings of a chain. Each is `None` until an account has needed it.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChainStatus {
    /// The highest block that a quorum has.
    pub height: Option<u64>,
    /// The highest block that is final at a quorum.
    pub final_height: Option<u64>,
    /// The market's rate in the unit of `min_fee_rate`, including any base fee.
    pub fee_rate: Option<u64>,
    /// Whether the height has not changed for too long.
    pub is_stalled: bool,
}

/// The tracker of one chain.
#[derive(Debug)]
pub struct ChainTracker {
    endpoints: Endpoints,
    source: HeadSource,
    poll_interval: Duration,
    height: PolledValue<u64>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    status: ChainStatus,
    /// The time at which the height last changed.
    moved_at: Option<Instant>,
    fee_floor: Option<(u128, Instant)>,
    shared: HashMap<TypeId, Arc<dyn Any + Send + Sync>>,
}

impl ChainTracker {
    /// Creates a tracker that has read nothing yet.
    pub fn new(endpoints: Endpoints, source: HeadSource, poll_interval: Duration) -> Self {
        Self {
            endpoints,
            source,
            poll_interval,
            height: PolledValue::default(),
            state: Mutex::default(),
        }
    }

    /// Returns the height of the highest block that a quorum had within the last poll interval.
    pub async fn height(&self) -> Result<u64, RpcError> {
        let read = async {
            let height = (self.source.height)(self.endpoints.clone()).await?;
            let mut state = self.state.lock();
            if state.status.height.replace(height) != Some(height) {
                state.moved_at = Some(Instant::now());
            }
            state.status.is_stalled =
                state.moved_at.is_some_and(|at| at.elapsed() >= self.source.stall_after);
            Ok(height)
        };
        self.height.get(self.poll_interval, read).await
    }

    /// Returns the chain's one value of this type, in which a family keeps its own caches.
    pub fn shared<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        let mut state = self.state.lock();
        let value = state.shared.entry(TypeId::of::<T>()).or_insert_with(|| Arc::new(T::default()));
        Arc::clone(value).downcast().unwrap_or_default()
    }

    /// Raises the fee floor to twice a rate that a quorum has rejected. The floor follows from the
    /// rate alone, so many rejections of one rate double it once.
    pub(crate) fn note_underpriced(&self, rate: u128) {
        let floor = rate.saturating_mul(2).max(1);
        let mut state = self.state.lock();
        if floor >= state.fee_floor() {
            state.fee_floor = Some((floor, Instant::now()));
        }
    }

    /// Returns the lowest rate to offer where the fee cap allows it; zero without recent rejections.
    pub(crate) fn fee_floor(&self) -> u128 {
        self.state.lock().fee_floor()
    }

    pub(crate) fn publish_final_height(&self, height: u64) {
        self.state.lock().status.final_height = Some(height);
    }

    pub(crate) fn publish_fee_rate(&self, rate: u64) {
        self.state.lock().status.fee_rate = Some(rate);
    }

    /// Returns the latest readings, without a call.
    pub fn status(&self) -> ChainStatus {
        self.state.lock().status
    }
}

impl State {
    fn fee_floor(&self) -> u128 {
        match self.fee_floor {
            Some((rate, since)) if since.elapsed() < FLOOR_LIFETIME => rate,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures_util::future::join_all;
    use quorate_policy::chain::Address;
    use serde_json::Value;
    use tokio::time::{advance, sleep};

    use super::*;
    use crate::scripted_chain;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the tracker of a chain that stays at one height.
    async fn tracker() -> ChainTracker {
        let sender = Address::Ethereum([1; 20]);
        let account =
            scripted_chain::account("ethereum:1", (sender, &[]), |_, _| Value::Null).await;
        let source = HeadSource { height: |_| Box::pin(async { Ok(7) }), ..account.tracker.source };
        ChainTracker::new(account.endpoints, source, SECOND)
    }

    #[tokio::test(start_paused = true)]
    async fn many_callers_share_one_slow_read_and_its_error() {
        let (value, reads) = (PolledValue::<()>::default(), AtomicU64::new(0));
        let read = || async {
            reads.fetch_add(1, Ordering::Relaxed);
            sleep(Duration::from_secs(5)).await;
            Err(RpcError::Unavailable(String::new()))
        };
        for expected in [1, 2] {
            join_all((0..100).map(|_| value.get(SECOND, read()))).await;
            assert_eq!(reads.load(Ordering::Relaxed), expected);
            advance(SECOND).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_is_noticed_within_a_minute() {
        let tracker = tracker().await;
        for is_stalled in [false, false, true] {
            assert_eq!((tracker.height().await, tracker.status().is_stalled), (Ok(7), is_stalled));
            advance(Duration::from_secs(24)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_floor_doubles_the_highest_rejected_rate_for_an_hour() {
        let tracker = tracker().await;
        for rate in [4, 4, 1] {
            tracker.note_underpriced(rate);
        }
        for floor in [8, 8, 0] {
            assert_eq!(tracker.fee_floor(), floor);
            advance(Duration::from_secs(1_800)).await;
        }
    }
}
