//! Key generation, import, resharing, retirement and export, and evidence against nodes.

use std::sync::Arc;

use quorate_coordinator_store::store::{Store, StoreError};
use quorate_host::evidence_files::EvidenceFiles;
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1;
use tokio_util::sync::CancellationToken;

pub(super) use self::metrics::SCHEMES;
pub(crate) use self::operations::Submitter;
pub use self::operations::is_final;
use super::{governance::Governance, resources::Resources};
use crate::{config::Config, keys::Keys, links::Links, signing::Signing, tasks::Tasks};

mod dkg;
mod evidence;
mod metrics;
mod operations;
mod peers;

/// Owns the cluster's keys and runs the ceremonies that change them.
pub(crate) struct KeyLifecycle {
    cluster: Arc<ClusterFile>,
    config: Arc<Config>,
    store: Arc<Store>,
    links: Arc<Links>,
    signing: Arc<Signing>,
    tasks: Tasks,
    stopping: CancellationToken,
    governance: Arc<Governance>,
    keys: Arc<Keys>,
    ceremonies: dkg::Ceremonies,
    operations: operations::Operations,
    evidence: evidence::EvidenceIndex,
}

/// The persistent state of a [`KeyLifecycle`], as read at startup.
pub(super) struct StoredKeyState {
    keys: Arc<Keys>,
    ceremonies: dkg::Ceremonies,
    operations: operations::Operations,
    evidence: evidence::EvidenceIndex,
}

impl StoredKeyState {
    /// Reads the state, and excludes blamed nodes and failed signer sets from signing.
    pub(super) async fn read(resources: &Resources) -> Result<Self, StoreError> {
        let Resources { config, store, signing, .. } = resources;
        let evidence_rows = store.evidence().await?;
        for row in &evidence_rows {
            signing.blame(row.node);
        }
        for set in store.failed_sets().await? {
            // Failures that an operator has investigated no longer count.
            if set.at_ms >= config.signing.forgive_failures_before_ms {
                signing.remember_failures(set);
            }
        }
        let files = EvidenceFiles::beside(&config.store);
        let evidence = evidence::EvidenceIndex::load(&evidence_rows, files);
        let ceremonies = dkg::Ceremonies::default();
        let keys = peers::read_keys(store, |row| ceremonies.record(row)).await?;
        let operations =
            operations::Operations::load(store.key_orders(operations::MAX_LISTED).await?);

        Ok(Self { keys: Arc::new(keys), ceremonies, operations, evidence })
    }

    /// Returns the registry of keys, which the [`KeyLifecycle`] will keep current.
    pub(super) fn keys(&self) -> Arc<Keys> {
        Arc::clone(&self.keys)
    }
}

impl KeyLifecycle {
    pub(super) fn new(
        resources: &Resources,
        governance: Arc<Governance>,
        stored: StoredKeyState,
    ) -> Self {
        let StoredKeyState { keys, ceremonies, operations, evidence } = stored;
        let lifecycle = Self {
            cluster: Arc::clone(&resources.cluster),
            config: Arc::clone(&resources.config),
            store: Arc::clone(&resources.store),
            links: Arc::clone(&resources.links),
            signing: Arc::clone(&resources.signing),
            tasks: resources.tasks.clone(),
            stopping: resources.stopping.clone(),
            governance,
            keys,
            ceremonies,
            operations,
            evidence,
        };
        lifecycle.mark_ended_keys();
        lifecycle
    }

    /// Returns the cluster's keys.
    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Passes a node's progress message to the key generation it belongs to.
    pub(super) fn on_dkg_progress(&self, node: u16, progress: v1::DkgProgress) {
        self.ceremonies.route_progress(node, progress);
    }

    pub(super) async fn resume_and_reconcile(self: Arc<Self>) {
        if self.store.leads() {
            self.resume_operations().await;
        }
        self.reconcile().await;
    }
}
