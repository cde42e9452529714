//! Drives every live request from submission to its final state.
//!
//! Each transition is one durable store transaction. This module triggers them on an API call, a
//! node's answer or a deadline. The table of live requests is never locked across an await, and at
//! most one task signs a request. A request is *live* until it has ended.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Instant,
};

use parking_lot::{Mutex, MutexGuard};
use quorate_coordinator_store::{
    failure::{from_store, unknown},
    ids::TransferId,
    state::State,
    store::{Record, RequestId, Store, StoreError, transfers::TransferStore},
    transfer_machine::{is_being_closed, is_ready, kind_of},
};
use quorate_policy::{
    chain::Address, cluster::ClusterFile, intent::SignedIntent, payload::PayloadKind,
};
use quorate_proto::v1::{self, Failure};
use tokio::sync::{Notify, Semaphore, watch};
use tokio_util::sync::CancellationToken;

use self::{
    approval_times::ApprovalAcknowledgements,
    transfers::announce::{AnnouncementState, FIRST_REPEAT_MS},
};
use super::{
    deadlines::{Deadlines, Wake},
    governance::Governance,
    key_lifecycle::KeyLifecycle,
    released::ReleasedRequests,
    resources::Resources,
};
use crate::{
    clock,
    config::Config,
    division::budget_queue::BudgetQueue,
    error::RunError,
    links::{Link, Links, SummaryStreams},
    signing::Signing,
    tasks::Tasks,
};

mod announce;
mod approval_times;
mod approve;
mod budgets;
mod changes;
mod decide;
mod expiry;
mod holder_history;
mod load;
mod metrics;
mod payment_index;
mod peers;
mod quota_usage;
mod recipients;
mod refunds;
mod release;
mod risk_gate;
mod sign;
mod submit;
mod summaries;
mod transfers;

#[cfg(any(test, feature = "fuzzing"))]
pub(crate) use self::risk_gate::answer::read as read_gate_answer;
pub(crate) use self::transfers::is_same_payment;

/// A request that has not ended.
struct LiveRequest {
    record: Arc<Record>,
    status: watch::Sender<v1::RequestStatus>,
    is_transfer: bool,
    /// See [`Intake::addresses`](crate::intake::Intake::addresses); `None` until it is evaluated.
    addresses: Option<Vec<Address>>,
    /// Unused for other requests than transfers.
    announcement: AnnouncementState,
    /// The nodes' acknowledgements of its approvals, by the key of each approval's time.
    approvals: BTreeMap<[u8; 32], ApprovalAcknowledgements>,
    /// Whether a task is signing it.
    is_signing: bool,
    /// The number of failed tries to sign it.
    failed_tries: u32,
    /// The arrival time of its submission; `None` after a restart.
    arrived: Option<Instant>,
    /// Time from arrival to the durable debit, in microseconds.
    reserve_us: Option<u64>,
}

struct LiveCounts {
    /// The live requests other than transfers.
    requests: usize,
    transfers: usize,
}

/// Owns the requests that have not ended.
pub struct Requests {
    cluster: Arc<ClusterFile>,
    config: Arc<Config>,
    store: Arc<Store>,
    transfers: TransferStore,
    feed: transfers::TransferFeed,
    node_calls: transfers::NodeCallSlots,
    /// Bounds the forwarding of approvals, which resumes for all requests when a node connects.
    approval_calls: Semaphore,
    relearning: transfers::RelearningQueue,
    /// Set when a node connects or the clock goes back, so that every outstanding closing is tried
    /// again.
    should_retry_closings: AtomicBool,
    links: Arc<Links>,
    signing: Arc<Signing>,
    deadlines: Arc<Deadlines>,
    tasks: Tasks,
    stopping: CancellationToken,
    governance: Arc<Governance>,
    key_lifecycle: Arc<KeyLifecycle>,
    summary_streams: SummaryStreams,
    gate: risk_gate::RiskGateClient,
    summary_cache: summaries::SummaryCache,
    live: Mutex<BTreeMap<RequestId, LiveRequest>>,
    /// The number of transfers in `live`. It changes only under that lock.
    live_transfers: AtomicUsize,
    /// For each wallet, the earliest time at which all its transfers are evaluated again.
    next_wallet_check: Mutex<BTreeMap<String, Instant>>,
    budget_queue: Arc<BudgetQueue>,
    /// Signalled when the requests that wait for a budget must be evaluated again.
    budget_check_due: Notify,
    changes: changes::Changes,
    load: load::SigningLoad,
    released: Arc<ReleasedRequests>,
    metrics: metrics::RequestMetrics,
    /// Serialises refund passes.
    refunding: tokio::sync::Mutex<()>,
    /// Serialises batches of the payment index.
    indexing: tokio::sync::Mutex<()>,
    /// Set at shutdown, to refuse new requests.
    draining: AtomicBool,
    /// Signalled when a signing task ends.
    try_ended: Notify,
}

fn decode_stored_intent(record: &Record) -> Result<SignedIntent, StoreError> {
    SignedIntent::decode(&record.status.signed_intent)
        .map_err(|_| StoreError::Damaged("a stored intent does not decode"))
}

impl core::fmt::Debug for Requests {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Requests").finish_non_exhaustive()
    }
}

impl Requests {
    /// Loads the live requests from the store.
    ///
    /// # Errors
    /// [`RunError::Store`], or [`RunError::Tls`] if the risk gate's CA certificate is unreadable.
    pub(super) async fn load(
        resources: &Resources,
        governance: Arc<Governance>,
        key_lifecycle: Arc<KeyLifecycle>,
    ) -> Result<Self, RunError> {
        // Read first, so that the feed reports every change after the live requests were read.
        let feed = transfers::TransferFeed::after(resources.transfers.change_counter().await?);
        let live = resources.store.live().await?;

        let requests = Self {
            cluster: Arc::clone(&resources.cluster),
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            transfers: resources.transfers.clone(),
            feed,
            node_calls: transfers::NodeCallSlots::new(),
            approval_calls: Semaphore::new(approval_times::BACKGROUND_REQUESTS),
            relearning: transfers::RelearningQueue::new(),
            should_retry_closings: AtomicBool::new(false),
            links: Arc::clone(&resources.links),
            signing: Arc::clone(&resources.signing),
            deadlines: Arc::clone(&resources.deadlines),
            tasks: resources.tasks.clone(),
            stopping: resources.stopping.clone(),
            governance,
            key_lifecycle,
            summary_streams: SummaryStreams::new(
                resources.tasks.clone(),
                resources.stopping.clone(),
            ),
            gate: risk_gate::RiskGateClient::new(&resources.config)?,
            summary_cache: summaries::SummaryCache::default(),
            live: Mutex::default(),
            live_transfers: AtomicUsize::new(0),
            next_wallet_check: Mutex::default(),
            budget_queue: Arc::default(),
            budget_check_due: Notify::new(),
            changes: changes::Changes::default(),
            load: load::SigningLoad::default(),
            released: Arc::clone(&resources.released),
            metrics: metrics::RequestMetrics::default(),
            refunding: tokio::sync::Mutex::default(),
            indexing: tokio::sync::Mutex::default(),
            draining: AtomicBool::new(false),
            try_ended: Notify::new(),
        };

        for record in live {
            if kind_of(&record) == Some(PayloadKind::Transfer) {
                requests.relearning.enqueue(TransferId::from_request(record.id));
            }
            requests.admit(record, None);
        }
        Ok(requests)
    }

    /// Starts the deadline task and schedules every loaded request.
    pub(super) fn start(self: &Arc<Self>) {
        self.tasks.spawn(Arc::clone(self).watch_deadlines());
        self.tasks.spawn(Arc::clone(self).follow_transfers());
        self.spawn_until_shutdown(Arc::clone(self).close_transfers());
        self.spawn_until_shutdown(Arc::clone(self).follow_availability());
        self.spawn_until_shutdown(Arc::clone(self).follow_acknowledgers());
        self.spawn_until_shutdown(Arc::clone(self).follow_budgets());
        self.spawn_until_shutdown(Arc::clone(self).follow_changes());

        for id in self.live_ids() {
            self.announce_again(id);
        }
        self.changes.add(Wake::AllRequests);
        self.deadlines.add(clock::now_ms(), Wake::Quota);
    }

    fn spawn_until_shutdown(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.stopping.clone().run_until_cancelled_owned(task));
    }

    /// Resumes the work that was waiting for a node.
    pub(super) async fn on_node_connected(self: &Arc<Self>, link: &Arc<Link>) {
        self.refresh_node_quota_usage(link, &self.limit_counters()).await;
        for key in self.key_lifecycle.keys().all() {
            self.signing.refill(&key, link);
        }
        self.should_retry_closings.store(true, Ordering::Relaxed);

        let now_ms = clock::now_ms();
        let is_due = |needs: &v1::Needs| needs.groups.is_empty() && needs.not_before_ms <= now_ms;
        let mut waiting = Vec::new();
        for record in self.live_records() {
            let id = record.id;
            match record.state {
                State::Announced => {
                    self.announce_to(link, &record);
                    if self.waits_for_budget(&record) {
                        self.budget_check_due.notify_one();
                    } else if record.status.needs.as_ref().is_some_and(is_due)
                        && !is_ready(&record.status)
                    {
                        // It needs neither approvals nor time, so it may wait for this node's quota.
                        waiting.push(id);
                    }
                }
                State::Reserved | State::Signing => self.start_signing(id, None),
                _ => {}
            }
        }

        Arc::clone(self).reevaluate_all(waiting).await;
        self.refund_outstanding().await;
    }

    /// Returns the gRPC service through which nodes provide signed transaction summaries.
    #[must_use]
    pub fn summary_streams(&self) -> SummaryStreams {
        self.summary_streams.clone()
    }

    /// Returns whether the number of live requests has reached its limit.
    pub(super) fn is_full(&self) -> bool {
        self.live_counts().requests >= self.config.limits.live_requests
    }

    fn live_counts(&self) -> LiveCounts {
        let table = self.live();
        let transfers = self.live_transfers.load(Ordering::Relaxed);
        LiveCounts { requests: table.len().saturating_sub(transfers), transfers }
    }

    /// Returns the bound on live requests for storing a new request.
    ///
    /// The store counts transfers and other requests together, in time linear in their number. So
    /// with transfers it is asked to count only once the live table is full. Concurrent submissions
    /// can then exceed the limit.
    fn live_bound(&self, kind: Option<PayloadKind>) -> usize {
        let limits = &self.config.limits;
        let LiveCounts { requests, transfers } = self.live_counts();
        match kind {
            Some(PayloadKind::Transfer) if transfers >= limits.open_transfers => {
                limits.open_transfers
            }
            // Only attempts let transfers end.
            Some(PayloadKind::Transfer | PayloadKind::Attempt) => usize::MAX,
            _ if transfers == 0 || requests >= limits.live_requests => limits.live_requests,
            _ => usize::MAX,
        }
    }

    /// Returns whether new requests are refused because the coordinator is shutting down.
    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Refuses new requests and waits until no signature is in progress.
    pub(super) async fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
        loop {
            let try_ended = self.try_ended.notified();
            if !self.live().values().any(|live| live.is_signing) {
                return;
            }
            try_ended.await;
        }
    }

    fn live(&self) -> MutexGuard<'_, BTreeMap<RequestId, LiveRequest>> {
        self.live.lock()
    }

    fn live_ids(&self) -> Vec<RequestId> {
        self.live().keys().copied().collect()
    }

    fn live_records(&self) -> Vec<Arc<Record>> {
        self.live().values().map(|live| Arc::clone(&live.record)).collect()
    }

    /// Returns whether an earlier try to sign a request has failed.
    fn has_failed_before(&self, id: RequestId) -> bool {
        self.live().get(&id).is_some_and(|live| live.failed_tries > 0)
    }

    /// Returns the current record of a live request.
    fn peek(&self, id: RequestId) -> Option<Arc<Record>> {
        self.live().get(&id).map(|live| Arc::clone(&live.record))
    }

    /// Adds a new request to the live table, unless it has already ended.
    fn admit(&self, record: Record, arrived: Option<Instant>) -> Arc<Record> {
        let kind = self.notify_feed(&record);
        let record = Arc::new(record);
        if record.state.is_final() {
            self.metrics.count_ended(&record, arrived);
            return record;
        }

        let is_transfer = kind == Some(PayloadKind::Transfer);
        let mut announcement = AnnouncementState::Due;
        if is_transfer && arrived.is_none() {
            announcement = AnnouncementState::Delegated;
            let at_ms = clock::now_ms().saturating_add(FIRST_REPEAT_MS);
            self.deadlines.add(at_ms, Wake::Announcement(record.id));
        }

        let live = LiveRequest {
            is_transfer,
            addresses: None,
            announcement,
            record: Arc::clone(&record),
            status: watch::Sender::new(record.status.clone()),
            approvals: BTreeMap::new(),
            is_signing: false,
            failed_tries: 0,
            arrived,
            reserve_us: arrived.map(clock::micros_since),
        };
        self.live().entry(record.id).or_insert_with(|| {
            self.live_transfers.fetch_add(is_transfer.into(), Ordering::Relaxed);
            live
        });
        self.recheck_if_missed(&record);
        record
    }

    fn set_addresses(&self, id: RequestId, addresses: Option<Vec<Address>>) {
        if let Some(live) = self.live().get_mut(&id) {
            live.addresses = addresses;
        }
    }

    /// Updates a request and notifies its watchers. Removes it from the live table if it has ended.
    ///
    /// Two transactions on one request may return in either order; the later state is kept.
    fn update(&self, record: Record) -> Arc<Record> {
        let kind = self.notify_feed(&record);
        // Every other decision on a transfer has updated the queue itself.
        if kind == Some(PayloadKind::Transfer) && record.status.needs.is_none() {
            self.budget_queue.remove(record.id);
        }

        let record = Arc::new(record);
        let mut table = self.live();
        if let Some(live) = table.get_mut(&record.id) {
            let known = (live.record.state, live.record.approvals.len());
            if (record.state, record.approvals.len()) < known {
                return Arc::clone(&live.record);
            }
            live.record = Arc::clone(&record);
            live.status.send_replace(record.status.clone());
        }
        if record.state.is_final()
            && let Some(ended) = table.remove(&record.id)
        {
            self.live_transfers.fetch_sub(ended.is_transfer.into(), Ordering::Relaxed);
            self.metrics.count_ended(&record, ended.arrived);
        }
        record
    }

    /// Wakes the feed of transfers if a changed request is a transfer, attempt or retry, and
    /// returns which.
    fn notify_feed(&self, record: &Record) -> Option<PayloadKind> {
        let kind = kind_of(record);
        if kind.is_some() {
            self.feed.notify();
        }
        kind
    }

    /// Updates a request, or adds it if another coordinator accepted it.
    fn update_or_admit(&self, record: Record) -> Arc<Record> {
        let is_known = self.live().contains_key(&record.id);
        if is_known { self.update(record) } else { self.admit(record, None) }
    }

    /// Reloads a request whose stored state has changed.
    async fn refresh(&self, id: RequestId) {
        match self.store.request(id).await {
            Ok(record) => {
                let record = self.update(record);
                self.schedule(&record);
            }
            Err(error) => {
                tracing::error!(request = %id, %error, "failed to read a live request");
            }
        }
    }

    /// Subscribes to a request's status. The channel closes when the request has ended.
    pub(crate) async fn watch(
        &self,
        id: RequestId,
    ) -> Result<watch::Receiver<v1::RequestStatus>, Failure> {
        if let Some(live) = self.live().get(&id) {
            return Ok(live.status.subscribe());
        }

        let record = self.store.request(id).await.map_err(from_store)?;
        let record = self.update_or_admit(record);
        self.schedule(&record);
        if let Some(live) = self.live().get(&id) {
            return Ok(live.status.subscribe());
        }
        Ok(watch::Sender::new(record.status.clone()).subscribe())
    }

    /// Returns a request's status.
    pub(crate) async fn status(&self, id: RequestId) -> Result<v1::RequestStatus, Failure> {
        if let Some(live) = self.live().get(&id) {
            return Ok(live.status.borrow().clone());
        }
        Ok(self.store.request(id).await.map_err(from_store)?.status)
    }

    /// Returns a request, live or ended.
    pub(crate) async fn record(&self, id: RequestId) -> Result<Arc<Record>, Failure> {
        if let Some(record) = self.peek(id) {
            return Ok(record);
        }
        match self.store.request(id).await {
            Ok(record) => Ok(Arc::new(record)),
            Err(StoreError::NotFound) => Err(unknown()),
            Err(error) => Err(from_store(error)),
        }
    }

    /// Returns the requests that wait for approvals or a delay.
    pub(crate) fn waiting(&self) -> Vec<Arc<Record>> {
        let mut records = self.live_records();
        records.retain(|record| {
            record.state == State::Announced
                && !is_ready(&record.status)
                && !is_being_closed(record)
        });
        records
    }
}
