//! Follows the changes of transfers in the store, whichever coordinator or step made them: wakes
//! the callers that wait for one, reloads the requests that ended as a side effect, and updates the
//! metrics. The store's *change counter* rises with every change of a transfer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_coordinator_store::{
    store::{
        RequestId, StoreError,
        transfers::{Change, OpenCount, QueueHead},
    },
    transfer_machine::TransferState,
};
use quorate_service::metrics::{MetricDescriptor, Milliseconds, Scrape, Tally};
use tokio::{
    sync::{Notify, watch},
    time::MissedTickBehavior,
};

use crate::{clock, engine::requests::Requests};

mod stalls;

/// Interval for updating the metrics, and for finding changes of which no notification came.
const INTERVAL: Duration = Duration::from_secs(2);

/// The longest time without a count of the open transfers, in milliseconds. Some age out unchanged.
const RECOUNT_MS: u64 = 60_000;

const OPEN: MetricDescriptor =
    MetricDescriptor::gauge("transfers_open", "Transfers that have not ended, by state");
const OLDEST: MetricDescriptor = MetricDescriptor::gauge(
    "transfer_oldest_seconds",
    "Longest time for which an open transfer has been in a state",
);
const ENDED: MetricDescriptor = MetricDescriptor::counter(
    "transfers_ended",
    "Transfers that ended while this coordinator was the leader, by state",
);

/// The subscribers to changes of transfers, and the metrics of transfers.
#[derive(Default)]
pub(in crate::engine::requests) struct TransferFeed {
    /// The change counter at startup.
    start: u64,
    /// Signalled when a transfer may have changed.
    changed: Notify,
    /// Wakes the subscribers to all transfers.
    any: watch::Sender<()>,
    /// Wakes the subscribers to one transfer.
    watchers: Mutex<BTreeMap<RequestId, watch::Sender<()>>>,
    open: Mutex<Vec<OpenCount>>,
    /// The change counter and the period of [`RECOUNT_MS`] at which `open` was read.
    counted_at: Mutex<(u64, u64)>,
    /// The oldest unmined transfer of each wallet, with the time since which its queue has stalled.
    heads: Mutex<BTreeMap<String, QueueHead>>,
    ended: Tally<TransferState>,
}

impl TransferFeed {
    /// Creates a feed of the changes after this counter.
    pub(in crate::engine::requests) fn after(start: u64) -> Self {
        Self { start, ..Self::default() }
    }

    /// Has the store checked for changes at once.
    pub(in crate::engine::requests) fn notify(&self) {
        self.changed.notify_one();
    }
}

impl Requests {
    /// Subscribes to the changes of one transfer.
    pub(crate) fn watch_transfer(&self, id: RequestId) -> watch::Receiver<()> {
        self.feed.watchers.lock().entry(id).or_default().subscribe()
    }

    /// Subscribes to the changes of all transfers.
    pub(in crate::engine) fn watch_transfers(&self) -> watch::Receiver<()> {
        self.feed.any.subscribe()
    }

    /// Follows the changes until shutdown.
    pub(in crate::engine::requests) async fn follow_transfers(self: Arc<Self>) {
        let mut since = self.feed.start;
        let mut interval = tokio::time::interval(INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_tick = tokio::select! {
                () = self.feed.changed.notified() => false,
                _ = interval.tick() => true,
                () = self.stopping.cancelled() => return,
            };
            match self.apply_changes(since, is_tick).await {
                Ok(counter) => since = counter,
                Err(error) => {
                    tracing::debug!(%error, "failed to read changed transfers; will retry");
                }
            }
        }
    }

    /// Handles the changes after `since`, and returns the new counter. A tick of the interval also
    /// updates the metrics.
    async fn apply_changes(&self, since: u64, is_tick: bool) -> Result<u64, StoreError> {
        let list = self.transfers.changes(since).await?;
        for change in &list.changes {
            self.apply_change(change).await;
        }
        if !list.changes.is_empty() {
            self.feed.any.send_replace(());
        }

        if is_tick {
            self.feed.watchers.lock().retain(|_, watcher| !watcher.is_closed());
            if let Err(error) = self.count_open(list.as_of).await {
                tracing::debug!(%error, "failed to count the open transfers; will retry");
            }
        }
        Ok(list.as_of)
    }

    /// Updates the metrics, which reads every open transfer, unless none has changed.
    async fn count_open(&self, change_counter: u64) -> Result<(), StoreError> {
        let now_ms = clock::now_ms();
        let current = (change_counter, now_ms / RECOUNT_MS);
        if *self.feed.counted_at.lock() == current {
            return Ok(());
        }

        let open = self.transfers.open_counts(now_ms).await?;
        *self.feed.open.lock() = open;
        self.update_stalls().await?;
        *self.feed.counted_at.lock() = current;
        Ok(())
    }

    async fn apply_change(&self, change: &Change) {
        // A request that has ended in the store must not stay open in memory.
        if change.is_request_final && self.peek(change.id).is_some() {
            self.refresh(change.id).await;
        }

        // Every coordinator sees the change, so only the leader counts it.
        if let Some(state) = change.ended_as
            && self.store.leads()
        {
            self.feed.ended.count(state);
        }

        if let Some(watcher) = self.feed.watchers.lock().get(&change.id) {
            watcher.send_replace(());
        }
    }

    pub(in crate::engine) fn report_transfers(&self, scrape: &mut Scrape) {
        self.report_stalls(scrape);

        let open = self.feed.open.lock();
        for state in TransferState::ALL {
            let labels = [("state", state.as_str())];
            if state.is_terminal() {
                scrape.put(&ENDED, &labels, self.feed.ended.of(&state));
                continue;
            }
            let open = open.iter().find(|open| open.state == state);
            let age_ms = open.map_or(0, |open| clock::now_ms().saturating_sub(open.oldest_ms));
            scrape.put(&OPEN, &labels, open.map_or(0, |open| open.count));
            scrape.put(&OLDEST, &labels, Milliseconds(age_ms));
        }
    }
}
