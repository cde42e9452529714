//! Starts and stops the other components, routes events to them, and reports their health.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_coordinator_store::store::Store;
use quorate_policy::cluster::ClusterFile;
use quorate_service::metrics::Exporter;
use quorate_tls::event::Event;
use tokio::sync::{broadcast, mpsc};
use tokio_util::sync::CancellationToken;

use super::{
    audit::Audit, governance::Governance, key_lifecycle::KeyLifecycle, queries::Queries,
    requests::Requests, resources::Resources,
};
use crate::{
    config::Config,
    links::{LinkEvent, Links, RecoveryStreams},
    signing::Signing,
    tasks::Tasks,
};

mod capacity;
mod drain;
mod fitness;
mod metrics;
mod node_events;
mod peers;
mod readiness;
mod recovery;
mod watchdog;

/// Runs the background tasks, and routes events from nodes and from other coordinators.
pub struct Supervisor {
    cluster: Arc<ClusterFile>,
    config: Arc<Config>,
    store: Arc<Store>,
    links: Arc<Links>,
    signing: Arc<Signing>,
    tasks: Tasks,
    stopping: CancellationToken,
    audit: Arc<Audit>,
    governance: Arc<Governance>,
    key_lifecycle: Arc<KeyLifecycle>,
    requests: Arc<Requests>,
    queries: Arc<Queries>,
    recovery: RecoveryStreams,
    statement_queue: fitness::StatementQueue,
}

impl core::fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Supervisor").finish_non_exhaustive()
    }
}

impl Supervisor {
    pub(super) fn new(
        resources: &Resources,
        audit: Arc<Audit>,
        governance: Arc<Governance>,
        key_lifecycle: Arc<KeyLifecycle>,
        requests: Arc<Requests>,
        queries: Arc<Queries>,
    ) -> Self {
        Self {
            cluster: Arc::clone(&resources.cluster),
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            links: Arc::clone(&resources.links),
            signing: Arc::clone(&resources.signing),
            tasks: resources.tasks.clone(),
            stopping: resources.stopping.clone(),
            audit,
            governance,
            key_lifecycle,
            requests,
            queries,
            recovery: RecoveryStreams::new(resources.tasks.clone(), resources.stopping.clone()),
            statement_queue: fitness::StatementQueue::default(),
        }
    }

    /// Starts the background tasks of all components.
    pub fn start(
        self: &Arc<Self>,
        reports: mpsc::Receiver<LinkEvent>,
        channel_events: broadcast::Receiver<Event>,
        exporter: Exporter,
    ) {
        self.exclude_nodes();
        self.tasks.spawn(Arc::clone(self).follow_retirements());
        self.tasks.spawn(Arc::clone(self).follow_recoveries());
        self.tasks.spawn(Arc::clone(self).route_link_events(reports));

        self.requests.start();
        // Otherwise another coordinator is responsible for them.
        if self.store.leads() {
            self.key_lifecycle.resume_ceremonies();
        }

        self.tasks.spawn(Arc::clone(self).follow_peers());
        self.tasks.spawn(Arc::clone(&self.governance).sync_periodically());
        self.tasks.spawn(Arc::clone(&self.governance).certify_periodically());
        self.tasks.spawn(Arc::clone(&self.key_lifecycle).resume_and_reconcile());
        self.tasks.spawn(Arc::clone(&self.queries).run_retention());
        self.tasks.spawn(Arc::clone(&self.queries).follow_books());
        self.tasks.spawn(Arc::clone(&self.queries).follow_budget_inputs());
        self.tasks.spawn(Arc::clone(&self.queries).follow_blocked_wallets());
        self.tasks.spawn(Arc::clone(self).export_metrics(exporter));
        self.tasks.spawn(Arc::clone(self).probe_store());
        self.tasks.spawn(Arc::clone(self).follow_capacities());
        self.audit.start(channel_events);
    }

    /// Refuses new requests and waits until no signature is in progress.
    pub fn drain(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.requests.drain())
    }

    /// Completes the audit log. Call it after all tasks have ended.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.audit.close())
    }
}
