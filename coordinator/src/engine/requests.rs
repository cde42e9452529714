//! Drives every live request from submission to its end.
//!
//! The store decides, in one durable step each; this module only brings the steps about: on a call, an answer of a node,
//! or a deadline. No lock is held while anything is awaited, and every request is driven by at most one task.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1::{self, Failure};
use tokio::sync::{Notify, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{
    deadlines::{Deadlines, Wake},
    governance::Governance,
    key_lifecycle::KeyLifecycle,
    resources::Resources,
};
use crate::{
    clock,
    config::Config,
    error::{RunError, from_store, unknown},
    links::{Link, Links, Readers},
    signing::Signing,
    state::State,
    store::{Record, RequestId, Store, StoreError},
};

mod announce;
mod approve;
mod decide;
mod expiry;
mod metrics;
mod peers;
mod quota_usage;
mod refunds;
mod release;
mod risk_gate;
mod sign;
mod submit;
mod summaries;

/// A request that has not ended.
struct Live {
    record: Arc<Record>,
    status: watch::Sender<v1::RequestStatus>,
    /// A task is at work on its signature.
    driven: bool,
    /// How often a signature was tried and did not come.
    tries: u32,
    /// When its submission arrived; absent after a restart.
    arrived: Option<Instant>,
    /// How long it took from arrival to the durable debit, in microseconds.
    reserve_us: Option<u64>,
}

/// Owns the requests that have not ended.
pub(crate) struct Requests {
    cluster: Arc<ClusterFile>,
    config: Arc<Config>,
    store: Arc<dyn Store>,
    links: Arc<Links>,
    signing: Arc<Signing>,
    deadlines: Arc<Deadlines>,
    tasks: TaskTracker,
    stopping: CancellationToken,
    governance: Arc<Governance>,
    key_lifecycle: Arc<KeyLifecycle>,
    readers: Readers,
    gate: risk_gate::Questions,
    sheets: summaries::Sheets,
    live: Mutex<BTreeMap<RequestId, Live>>,
    counts: metrics::Counts,
    /// One look at what is to be given back at a time.
    returning: tokio::sync::Mutex<()>,
    /// No new requests: the service is about to stop.
    draining: AtomicBool,
    /// A task that drove a request has ended.
    rested: Notify,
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
        let live = resources.store.live().await?;
        let requests = Self {
            cluster: Arc::clone(&resources.cluster),
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            links: Arc::clone(&resources.links),
            signing: Arc::clone(&resources.signing),
            deadlines: Arc::clone(&resources.deadlines),
            tasks: resources.tasks.clone(),
            stopping: resources.stopping.clone(),
            governance,
            key_lifecycle,
            readers: Readers::new(resources.tasks.clone(), resources.stopping.clone()),
            gate: risk_gate::Questions::new(&resources.config)?,
            sheets: summaries::Sheets::default(),
            live: Mutex::default(),
            counts: metrics::Counts::default(),
            returning: tokio::sync::Mutex::default(),
            draining: AtomicBool::new(false),
            rested: Notify::new(),
        };
        for record in live {
            requests.admit(record, None);
        }
        Ok(requests)
    }

    /// Starts the deadline task and schedules every loaded request.
    pub(super) fn start(self: &Arc<Self>) {
        self.tasks.spawn(Arc::clone(self).watch_deadlines());
        for id in self.live_ids() {
            self.deadlines.add(clock::now_ms(), Wake::Request(id));
        }
        self.deadlines.add(clock::now_ms(), Wake::Books);
    }

    /// Resumes the work that was waiting for a node.
    pub(super) async fn on_node_connected(self: &Arc<Self>, link: &Arc<Link>) {
        self.ask_room(link, &self.policy_meters()).await;
        for key in self.key_lifecycle.keys().all() {
            self.signing.refill(&key, link);
        }
        for id in self.live_ids() {
            let Some(record) = self.peek(id) else {
                continue;
            };
            match record.state {
                State::Announced => {
                    self.announce_to(link, &record);
                    let needs = record.status.needs.as_ref();
                    // Nobody is to approve it any more; it may wait for the room of this node.
                    if needs.is_some_and(|needs| needs.groups.is_empty()) {
                        self.decide_again(id).await;
                    }
                }
                State::Reserved | State::Signing => self.drive(id, None),
                _ => {}
            }
        }
        self.return_owed().await;
    }

    /// Returns the gRPC service through which nodes provide signed transaction summaries.
    pub(crate) fn readers(&self) -> Readers {
        self.readers.clone()
    }

    /// Returns whether the number of live requests has reached its limit.
    pub(super) fn is_full(&self) -> bool {
        self.live().len() >= self.config.limits.live_requests
    }

    /// Returns whether new requests are refused because the coordinator is shutting down.
    pub(super) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Takes no new requests and waits until no signature is under way.
    pub(super) async fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
        loop {
            let rested = self.rested.notified();
            if !self.live().values().any(|live| live.driven) {
                return;
            }
            rested.await;
        }
    }

    fn live(&self) -> MutexGuard<'_, BTreeMap<RequestId, Live>> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn live_ids(&self) -> Vec<RequestId> {
        self.live().keys().copied().collect()
    }

    /// A live request as it stands.
    fn peek(&self, id: RequestId) -> Option<Arc<Record>> {
        self.live().get(&id).map(|live| Arc::clone(&live.record))
    }

    /// Takes in a request that is not here yet.
    fn admit(&self, record: Record, arrived: Option<Instant>) -> Arc<Record> {
        let record = Arc::new(record);
        if record.state.is_final() {
            self.counts.end(&record, arrived);
        } else {
            let live = Live {
                record: Arc::clone(&record),
                status: watch::Sender::new(record.status.clone()),
                driven: false,
                tries: 0,
                arrived,
                reserve_us: arrived.map(clock::micros_since),
            };
            self.live().entry(record.id).or_insert(live);
        }
        record
    }

    /// Takes a request's new state in: watchers hear of it, and an ended one is forgotten here.
    ///
    /// Two steps of one request may come back from the store in either order; the later one stays.
    fn put(&self, record: Record) -> Arc<Record> {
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
            self.counts.end(&record, ended.arrived);
        }
        record
    }

    /// Takes a request's state in, also of one that another coordinator has taken in.
    fn put_or_admit(&self, record: Record) -> Arc<Record> {
        let is_known = self.live().contains_key(&record.id);
        if is_known { self.put(record) } else { self.admit(record, None) }
    }

    /// Looks again at a request that the store knows to have moved on.
    async fn refresh(&self, id: RequestId) {
        match self.store.request(id).await {
            Ok(record) => {
                let record = self.put(record);
                self.schedule(&record);
            }
            Err(error) => {
                tracing::error!(request = %id, %error, "a live request could not be read");
            }
        }
    }

    /// Follows a request; the channel closes when it has ended.
    ///
    /// # Errors
    /// `UNKNOWN`.
    pub(crate) async fn follow(
        &self,
        id: RequestId,
    ) -> Result<watch::Receiver<v1::RequestStatus>, Failure> {
        if let Some(live) = self.live().get(&id) {
            return Ok(live.status.subscribe());
        }
        let record = self.store.request(id).await.map_err(from_store)?;
        let record = self.put_or_admit(record);
        self.schedule(&record);
        if let Some(live) = self.live().get(&id) {
            return Ok(live.status.subscribe());
        }
        Ok(watch::Sender::new(record.status.clone()).subscribe())
    }

    /// A request's status.
    ///
    /// # Errors
    /// `UNKNOWN`.
    pub(crate) async fn status(&self, id: RequestId) -> Result<v1::RequestStatus, Failure> {
        if let Some(live) = self.live().get(&id) {
            return Ok(live.status.borrow().clone());
        }
        Ok(self.store.request(id).await.map_err(from_store)?.status)
    }

    /// A request, live or ended.
    ///
    /// # Errors
    /// `UNKNOWN`.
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

    /// The requests that wait for people or time.
    pub(crate) fn waiting(&self) -> Vec<Arc<Record>> {
        let table = self.live();
        let records = table.values().map(|live| &live.record);
        records.filter(|record| record.state == State::Announced).cloned().collect()
    }
}
